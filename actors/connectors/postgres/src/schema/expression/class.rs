//! The type classes of values, which decide what a value can be compared and computed with.

use super::{Caveat, Operand, Translation, Translator, refuse};
use crate::{catalog::Attribute, types::TypeKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TypeClass {
    Boolean,
    Integer,
    Decimal,
    /// A sum of integers, which is `bigint` or `numeric`. The server casts any other operand to the same.
    Sum,
    Float,
    Text,
    /// Text that comes from no text column, so that the destination gives it the session's collation.
    SessionText,
    Uuid,
    Enum,
    Bytes,
    Date,
    TimeOfDay,
    Timestamp,
    /// `timestamptz`, as the date and time in UTC.
    Instant,
    Json,
    /// Can be selected and tested for NULL.
    Opaque,
    Null,
}

impl TypeClass {
    pub(super) fn of_column(column: &Attribute) -> Self {
        let is_other_type = matches!(column.ty.kind, TypeKind::Text(_))
            && !["text", "varchar", "name"].contains(&column.ty.name.as_str());
        if column.folds || is_other_type {
            Self::Opaque
        } else {
            Self::of_kind(&column.ty.kind)
        }
    }

    pub(super) fn of_kind(kind: &TypeKind) -> Self {
        match kind {
            TypeKind::Boolean => Self::Boolean,
            TypeKind::Integer(_) => Self::Integer,
            TypeKind::Numeric { .. } => Self::Decimal,
            TypeKind::Float | TypeKind::Double => Self::Float,
            TypeKind::Padded(_) | TypeKind::Text(_) => Self::Text,
            TypeKind::Uuid => Self::Uuid,
            TypeKind::Enum(_) => Self::Enum,
            TypeKind::Bytes => Self::Bytes,
            TypeKind::Date => Self::Date,
            TypeKind::Time(_) => Self::TimeOfDay,
            TypeKind::Timestamp(_) => Self::Timestamp,
            TypeKind::TimestampTz(_) => Self::Instant,
            TypeKind::Jsonb => Self::Json,
            _ => Self::Opaque,
        }
    }

    pub(super) fn is_text(self) -> bool {
        matches!(self, Self::Text | Self::SessionText)
    }

    pub(super) fn is_exact(self) -> bool {
        matches!(self, Self::Integer | Self::Decimal | Self::Sum)
    }

    pub(super) fn is_number(self) -> bool {
        self.is_exact() || self == Self::Float
    }

    pub(super) fn has_date(self) -> bool {
        matches!(self, Self::Date | Self::Timestamp | Self::Instant)
    }

    /// Whether the same values are equal at both ends.
    pub(super) fn has_equality(self) -> bool {
        !matches!(self, Self::Json | Self::Opaque)
    }
}

pub(super) fn require_equality(class: TypeClass) -> Translation<()> {
    if class.has_equality() {
        Ok(())
    } else {
        refuse("a comparison of values that the destination compares differently")
    }
}

impl Translator<'_> {
    /// The class of a value that is either of these.
    pub(super) fn common(&mut self, a: TypeClass, b: TypeClass) -> Translation<TypeClass> {
        let has = |class: TypeClass| a == class || b == class;
        Ok(match (a, b) {
            (TypeClass::Null, class) | (class, TypeClass::Null) => class,
            _ if a == b => a,
            _ if a.is_text() && b.is_text() => TypeClass::Text,
            _ if has(TypeClass::Sum) && has(TypeClass::Integer) => TypeClass::Integer,
            _ if a.is_exact() && b.is_exact() => TypeClass::Decimal,
            _ if a.is_number() && b.is_number() => TypeClass::Float,
            _ if a.has_date() && b.has_date() && has(TypeClass::Instant) => {
                self.caveats.insert(Caveat::TimeZone);
                TypeClass::Instant
            }
            _ if a.has_date() && b.has_date() => TypeClass::Timestamp,
            _ => return refuse("a mix of types that the destination converts differently"),
        })
    }

    /// Refuses a class whose order differs at the destination.
    pub(super) fn require_order(&self, class: TypeClass) -> Translation<()> {
        match class {
            TypeClass::Enum => refuse("the order of an enum"),
            _ if class.is_text() && !self.environment.sorts_by_code_point => {
                refuse("a result that depends on the order of texts in the source's locale")
            }
            _ => require_equality(class),
        }
    }

    /// Gives text of the session's collation that of the columns.
    pub(super) fn collated(&self, (sql, class): Operand) -> Operand {
        match self.environment.collation {
            Some(collation) if class == TypeClass::SessionText && sql.trim_matches(['(', ')']) != "NULL" => {
                (format!("({sql} COLLATE {collation})"), TypeClass::Text)
            }
            _ => (sql, class),
        }
    }

    /// The left side of a comparison with a value of the class `other`, and the class of both.
    pub(super) fn compared(&mut self, (sql, class): Operand, other: TypeClass) -> Translation {
        let common = self.common(class, other)?;
        require_equality(common)?;
        Ok(self.collated((sql, common)))
    }
}
