//! Gives redefined YAML anchors unique names.
//!
//! An alias refers to the last anchor of its name before it. The parser confuses a redefined anchor with the next one:
//! it reads `[&a x, &a y, *a, &b z]` as `[x, y, z, z]`, which could give a table the filter of another.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
};

use serde::de::Error as _;

use super::limits;

/// `&name` or `*name`: an anchor or an alias, unless it is part of a string or a comment.
#[derive(Clone, Copy)]
struct AnchorCandidate<'a> {
    offset: usize,
    is_anchor: bool,
    name: &'a str,
}

/// Returns the same document, with the same lines, in which no two anchors share a name.
///
/// # Errors
/// When a name repeats and the anchors cannot be located, as in a document with a syntax error.
pub(super) fn with_unique_names(text: &str) -> Result<Cow<'_, str>, yaml_serde::Error> {
    let mut names = HashSet::new();
    let mut repeated = None;
    for anchor in candidates(text).filter(|candidate| candidate.is_anchor) {
        if !names.insert(anchor.name) {
            repeated.get_or_insert(anchor.name);
        }
    }
    let Some(repeated) = repeated else {
        return Ok(text.into());
    };
    let tokens = token_offsets(text).ok_or_else(|| {
        yaml_serde::Error::custom(format!(
            "`&{repeated}` appears twice: give each anchor its own name"
        ))
    })?;
    let mut current = HashMap::new();
    let renamed = replace(
        text,
        |AnchorCandidate {
             offset,
             is_anchor,
             name,
         }| {
            if !tokens.contains(&offset) {
                return None;
            }
            if !is_anchor {
                return current.get(name).map(|unique| format!("*{unique}"));
            }
            let mut unique = name.to_owned();
            while current.contains_key(name) && names.contains(unique.as_str()) {
                unique = format!("{unique}-{offset}");
            }
            let anchor = format!("&{unique}");
            current.insert(name, unique);
            Some(anchor)
        },
    );
    Ok(renamed.into())
}

/// Finds the candidates that are anchors or aliases. The parser reports tags but no anchors, so it reads a copy in which
/// each candidate is a tag with its offset.
fn token_offsets(text: &str) -> Option<HashSet<usize>> {
    let tagged = replace(text, |candidate| {
        let rest = &text[candidate.offset + 1 + candidate.name.len()..];
        let value = match candidate.is_anchor {
            // These end an anchor, but not a tag.
            true if rest.starts_with([':', '?', ']', '}']) => " ",
            true => "",
            false => " x",
        };
        Some(format!("!{}{value}", candidate.offset))
    });
    // A node has one tag at most, so standard tags such as `!!str` become anchors.
    let tags = limits::tags(&tagged.replace("!!", "&")).ok()?;
    tags.iter().map(|tag| tag.parse().ok()).collect()
}

fn candidates(text: &str) -> impl Iterator<Item = AnchorCandidate<'_>> {
    text.match_indices(['&', '*']).filter_map(|(offset, indicator)| {
        let ends_name = |c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-';
        let name = text[offset + 1..].split(ends_name).next()?;
        (!name.is_empty()).then_some(AnchorCandidate {
            offset,
            is_anchor: indicator == "&",
            name,
        })
    })
}

fn replace<'a>(text: &'a str, mut replacement: impl FnMut(AnchorCandidate<'a>) -> Option<String>) -> String {
    let (mut result, mut copied) = (String::with_capacity(text.len()), 0);
    for candidate in candidates(text) {
        if let Some(new) = replacement(candidate) {
            result.push_str(&text[copied..candidate.offset]);
            result.push_str(&new);
            copied = candidate.offset + 1 + candidate.name.len();
        }
    }
    result + &text[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_refers_to_the_last_anchor_before_it() {
        let value = |text: &str| yaml_serde::from_str::<yaml_serde::Value>(text).unwrap();
        for (text, expected) in [
            ("[&a x, &a y, *a, &b z]", "[x, y, y, z]"),
            ("[&a x, *a, &a y, *a, &a z, *a]", "[x, x, y, y, z, z]"),
            ("[&a x, &a y, &a-7 z, *a, *a-7]", "[x, y, z, y, z]"),
            ("[&a x, {k: &a}, *a]", "[x, {k: ~}, ~]"),
            ("[&a !!str 1, !!str &a 2, &b [*a]]", "['1', '2', ['2']]"),
            ("[&a é, f &a *a, '&a', \"*a\", *a]", "[é, f &a *a, '&a', '*a', é]"),
            ("- &a x\n# - &a y\n- |\n  &a z\n- *a", "[x, \"&a z\\n\", x]"),
            (
                "- &a\n  k: x\n- &a\n  &k k: y\n- *k : *a",
                "[{k: x}, {k: y}, {k: {k: y}}]",
            ),
        ] {
            assert_eq!(
                value(&with_unique_names(text).unwrap()),
                value(expected),
                "{text}"
            );
        }
    }
}
