//! The lexer of the SQL of the MySQL family.
//!
//! Everything that reads SQL text gets white space, comments, quotes and words from the [`Lexer`], so that all agree on where
//! a string or a comment ends. Grammars that need more, such as numbers and operators, read those from [`Lexer::rest`].

mod dialect;
mod fingerprint;
mod lexer;
mod query_log;
mod quote;

pub use dialect::{CommentSyntax, Dialect};
pub use fingerprint::{fingerprint, leading_tokens};
pub use lexer::{LexError, Lexer, Token, TokenKind};
pub use query_log::{LoggedStatement, LoggedStatements};
pub use quote::{EscapeMode, quote_identifier, unquote};
