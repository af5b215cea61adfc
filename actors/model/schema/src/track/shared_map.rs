//! An ordered map whose copies share their unchanged parts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A page with more entries is split.
const MAX_PAGE_ENTRIES: usize = 64;

type Page<V> = BTreeMap<Arc<str>, Arc<V>>;

/// A copy-on-write map by name. A clone copies one pointer for each page, and a write copies one page and one value.
#[derive(Clone, Debug)]
pub(super) struct SharedMap<V> {
    /// In the order of their keys. None is empty.
    pages: Vec<Arc<Page<V>>>,
}

impl<V> Default for SharedMap<V> {
    fn default() -> Self {
        Self { pages: Vec::new() }
    }
}

impl<V> SharedMap<V> {
    /// The index of the page that has the key, or would get it.
    fn page_of(&self, key: &str) -> usize {
        self.pages
            .partition_point(|page| page.keys().next().is_some_and(|first| **first <= *key))
            .saturating_sub(1)
    }

    pub(super) fn get(&self, key: &str) -> Option<&V> {
        self.pages.get(self.page_of(key))?.get(key).map(Arc::as_ref)
    }

    pub(super) fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub(super) fn len(&self) -> usize {
        self.pages.iter().map(|page| page.len()).sum()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &V)> {
        let entries = self.pages.iter().flat_map(|page| page.iter());
        entries.map(|(key, value)| (&**key, &**value))
    }

    pub(super) fn insert(&mut self, key: String, value: V) {
        let index = self.page_of(&key);
        let Some(page) = self.pages.get_mut(index).map(Arc::make_mut) else {
            self.pages
                .push(Arc::new(Page::from([(key.into(), Arc::new(value))])));
            return;
        };
        page.insert(key.into(), Arc::new(value));

        if page.len() > MAX_PAGE_ENTRIES
            && let Some(middle) = page.keys().nth(MAX_PAGE_ENTRIES / 2).cloned()
        {
            let upper = page.split_off(&middle);
            self.pages.insert(index + 1, Arc::new(upper));
        }
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Arc<V>> {
        let index = self.page_of(key);
        let page = Arc::make_mut(self.pages.get_mut(index)?);
        let removed = page.remove(key);
        if page.is_empty() {
            self.pages.remove(index);
        }
        removed
    }

    /// The keys whose values the two maps do not share. These include all whose values differ.
    pub(super) fn unshared_keys<'m>(&'m self, other: &'m Self) -> BTreeSet<&'m str> {
        let mut keys = BTreeSet::new();
        for (ours, theirs) in [(self, other), (other, self)] {
            let shared: BTreeSet<_> = theirs.pages.iter().map(Arc::as_ptr).collect();
            let pages = ours
                .pages
                .iter()
                .filter(|page| !shared.contains(&Arc::as_ptr(page)));

            for (key, value) in pages.flat_map(|page| page.iter()) {
                if !theirs.get(key).is_some_and(|found| std::ptr::eq(found, &**value)) {
                    keys.insert(&**key);
                }
            }
        }
        keys
    }
}

impl<V: Clone> SharedMap<V> {
    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut V> {
        let index = self.page_of(key);
        let page = Arc::make_mut(self.pages.get_mut(index)?);
        page.get_mut(key).map(Arc::make_mut)
    }
}

impl<V: PartialEq> PartialEq for SharedMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.unshared_keys(other)
            .into_iter()
            .all(|key| self.get(key) == other.get(key))
    }
}

impl<V: Eq> Eq for SharedMap<V> {}

impl<V: Serialize> Serialize for SharedMap<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for SharedMap<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut map = Self::default();
        for (key, value) in BTreeMap::<String, V>::deserialize(deserializer)? {
            map.insert(key, value);
        }
        Ok(map)
    }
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
            let mut model = BTreeMap::new();

            let removals = (0..300).map(|key| (key, 0));
            for (key, value) in writes.into_iter().chain(removals) {
                let key = key.to_string();
                let before = map.clone();
                let old = if value == 0 {
                    map.remove(&key);
                    model.remove(&key)
                } else {
                    map.insert(key.clone(), value);
                    model.insert(key.clone(), value)
                };

                let written = (value != 0 || old.is_some()).then_some(key.as_str());
                prop_assert_eq!(map.unshared_keys(&before), BTreeSet::from_iter(written));
                prop_assert_eq!(before.get(&key), old.as_ref());
                prop_assert!(map.iter().eq(model.iter().map(|(key, value)| (key.as_str(), value))));
            }
        }
    }
}
