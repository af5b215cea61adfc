//! An ordered map whose copies share their unchanged entries.

use std::collections::BTreeSet;

/// A persistent map by name. A clone copies a pointer, and a write copies one value and the path to it.
pub(super) type SharedMap<V> = rpds::RedBlackTreeMapSync<String, V>;

/// The keys whose values two maps do not share. These include all whose values differ. No value is compared.
pub(super) fn unshared_keys<'m, V>(ours: &'m SharedMap<V>, theirs: &'m SharedMap<V>) -> BTreeSet<&'m str> {
    let mut keys = BTreeSet::new();
    if ours.ptr_eq(theirs) {
        return keys;
    }

    // Both are in the order of their keys.
    let mut theirs = theirs.iter().peekable();
    for (key, value) in ours {
        while let Some((only_theirs, _)) = theirs.next_if(|(other, _)| *other < key) {
            keys.insert(only_theirs.as_str());
        }

        let counterpart = theirs.next_if(|(other, _)| *other == key);
        if !counterpart.is_some_and(|(_, other)| std::ptr::eq(value, other)) {
            keys.insert(key.as_str());
        }
    }
    keys.extend(theirs.map(|(key, _)| key.as_str()));
    keys
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]

        #[test]
        fn a_write_unshares_only_its_key(writes in prop::collection::vec((0..300, 0..4), 600)) {
            let mut map = SharedMap::default();

            let removals = (0..300).map(|key| (key, 0));
            for (key, value) in writes.into_iter().chain(removals) {
                let key = key.to_string();
                let before = map.clone();
                let old = before.get(&key).copied();
                match value {
                    0 => _ = map.remove_mut(&key),
                    1 if old.is_some() => *map.get_mut(&key).unwrap() += 1,
                    _ => map.insert_mut(key.clone(), value),
                }

                let written = (value != 0 || old.is_some()).then_some(key.as_str());
                prop_assert_eq!(unshared_keys(&map, &before), BTreeSet::from_iter(written));
                prop_assert_eq!(before.get(&key), old.as_ref());
            }
        }
    }
}
