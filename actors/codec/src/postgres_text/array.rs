//! Splits PostgreSQL array literals into their elements.

use std::borrow::Cow;

/// The elements in storage order, `None` for NULL. Dimensions and lower bounds are dropped.
pub(crate) fn elements(text: &str) -> Option<Vec<Option<Cow<'_, str>>>> {
    let mut rest = text.get(text.find('{')?..)?;
    let mut found = Vec::new();
    loop {
        rest = rest.trim_start_matches(['{', '}', ',']);
        if rest.is_empty() {
            return Some(found);
        }
        if let Some(quoted) = rest.strip_prefix('"') {
            let (element, tail) = super::unquoted(quoted)?;
            found.push(Some(Cow::Owned(element)));
            rest = tail;
        } else {
            let (element, tail) = rest.split_at_checked(rest.find([',', '}'])?)?;
            found.push((element != "NULL").then_some(Cow::Borrowed(element)));
            rest = tail;
        }
    }
}

/// Whether [`elements`] loses nothing: the array has at most one dimension, which begins at 1.
pub(crate) fn is_list(text: &[u8]) -> bool {
    !text.starts_with(b"[") && !text.starts_with(b"{{")
}
