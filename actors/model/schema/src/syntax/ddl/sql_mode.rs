//! Expressions that were written under an SQL mode, rewritten to mean the same without it.

use super::{DdlParser, Result};
use crate::{
    SqlMode, StatementContext,
    syntax::{
        token::{TokenKind, tokenize},
        unwrap_parentheses,
    },
};

/// Words that are no operand and no function.
const OPERATORS: &[&str] = &[
    "and", "or", "not", "xor", "div", "mod", "when", "then", "else", "like", "rlike", "regexp", "between",
    "in", "interval", "binary", "from", "for", "escape", "as", "is", "using", "collate",
];

/// Functions that MariaDB replaces by others in ORACLE mode. Only MariaDB has those that end in `_oracle`.
const ORACLE_FUNCTIONS: &[(&str, &str)] = &[
    ("length", "char_length"),
    ("nvl", "ifnull"),
    ("substr", "substr_oracle"),
    ("substring", "substr_oracle"),
    ("replace", "replace_oracle"),
    ("trim", "trim_oracle"),
    ("ltrim", "ltrim_oracle"),
    ("rtrim", "rtrim_oracle"),
    ("lpad", "lpad_oracle"),
    ("rpad", "rpad_oracle"),
    ("decode", "decode_oracle"),
    ("regexp_replace", "oracle_schema.regexp_replace"),
];

/// A token, or several that are one operand.
struct ExpressionFragment {
    text: String,
    is_operand: bool,
    /// White space precedes it.
    spaced: bool,
}

impl ExpressionFragment {
    fn is(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.text.eq_ignore_ascii_case(word))
    }

    fn is_word(&self) -> bool {
        self.text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
    }
}

impl DdlParser<'_> {
    /// An expression in parentheses, without them.
    pub(super) fn expression(&mut self) -> Result<String> {
        let text = unwrap_parentheses(&self.c.parenthesized()?);
        self.without_modes(&text)
    }

    /// An expression as a session with the default SQL mode has to write it.
    pub(super) fn without_modes(&self, expression: &str) -> Result<String> {
        match without_modes(expression, self.context) {
            Some(rewritten) => Ok(rewritten),
            None => self
                .c
                .refuse("(before this) parentheses around each operand of || that has an operator"),
        }
    }
}

/// Rewrites an expression or query for the default SQL mode, if that is possible.
pub(crate) fn without_modes(text: &str, context: &StatementContext) -> Option<String> {
    let modes = [
        SqlMode::PipesAsConcat,
        SqlMode::HighNotPrecedence,
        SqlMode::IgnoreSpace,
        SqlMode::Oracle,
        SqlMode::EmptyStringIsNull,
    ];
    match modes.into_iter().any(|mode| context.has(mode)) {
        true => rewrite(text, context),
        false => Some(text.to_owned()),
    }
}

fn rewrite(expression: &str, context: &StatementContext) -> Option<String> {
    // The enclosing constructs: `(` or CASE, and the pieces before it.
    let mut outer: Vec<(ExpressionFragment, Vec<ExpressionFragment>)> = Vec::new();
    let mut pieces: Vec<ExpressionFragment> = Vec::new();
    let mut end = 0;
    for token in tokenize(expression).ok()? {
        let mut piece = ExpressionFragment {
            text: expression.get(token.start..token.end)?.to_owned(),
            is_operand: !matches!(token.kind, TokenKind::Symbol(_)),
            spaced: token.start > end,
        };
        end = token.end;
        piece.is_operand &= !piece.is(OPERATORS);
        let in_case = outer.last().is_some_and(|(open, _)| open.is(&["case"]));
        if token.kind == TokenKind::End {
            break;
        } else if piece.is(&["(", "case"]) {
            outer.push((piece, std::mem::take(&mut pieces)));
        } else if piece.is(&[")"]) || in_case && piece.is(&["end"]) {
            let (open, before) = outer.pop()?;
            let inner = concatenations(std::mem::replace(&mut pieces, before), context)?;
            let group = if in_case {
                ExpressionFragment {
                    text: format!("{} {} {}", open.text, joined(&inner), piece.text),
                    is_operand: true,
                    ..open
                }
            } else {
                parenthesized(&mut pieces, open, &inner, context)
            };
            push(&mut pieces, group);
        } else {
            if piece.is(&["''"]) && context.has(SqlMode::EmptyStringIsNull) {
                "NULL".clone_into(&mut piece.text);
            }
            let is_prefix = pieces
                .last()
                .is_none_or(|last| !last.is_operand && !last.is(&["is"]));
            if piece.is(&["not"]) && is_prefix && context.has(SqlMode::HighNotPrecedence) {
                "!".clone_into(&mut piece.text);
            }
            push(&mut pieces, piece);
        }
    }
    let pieces = concatenations(pieces, context)?;
    outer.is_empty().then(|| joined(&pieces))
}

/// Appends a piece, to the operand before it if it is a part of that.
fn push(pieces: &mut Vec<ExpressionFragment>, piece: ExpressionFragment) {
    let parts = match pieces.as_slice() {
        [.., first, joint] if first.is_operand && joint.is(&[".", "->", "->>", "collate"]) => 2,
        [.., first] if piece.text.starts_with('\'') && begins_literal(first) => 1,
        _ => 0,
    };
    let mut all = pieces.split_off(pieces.len() - parts);
    let spaced = all.first().unwrap_or(&piece).spaced;
    let is_operand = parts > 0 || piece.is_operand;
    all.push(piece);
    pieces.push(ExpressionFragment {
        text: joined(&all),
        is_operand,
        spaced,
    });
}

fn begins_literal(piece: &ExpressionFragment) -> bool {
    piece.is(&["n", "date", "time", "timestamp"])
        || piece.text.starts_with('\'')
        || piece.text.starts_with('_') && piece.is_word()
}

/// Joins a parenthesized group into one operand, with the name of its function if `before` ends with one.
fn parenthesized(
    before: &mut Vec<ExpressionFragment>,
    open: ExpressionFragment,
    inner: &[ExpressionFragment],
    context: &StatementContext,
) -> ExpressionFragment {
    let is_operator_mod = matches!(before.as_slice(), [.., left, _] if left.is_operand);
    let function =
        before.pop_if(|name| name.is_word() && (name.is_operand || name.is(&["mod"]) && !is_operator_mod));
    let text = match &function {
        Some(name) if context.has(SqlMode::Oracle) && name.is(&["concat"]) => concat(&joined(inner), context),
        Some(name) => {
            let other = ORACLE_FUNCTIONS
                .iter()
                .find(|(from, _)| context.has(SqlMode::Oracle) && name.is(&[from]));
            format!(
                "{}({})",
                other.map_or(name.text.as_str(), |(_, to)| to),
                joined(inner)
            )
        }
        None => format!("({})", joined(inner)),
    };
    ExpressionFragment {
        text,
        is_operand: true,
        spaced: function.unwrap_or(open).spaced,
    }
}

/// With `a || b` as one operand. `None` where an operator beside it would have to be part of it.
fn concatenations(
    pieces: Vec<ExpressionFragment>,
    context: &StatementContext,
) -> Option<Vec<ExpressionFragment>> {
    if !context.has(SqlMode::PipesAsConcat) {
        return Some(pieces);
    }
    // In ORACLE mode || binds like +, otherwise tighter than all but the unary operators.
    let tighter: &[&str] = if context.has(SqlMode::Oracle) {
        &["+", "-", "*", "/", "%", "^", "div", "mod"]
    } else {
        &[]
    };
    let mut out: Vec<ExpressionFragment> = Vec::new();
    let mut rest = pieces.into_iter().peekable();
    while let Some(mut piece) = rest.next() {
        let mut operands = Vec::new();
        while rest.next_if(|next| next.is(&["||"])).is_some() {
            operands.push(rest.next().filter(|next| next.is_operand)?.text);
        }
        if !operands.is_empty() {
            let is_unary = match out.as_slice() {
                [.., left, _] if left.is_operand => false,
                [.., sign] => sign.is(&["-", "+", "~", "!", "binary"]),
                [] => false,
            };
            let mut beside = out.last().into_iter().chain(rest.peek());
            if !piece.is_operand || is_unary || beside.any(|other| other.is(tighter)) {
                return None;
            }
            piece.text = concat(&format!("{}, {}", piece.text, operands.join(", ")), context);
        }
        out.push(piece);
    }
    Some(out)
}

/// In ORACLE mode NULL counts as an empty text, unless all arguments are NULL.
fn concat(arguments: &str, context: &StatementContext) -> String {
    /// Writing the arguments twice doubles the text with each level of nesting.
    const MAX_REWRITTEN_LENGTH: usize = 4096;
    match context.has(SqlMode::Oracle) {
        false => format!("concat({arguments})"),
        true if arguments.len() > MAX_REWRITTEN_LENGTH => format!("concat_operator_oracle({arguments})"),
        true => format!("if(coalesce({arguments}) is null, null, concat_ws('', {arguments}))"),
    }
}

fn joined(pieces: &[ExpressionFragment]) -> String {
    let mut text = String::new();
    for piece in pieces {
        // `a||b` becomes a call, which must not join the word before it.
        let joins = text.ends_with(char::is_alphanumeric) && piece.text.starts_with(char::is_alphanumeric);
        if joins || piece.spaced && !text.is_empty() {
            text.push(' ');
        }
        text.push_str(&piece.text);
    }
    text
}
