//! Rejects YAML tags, deep nesting and excessive alias expansion, regardless of the file's fields.

use std::{
    cell::{Cell, RefCell},
    fmt,
};

use serde::de::{self, DeserializeSeed, Deserializer, VariantAccess, Visitor};

/// Bytes of keys and values once aliases are expanded: twice the largest file.
const MAX_EXPANDED_BYTES: usize = 2 * super::MAX_BYTES;

/// Brackets that may be open at once, those in texts and comments included.
const MAX_OPEN_BRACKETS: usize = 1_000;

/// Finds the position at which too many brackets are open. This is looked at before parsing, which takes the square of
/// their number.
pub(super) fn open_brackets(text: &str) -> Option<((usize, usize), String)> {
    let mut open = 0_usize;
    for (line, content) in text.lines().enumerate() {
        for (column, character) in content.chars().enumerate() {
            match character {
                '[' | '{' => open += 1,
                ']' | '}' => open = open.saturating_sub(1),
                _ => {}
            }
            if open > MAX_OPEN_BRACKETS {
                let message = format!("nested more than {MAX_OPEN_BRACKETS} brackets deep, which no spec is");
                return Some(((line + 1, column + 1), message));
            }
        }
    }
    None
}

/// Lists the local tags of a document that is within the other limits.
pub(super) fn tags(text: &str) -> Result<Vec<String>, yaml_serde::Error> {
    let (expanded, tags) = (Cell::default(), RefCell::default());
    let limits = LimitChecker {
        expanded: &expanded,
        tags: Some(&tags),
    };
    limits.deserialize(yaml_serde::Deserializer::from_str(text))?;
    Ok(tags.into_inner())
}

/// Walks a document to check its limits, without storing it.
#[derive(Clone, Copy)]
pub(super) struct LimitChecker<'a> {
    expanded: &'a Cell<usize>,
    /// Collects tags; without it they are refused.
    tags: Option<&'a RefCell<Vec<String>>>,
}

impl<'a> LimitChecker<'a> {
    pub(super) fn new(expanded: &'a Cell<usize>) -> Self {
        Self { expanded, tags: None }
    }

    fn count<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        // An empty value costs memory, too.
        self.expanded.set(self.expanded.get() + bytes.max(8));
        if self.expanded.get() > MAX_EXPANDED_BYTES {
            let limit = MAX_EXPANDED_BYTES >> 20;
            return Err(E::custom(format!(
                "with its aliases expanded the file is larger than {limit} MiB"
            )));
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for LimitChecker<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident($type:ty)),+) => {
        $(fn $method<E: de::Error>(self, _: $type) -> Result<(), E> {
            self.count(0)
        })+
    };
}

impl<'de> Visitor<'de> for LimitChecker<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    scalars!(
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_i128(i128),
        visit_u128(u128),
        visit_f64(f64)
    );

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.count(0)
    }

    fn visit_none<E: de::Error>(self) -> Result<(), E> {
        self.count(0)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.count(text.len())
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(self)?.is_some() {}
        self.count(0)
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        while fields.next_entry_seed(self, self)?.is_some() {}
        self.count(0)
    }

    /// The parser would drop the tag, and read the filter `! id > 1` as its opposite.
    fn visit_enum<A: de::EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        if let Some(tags) = self.tags {
            let (tag, value) = tagged.variant()?;
            tags.borrow_mut().push(tag);
            return value.newtype_variant_seed(self);
        }
        Err(de::Error::custom(
            "a value that begins with `!` is a tag in YAML: put the value between quotes",
        ))
    }
}
