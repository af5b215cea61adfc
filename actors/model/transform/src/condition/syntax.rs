//! The syntax tree of a condition, before its columns are resolved.

/// Whose reading of quotes and operators applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Oms,
    Mysql {
        /// Whether a backslash in a text escapes.
        escapes: bool,
    },
    Postgres,
}

/// An expression and the number of the character at which it, or its operator, begins.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Node {
    pub(super) at: usize,
    pub(super) kind: NodeKind,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum NodeKind {
    Null,
    Truth(bool),
    Integer(String),
    Decimal(String),
    Text(String),
    Bytes(Vec<u8>),
    Column(String),
    Not(Box<Node>),
    /// `-`.
    Minus(Box<Node>),
    /// `+`.
    Plus(Box<Node>),
    /// `~`.
    Invert(Box<Node>),
    /// At least two.
    And(Vec<Node>),
    /// At least two.
    Or(Vec<Node>),
    Xor(Box<Node>, Box<Node>),
    Compare(Comparison, Box<Node>, Box<Node>),
    Arithmetic(Operator, Box<Node>, Box<Node>),
    IsNull(Box<Node>, Negated),
    IsTruth(Box<Node>, bool, Negated),
    Between(Box<Node>, Box<Node>, Box<Node>, Negated),
    In(Box<Node>, Vec<Node>, Negated),
    Like(Box<Node>, String, Negated),
    Call(String, Vec<Node>),
    Cast(Box<Node>, CastTarget),
}

impl Node {
    /// The names of columns in it, as they are written.
    pub(super) fn columns(&self, names: &mut Vec<String>) {
        use NodeKind as K;
        let parts: Vec<&Self> = match &self.kind {
            K::Column(name) => {
                names.push(name.clone());
                return;
            }
            K::Null | K::Truth(_) | K::Integer(_) | K::Decimal(_) | K::Text(_) | K::Bytes(_) => return,
            K::Not(a)
            | K::Minus(a)
            | K::Plus(a)
            | K::Invert(a)
            | K::IsNull(a, _)
            | K::Like(a, _, _)
            | K::IsTruth(a, _, _)
            | K::Cast(a, _) => vec![a],
            K::Xor(a, b) | K::Compare(_, a, b) | K::Arithmetic(_, a, b) => vec![a, b],
            K::Between(a, b, c, _) => vec![a, b, c],
            K::And(list) | K::Or(list) | K::Call(_, list) => list.iter().collect(),
            K::In(a, list, _) => std::iter::once(&**a).chain(list).collect(),
        };
        for part in parts {
            part.columns(names);
        }
    }
}

/// Whether NOT was written.
pub(super) type Negated = bool;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub(super) fn is_equality(self) -> bool {
        matches!(self, Self::Equal | Self::NotEqual)
    }

    /// The comparison with its sides exchanged.
    pub(super) fn mirrored(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            same => same,
        }
    }

    /// The comparison that is true where this one is false.
    pub(super) fn negated(self) -> Self {
        match self {
            Self::Equal => Self::NotEqual,
            Self::NotEqual => Self::Equal,
            Self::Less => Self::GreaterOrEqual,
            Self::LessOrEqual => Self::Greater,
            Self::Greater => Self::LessOrEqual,
            Self::GreaterOrEqual => Self::Less,
        }
    }

    pub(super) fn holds(self, order: std::cmp::Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}

/// Operators over integers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    BitAnd,
    BitOr,
    BitXor,
    ShiftLeft,
    ShiftRight,
}

/// The target type of a CAST.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CastTarget {
    /// CHAR, cut to so many characters.
    Char(Option<usize>),
    Decimal(u8, u8),
    Signed,
    Unsigned,
    Date,
    Time,
    DateTime,
}
