//! Builds the condition of range deletes that name two columns, such as HBase's row and qualifier. Pure.

use std::collections::BTreeMap;

use super::action::KeyLiterals;

/// With fewer keys to a term, a term for each key is cheaper: OceanBase finds that form in its plan cache.
const KEYS_PER_TERM: usize = 16;

/// A condition that exactly these pairs meet. `None`: a key is no pair of values, or too few keys would share a term.
///
/// Planning a term for each pair costs a server more than writing the rows. So first values that have the same second
/// values share one term.
pub(super) fn condition([first, second]: [&[u8]; 2], keys: &[KeyLiterals]) -> Option<Vec<u8>> {
    let mut seconds_of: BTreeMap<&[u8], Vec<&[u8]>> = BTreeMap::new();
    for key in keys {
        let [Some(one), Some(other)] = key.as_slice() else {
            return None;
        };
        let seconds = seconds_of.entry(one.as_slice()).or_default();
        if !seconds.contains(&other.as_slice()) {
            seconds.push(other.as_slice());
        }
    }

    let mut firsts_of: BTreeMap<Vec<&[u8]>, Vec<&[u8]>> = BTreeMap::new();
    for (one, seconds) in seconds_of {
        firsts_of.entry(seconds).or_default().push(one);
    }
    if keys.len() < firsts_of.len().max(1) * KEYS_PER_TERM {
        return None;
    }

    let mut terms: Vec<Vec<u8>> = Vec::new();
    for (seconds, firsts) in &firsts_of {
        terms.push([among(first, firsts), among(second, seconds)].join(b" AND ".as_slice()));
    }
    Some([b"(", terms.join(b" OR ".as_slice()).as_slice(), b")"].concat())
}

fn among(column: &[u8], values: &[&[u8]]) -> Vec<u8> {
    [column, b" IN(", &values.join(&b','), b")"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The condition of the pairs, each of which is named so many times.
    fn condition_text(pairs: &[[&str; 2]], times: usize) -> Option<String> {
        let key = |pair: &[&str; 2]| pair.map(|value| Some(value.as_bytes().to_vec())).to_vec();
        let keys: Vec<KeyLiterals> = pairs.repeat(times).iter().map(key).collect();
        condition([b"K", b"Q"], &keys).map(|sql| String::from_utf8(sql).unwrap())
    }

    #[test]
    fn only_rows_with_the_same_qualifiers_share_a_term() {
        let pairs = [["1", "a"], ["1", "b"], ["2", "a"], ["3", "a"], ["3", "b"]];
        assert_eq!(
            condition_text(&pairs, 7).unwrap(),
            "(K IN(2) AND Q IN(a) OR K IN(1,3) AND Q IN(a,b))"
        );
        assert_eq!(condition_text(&pairs, 6), None);
        assert_eq!(condition_text(&[], 1), None);
        let with_null = vec![vec![Some(b"1".to_vec()), None]; KEYS_PER_TERM];
        assert_eq!(condition([b"K", b"Q"], &with_null), None);
    }
}
