//! Translates the regular expressions that PostgreSQL, ICU and PCRE can read alike.

use std::{iter::Peekable, str::Chars};

/// `None`: it has a class that depends on the locale, a back reference, an option or a look-around.
pub(super) fn translate(pattern: &str) -> Option<String> {
    if pattern.starts_with('*') {
        return None;
    }
    let (mut out, mut rest) = (String::new(), pattern.chars().peekable());
    while let Some(c) = rest.next() {
        match c {
            // At the destination `$` also matches before a last line break.
            '$' => out.push_str("\\z"),
            '\\' => match rest.next()? {
                'd' => out.push_str("[0-9]"),
                sign if sign.is_ascii_punctuation() => out.extend(['\\', sign]),
                _ => return None,
            },
            '[' => bracket(&mut rest, &mut out)?,
            '(' if rest.next_if_eq(&'?').is_some() => {
                rest.next_if_eq(&':')?;
                out.push_str("(?:");
            }
            '{' => {
                out.extend(['{', rest.next_if(char::is_ascii_digit)?]);
                while let Some(bound) = rest.next_if(|c| c.is_ascii_digit() || *c == ',') {
                    out.push(bound);
                }
                out.push(rest.next_if_eq(&'}')?);
            }
            '}' | ']' => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    Some(out)
}

/// A bracket expression after its `[`. Signs are escaped, because ICU gives several of them a meaning there.
fn bracket(rest: &mut Peekable<Chars<'_>>, out: &mut String) -> Option<()> {
    out.push('[');
    out.extend(rest.next_if_eq(&'^'));
    let mut is_first = true;
    loop {
        match rest.next()? {
            ']' if !is_first => break,
            '[' if matches!(rest.peek(), Some(':' | '.' | '=')) => return None,
            '-' if !is_first && rest.peek() != Some(&']') => out.push('-'),
            '\\' => match rest.next()? {
                'd' => out.push_str("0-9"),
                sign if sign.is_ascii_punctuation() => out.extend(['\\', sign]),
                _ => return None,
            },
            sign if sign.is_ascii_punctuation() => out.extend(['\\', sign]),
            other => out.push(other),
        }
        is_first = false;
    }
    out.push(']');
    Some(())
}
