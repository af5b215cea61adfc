//! `hstore` values as JSON objects.

use super::unquoted;
use crate::json;

/// The object of `"a"=>"1", "b"=>NULL`. Debezium sends it as a string, so the order of its members matters: it is that of
/// Java's `HashMap`.
pub(crate) fn to_json(mut text: &str) -> Option<String> {
    let mut pairs = Vec::new();
    while !text.is_empty() {
        let (key, rest) = unquoted(text.strip_prefix('"')?)?;
        let rest = rest.strip_prefix("=>")?;
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => unquoted(quoted).map(|(value, rest)| (Some(value), rest))?,
            None => (None, rest.strip_prefix("NULL")?),
        };
        pairs.push((key, value));
        text = rest.strip_prefix(", ").unwrap_or(rest);
    }
    let buckets = (pairs.len() * 4).div_ceil(3).next_power_of_two().max(16);
    pairs.sort_by_cached_key(|(key, _)| java_hash(key) as usize % buckets);
    let mut out = vec![b'{'];
    for (at, (key, value)) in pairs.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        json::string(key, &mut out);
        out.push(b':');
        json::optional(value.as_deref(), &mut out);
    }
    out.push(b'}');
    String::from_utf8(out).ok()
}

/// `String.hashCode`, with its upper half folded into the lower.
pub(crate) fn java_hash(text: &str) -> u32 {
    let step = |hash: u32, unit: u16| hash.wrapping_mul(31).wrapping_add(unit.into());
    let hash = text.encode_utf16().fold(0, step);
    hash ^ (hash >> 16)
}
