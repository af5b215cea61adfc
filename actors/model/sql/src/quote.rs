//! Quoted strings and identifiers.

/// How a backslash inside quotes is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EscapeMode {
    /// Itself.
    None,
    /// A backslash escapes the next character; `\%` and `\_` keep it, for LIKE.
    Server,
    /// A backslash escapes the next character, and is never kept.
    Always,
}

/// A name in backticks.
pub fn quote_identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// The content of the quotes that `text` begins with, and their length in bytes. A doubled quote stands for one. `None`: they
/// are not closed.
pub fn unquote(text: &str, escapes: EscapeMode) -> Option<(String, usize)> {
    let mut chars = text.char_indices().peekable();
    let (_, quote) = chars.next()?;
    let mut content = String::new();
    while let Some((offset, c)) = chars.next() {
        if c == quote && chars.next_if(|(_, next)| *next == quote).is_none() {
            return Some((content, offset + c.len_utf8()));
        }
        if c != '\\' || escapes == EscapeMode::None {
            content.push(c);
            continue;
        }
        match chars.next()?.1 {
            'n' => content.push('\n'),
            'r' => content.push('\r'),
            't' => content.push('\t'),
            'b' => content.push('\u{8}'),
            '0' => content.push('\0'),
            'Z' => content.push('\u{1a}'),
            wildcard @ ('%' | '_') if escapes == EscapeMode::Server => content.extend(['\\', wildcard]),
            other => content.push(other),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backslashes_mean_what_the_dialect_says() {
        let content = |escapes| unquote(r"'a''\n\%\' b' rest", escapes);
        assert_eq!(content(EscapeMode::Server), Some(("a'\n\\%' b".to_owned(), 13)));
        assert_eq!(content(EscapeMode::Always), Some(("a'\n%' b".to_owned(), 13)));
        assert_eq!(content(EscapeMode::None), Some((r"a'\n\%\".to_owned(), 10)));
        assert_eq!(unquote(r"'open\'", EscapeMode::Server), None);
        assert_eq!(
            unquote(&quote_identifier("a`é"), EscapeMode::None),
            Some(("a`é".to_owned(), 7))
        );
    }
}
