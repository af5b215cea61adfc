//! Keeps identical values once in a process.
//!
//! Capture, apply, verification and the switchover each read the definitions of all tables. Interning makes their copies one.

use std::{
    any::Any,
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    ops::{Deref, DerefMut},
    sync::{Arc, LazyLock, Weak},
};

use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use weak_table::WeakValueHashMap;

type Pool = WeakValueHashMap<u64, Weak<dyn Any + Send + Sync>>;

/// The values in use, by their hashes. Of two values with one hash, only the later is shared.
static POOL: LazyLock<Mutex<Pool>> = LazyLock::new(Mutex::default);

/// A value that can be [`Interned`].
pub trait Internable: Clone + Send + Sync + 'static {
    /// Everything that the value holds, including what `==` ignores. Values with equal identities replace each other.
    fn identity(&self) -> impl Eq + Hash;
}

impl<T: Internable> Internable for Vec<T> {
    fn identity(&self) -> impl Eq + Hash {
        self.iter().map(T::identity).collect::<Vec<_>>()
    }
}

fn are_identical<'v, T: Internable>(a: &'v T, b: &'v T) -> bool {
    a.identity() == b.identity()
}

/// A copy-on-write value that shares its memory with identical ones. It compares, prints and serializes as the value does.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Interned<T>(Arc<T>);

impl<T: Internable> Interned<T> {
    /// Finds the value among those in use, or adds a copy of it.
    pub fn new(value: &T) -> Self {
        let mut hasher = DefaultHasher::new();
        value.identity().hash(&mut hasher);
        let hash = hasher.finish();

        let candidate = POOL.lock().get(&hash);
        let candidate = candidate.and_then(|found| found.downcast::<T>().ok());
        if let Some(found) = candidate.filter(|found| are_identical(&**found, value)) {
            return Self(found);
        }

        // A clone has no spare capacity.
        let added = Arc::new(value.clone());
        POOL.lock().insert(hash, added.clone());
        Self(added)
    }

    /// Shares the value again. A mutable access has given it memory of its own.
    pub fn reintern(&mut self) {
        *self = Self::new(&self.0);
    }
}

impl<T> Deref for Interned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for Interned<T> {
    fn deref_mut(&mut self) -> &mut T {
        // This also detaches the value from the pool's weak reference, so a pooled value never changes.
        Arc::make_mut(&mut self.0)
    }
}

impl<T: Internable> From<T> for Interned<T> {
    fn from(value: T) -> Self {
        Self::new(&value)
    }
}

impl<T: Internable> FromIterator<T> for Interned<Vec<T>> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Vec::from_iter(items).into()
    }
}

impl<'a, T> IntoIterator for &'a Interned<Vec<T>> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, T: Clone> IntoIterator for &'a mut Interned<Vec<T>> {
    type Item = &'a mut T;
    type IntoIter = std::slice::IterMut<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl<T: fmt::Debug> fmt::Debug for Interned<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<T: Serialize> Serialize for Interned<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        T::serialize(self, serializer)
    }
}

impl<'de, T: Internable + Deserialize<'de>> Deserialize<'de> for Interned<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Column, ColumnDeclaration, ColumnDefault, ColumnType};

    fn columns(name: &str, default: &str) -> Interned<Vec<Column>> {
        let column = Column {
            name: name.to_owned(),
            ty: ColumnType::Year,
            nullable: false,
            generated: None,
            invisible: false,
            declared: ColumnDeclaration {
                default: Some(ColumnDefault::Literal(default.to_owned())),
                ..ColumnDeclaration::default()
            },
        };
        vec![column].into()
    }

    fn are_shared<T>(a: &Interned<T>, b: &Interned<T>) -> bool {
        Arc::ptr_eq(&a.0, &b.0)
    }

    #[test]
    fn identical_values_are_shared_also_after_serialization() {
        let first = columns("born", "1999");
        let json = serde_json::to_string(&first).unwrap();

        assert_eq!(json, serde_json::to_string(&first.to_vec()).unwrap());
        assert!(are_shared(&first, &serde_json::from_str(&json).unwrap()));
        assert!(are_shared(&first, &columns("born", "1999")));
    }

    #[test]
    fn equal_columns_keep_their_own_defaults() {
        let first = columns("built", "1999");
        let second = columns("built", "2000");

        assert_eq!(first, second);
        assert_ne!(first[0].declared.default, second[0].declared.default);
    }

    #[test]
    fn a_change_reaches_no_other_owner() {
        let unchanged = columns("sold", "1999");
        let mut changed = columns("sold", "1999");
        changed[0].name = "bought".to_owned();
        assert_eq!(unchanged[0].name, "sold");

        changed.reintern();
        assert!(are_shared(&changed, &columns("bought", "1999")));

        // Its only owner changes a pooled value.
        changed[0].name = "lent".to_owned();
        assert_eq!(columns("bought", "1999")[0].name, "bought");
    }

    #[test]
    fn the_pool_keeps_no_value_alive() {
        let weak = Arc::downgrade(&columns("dropped", "1999").0);
        assert!(weak.upgrade().is_none());
    }
}
