//! Encodes and decodes cells in the format of HBase's `KeyValueCodec`.

use bytes::{Buf as _, Bytes};

/// The types of tags that change who sees a cell, or for how long: permissions, labels in two forms, TTL.
const RULING_TAGS: [u8; 4] = [1, 2, 7, 8];

/// Where a cell lies in its family. The order is HBase's, and that of the primary key (K, Q, T).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CellKey {
    pub(crate) row: Bytes,
    pub(crate) qualifier: Bytes,
    /// The timestamp, negated.
    pub(crate) version: i64,
}

/// A value or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) key: CellKey,
    pub(crate) family: Bytes,
    pub(crate) kind: u8,
    pub(crate) value: Bytes,
    /// The cell has a TTL, labels or permissions of its own.
    pub(crate) tagged: bool,
}

impl Cell {
    /// `None`: the lengths do not add up.
    pub(super) fn parse(mut bytes: Bytes) -> Option<Self> {
        let (key_length, value_length) = (bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
        let mut key = split(&mut bytes, key_length as usize)?;
        let value = split(&mut bytes, value_length as usize)?;
        let row_length = key.try_get_u16().ok()?;
        let row = split(&mut key, row_length.into())?;
        let family_length = key.try_get_u8().ok()?;
        let family = split(&mut key, family_length.into())?;
        let qualifier_length = key.len().checked_sub(9)?;
        let qualifier = split(&mut key, qualifier_length)?;
        let version = key.try_get_i64().ok()?.wrapping_neg();
        let kind = key.try_get_u8().ok()?;
        let mut tagged = false;
        if !bytes.is_empty() {
            let length = bytes.try_get_u16().ok()?;
            let mut tags = split(&mut bytes, length.into())?;
            while !tags.is_empty() {
                let length = tags.try_get_u16().ok()?;
                tagged |= RULING_TAGS.contains(split(&mut tags, length.into())?.first()?);
            }
        }
        let key = CellKey {
            row,
            qualifier,
            version,
        };
        bytes.is_empty().then_some(Self {
            key,
            family,
            kind,
            value,
            tagged,
        })
    }

    /// About the bytes that it keeps in memory.
    pub(crate) fn size(&self) -> usize {
        self.key.row.len() + self.key.qualifier.len() + self.value.len() + size_of::<Self>()
    }
}

fn split(bytes: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PUT: &[u8] = b"\0\0\0\x0f\0\0\0\x01\0\x01r\x01fq\0\0\0\0\0\0\0\x07\x04v";

    fn put(tags: &[u8]) -> Vec<u8> {
        [PUT, tags].concat()
    }

    #[test]
    fn only_tags_that_rule_a_cell_count() {
        let cell = Cell::parse(put(b"").into()).unwrap();
        assert_eq!(
            (&cell.key.qualifier[..], cell.key.version, cell.tagged),
            (&b"q"[..], -7, false)
        );
        assert!(Cell::parse(put(b"\0\x04\0\x02\x08x").into()).unwrap().tagged);
        assert!(!Cell::parse(put(b"\0\x04\0\x02\x03x").into()).unwrap().tagged);
    }

    proptest! {
        #[test]
        fn a_cell_that_is_cut_short_is_none(length in 0..PUT.len()) {
            prop_assert_eq!(Cell::parse(put(b"")[..length].to_vec().into()), None);
        }

        #[test]
        fn a_changed_byte_gives_no_more_than_was_there(at in 0..PUT.len() + 6, byte: u8) {
            let mut bytes = put(b"\0\x04\0\x02\x08x");
            bytes[at] = byte;
            let length = bytes.len();
            prop_assert!(Cell::parse(bytes.into()).is_none_or(|cell| cell.size() - size_of::<Cell>() < length));
        }
    }
}
