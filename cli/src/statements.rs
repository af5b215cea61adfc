//! Splits a user-edited file of SQL into statements.

use oms_sql::{Dialect, LexError, Lexer};
use thiserror::Error;

/// An error in splitting a text into statements.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StatementError {
    /// A quote or comment that is not closed.
    #[error("line {line}: {what} is not closed")]
    Open {
        /// Line from 1 where it is opened.
        line: usize,
        /// The construct that is not closed.
        what: &'static str,
    },
    /// Nothing but white space and comments.
    #[error("there is no statement")]
    Empty,
}

/// Splits a text at the semicolons that are outside of quotes and comments. Statements keep their
/// comments and lose the semicolon; pieces that consist of white space and comments only are left out.
///
/// # Errors
/// A quote or comment without an end, and a text without any statement.
pub fn split_statements(text: &str) -> Result<Vec<String>, StatementError> {
    let open = |error: LexError| StatementError::Open {
        line: text.get(..error.offset()).unwrap_or(text).matches('\n').count() + 1,
        what: match error {
            LexError::OpenQuote(_) => "a quote",
            LexError::OpenComment(_) | LexError::Comment(_) => "a comment",
        },
    };
    let dialect = Dialect {
        unicode_spaces: true,
        ..Dialect::CLIENT
    };
    let mut lexer = Lexer::new(text, dialect);
    let mut statements = Vec::new();
    let (mut start, mut has_words) = (0, false);
    loop {
        let token = lexer.next_token().map_err(open)?;
        if token
            .as_ref()
            .is_some_and(|t| !t.is(";") || lexer.in_versioned_comment())
        {
            has_words = true;
            continue;
        }
        let end = token.as_ref().map_or(text.len(), |t| t.start);
        if std::mem::take(&mut has_words) {
            statements.extend(text.get(start..end).map(|s| s.trim().to_owned()));
        }
        start = lexer.offset();
        if token.is_none() {
            break;
        }
    }
    if statements.is_empty() {
        Err(StatementError::Empty)
    } else {
        Ok(statements)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn splits_outside_of_quotes_and_comments() {
        let text = "CREATE TABLE a (b VARCHAR(9) DEFAULT ';' COMMENT 'it''s; \\'x');\n-- no; comment\n;# none;\nSELECT 5--3; \
                    /* a;b */ SELECT `;` ;\n/*!50000 SET x = 1 */;";
        let parts = split_statements(text).unwrap();
        assert_eq!(
            parts,
            [
                "CREATE TABLE a (b VARCHAR(9) DEFAULT ';' COMMENT 'it''s; \\'x')",
                "# none;\nSELECT 5--3",
                "/* a;b */ SELECT `;`",
                "/*!50000 SET x = 1 */",
            ]
        );
    }

    #[test]
    fn what_is_open_is_named_with_its_line() {
        let open = |line, what| Err(StatementError::Open { line, what });
        assert_eq!(split_statements("a\n'b\nc"), open(2, "a quote"));
        assert_eq!(split_statements("a;\n\n/* b"), open(3, "a comment"));
        assert_eq!(split_statements(" -- x\n;"), Err(StatementError::Empty));
    }

    proptest! {
        #[test]
        fn never_panics_and_keeps_the_words(text in "[a-z;'\"`#/* \\n\\\\-]{0,60}") {
            if let Ok(parts) = split_statements(&text) {
                for part in parts {
                    prop_assert!(text.contains(&part));
                    // At the end of a text, two dashes are a comment, before a semicolon they are not.
                    if !part.contains("--") {
                        prop_assert_eq!(split_statements(&part).unwrap(), vec![part]);
                    }
                }
            }
        }
    }
}
