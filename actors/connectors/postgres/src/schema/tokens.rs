//! Parses SQL as the server prints it from its parse trees.

use sqlparser::{
    ast::{Expr, Query, UnaryOperator, Value},
    dialect::PostgreSqlDialect,
    parser::{Parser, ParserError},
    tokenizer::{Token, Tokenizer},
};

/// Limits the length of operator chains, which the parser's recursion limit does not count.
const MAX_TOKENS: usize = 30_000;
const MAX_DEPTH: usize = 100;
/// Enough for both limits; the stack of a runtime's worker is not.
const STACK_BYTES: usize = 64 << 20;

/// The keywords that the server prints in lower case, apart from the first word of a type.
const LOWER_CASE_KEYWORDS: [&str; 8] = [
    "true",
    "false",
    "varying",
    "precision",
    "with",
    "without",
    "time",
    "zone",
];

/// Quotes all names, because the parser reserves words that PostgreSQL does not.
fn tokenize(text: &str) -> Result<Vec<Token>, ParserError> {
    let mut tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize()?;
    tokens.retain(|token| !matches!(token, Token::Whitespace(_) | Token::SemiColon));
    if tokens.len() > MAX_TOKENS {
        return Err(ParserError::RecursionLimitExceeded);
    }
    let mut is_type = false;
    for token in &mut tokens {
        if let Token::Word(word) = &*token
            && !is_type
            && word.quote_style.is_none()
            && !word.value.contains(|c: char| c.is_ascii_uppercase())
            && !LOWER_CASE_KEYWORDS.contains(&word.value.as_str())
        {
            *token = Token::make_word(&word.value, Some('"'));
        }
        is_type = matches!(token, Token::DoubleColon);
    }
    Ok(tokens)
}

/// Parses all of `text` and passes the tree to `read`, on a thread with a large stack. An error names what is refused.
fn with_tree<Tree, T: Send>(
    text: &str,
    parse: fn(&mut Parser<'_>) -> Result<Tree, ParserError>,
    read: impl FnOnce(&Tree) -> Result<T, String> + Send,
) -> Result<T, String> {
    let refusal = |error: ParserError| match error {
        ParserError::RecursionLimitExceeded => "its length or depth".to_owned(),
        other => format!("its syntax ({other})"),
    };
    let work = move || -> Result<T, String> {
        let dialect = PostgreSqlDialect {};
        let mut parser = Parser::new(&dialect)
            .with_recursion_limit(MAX_DEPTH)
            .with_tokens(tokenize(text).map_err(refusal)?);
        let tree = parse(&mut parser).map_err(refusal)?;
        match parser.peek_token().token {
            Token::EOF => read(&tree),
            rest => Err(format!("its syntax at {rest}")),
        }
    };
    std::thread::scope(|scope| {
        std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, work)
            .map_err(|error| format!("a thread that did not start ({error})"))?
            .join()
            .unwrap_or_else(|_| Err("a failure of the parser".to_owned()))
    })
}

pub(super) fn with_expression<T: Send>(
    text: &str,
    read: impl FnOnce(&Expr) -> Result<T, String> + Send,
) -> Result<T, String> {
    with_tree::<Expr, T>(text, |parser| parser.parse_expr(), read)
}

pub(super) fn with_query<T: Send>(
    text: &str,
    read: impl FnOnce(&Query) -> Result<T, String> + Send,
) -> Result<T, String> {
    with_tree::<Query, T>(text, |parser| parser.parse_query().map(|query| *query), read)
}

/// The expression without the parentheses around it.
pub(super) fn without_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner.as_ref();
    }
    expr
}

/// The text of a string or number within its casts and parentheses.
pub(super) fn literal(expr: &Expr) -> Option<String> {
    match without_parentheses(expr) {
        Expr::Cast { expr, .. } => literal(expr),
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => literal(expr)
            .filter(|text| !text.starts_with('-'))
            .map(|text| format!("-{text}")),
        Expr::Value(value) => match &value.value {
            Value::Number(text, _) | Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => {
                Some(text.clone())
            }
            _ => None,
        },
        _ => None,
    }
}

/// The text of a constant with its casts and parentheses.
pub(super) fn constant(text: &str) -> Option<String> {
    with_expression(text, |expr| Ok(literal(expr))).ok().flatten()
}
