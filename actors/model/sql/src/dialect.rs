//! Lexer settings: how quotes, comments and white space are interpreted.

use crate::EscapeMode;

/// How comments are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommentSyntax {
    /// All are white space, versioned ones too.
    Skipped,
    /// The content of every versioned comment (`/*!50100 … */`, `/*M! … */`) is statement text; others are white space.
    Executed,
    /// As `Executed`, for the versioned comments that this server executes.
    ExecutedBy {
        /// Whether the server is MariaDB.
        mariadb: bool,
        /// The server's version as in versioned comments: 50651, 80036, 101106.
        version: u32,
    },
    /// Output of `SHOW CREATE`: versioned comments are statement text, and any other `/*` is an error.
    Printed,
}

/// Lexer settings that determine how quotes, comments and white space are interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    /// Double quotes enclose identifiers (`ANSI_QUOTES`).
    pub ansi_quotes: bool,
    /// The meaning of backslashes in strings.
    pub escapes: EscapeMode,
    /// How comments are read.
    pub comments: CommentSyntax,
    /// White space beyond ASCII is skipped before a token. Servers take it for part of a name, unless the client's character
    /// set says otherwise.
    pub unicode_spaces: bool,
}

impl Dialect {
    /// The dialect of clients under the default `sql_mode`.
    pub const CLIENT: Self = Self {
        ansi_quotes: false,
        escapes: EscapeMode::Server,
        comments: CommentSyntax::Executed,
        unicode_spaces: false,
    };

    /// The dialect of `SHOW CREATE` output.
    pub const PRINTED: Self = Self {
        comments: CommentSyntax::Printed,
        unicode_spaces: true,
        ..Self::CLIENT
    };

    /// Applies the two parts of `sql_mode` that decide where a quote ends.
    #[must_use]
    pub fn with_modes(self, ansi_quotes: bool, no_backslash_escapes: bool) -> Self {
        Self {
            ansi_quotes,
            escapes: if no_backslash_escapes {
                EscapeMode::None
            } else {
                EscapeMode::Server
            },
            ..self
        }
    }

    /// Whether this quote begins a string, not an identifier.
    pub fn begins_string(self, quote: char) -> bool {
        quote == '\'' || quote == '"' && !self.ansi_quotes
    }

    /// The meaning of backslashes between such quotes.
    pub fn escapes_in(self, quote: char) -> EscapeMode {
        if self.begins_string(quote) {
            self.escapes
        } else {
            EscapeMode::None
        }
    }

    /// Whether a character may be part of a word without quotes.
    pub fn is_word_character(self, c: char) -> bool {
        c.is_alphanumeric()
            || c == '_'
            || c == '$'
            || !c.is_ascii() && self.comments != CommentSyntax::Printed
    }

    /// The number of digits of a versioned comment's version, if its content counts. `inner` follows its `!`.
    pub(crate) fn executes(self, for_mariadb: bool, inner: &str) -> Option<usize> {
        let digits = inner.bytes().take_while(u8::is_ascii_digit).count();
        let (mariadb, version) = match self.comments {
            CommentSyntax::Skipped => return None,
            CommentSyntax::Executed | CommentSyntax::Printed => return Some(digits),
            CommentSyntax::ExecutedBy { mariadb, version } => (mariadb, version),
        };
        // Five digits, or six; what follows belongs to the text.
        let digits = if digits < 5 { 0 } else { digits.min(6) };
        if for_mariadb && !mariadb {
            return None;
        }
        let wanted: u32 = match inner.get(..digits) {
            Some("") | None => return Some(0),
            Some(number) => number.parse().ok()?,
        };
        // MariaDB leaves what MySQL 5.7 and later brought to MySQL.
        let is_foreign = mariadb && !for_mariadb && (50_700..=99_999).contains(&wanted);
        (wanted <= version && !is_foreign).then_some(digits)
    }
}
