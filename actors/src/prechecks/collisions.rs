//! Finds rows whose unique key is distinct at the source and equal under the destination's collation.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use oms_charset::Charsets;
use oms_core::{Collator, Failure, Key, Row, TableSchema, Value, codes};

/// Keys that are remembered, in 8 bytes each.
const MAX_KEYS: usize = 2_000_000;

/// The values of one unique key that were seen.
pub(super) struct KeyCollisions {
    pub(crate) name: String,
    parts: Vec<KeyColumn>,
    seen: HashSet<u64>,
}

struct KeyColumn {
    /// Index into the source's columns.
    column: usize,
    /// For a string: its character set at the source, and its collation at the destination.
    text: Option<(String, String)>,
    prefix: usize,
}

impl KeyCollisions {
    /// `None`: a part of the destination's key is no column of the source.
    pub(crate) fn new(key: &Key, source: &TableSchema, destination: &TableSchema) -> Option<Self> {
        let mut parts = Vec::new();
        for part in &key.parts {
            let to = destination.columns.get(part.column?)?;
            let column = source.column_index(&to.name)?;
            let text = source.columns.get(column)?.ty.charset().zip(to.ty.collation());
            parts.push(KeyColumn {
                column,
                text: text.map(|(charset, collation)| (charset.to_owned(), collation.to_owned())),
                prefix: part.prefix.map_or(usize::MAX, |prefix| prefix as usize),
            });
        }
        Some(Self {
            name: key.name.clone(),
            parts,
            seen: HashSet::new(),
        })
    }

    /// Remembers these rows, and returns those whose key was seen before.
    pub(crate) async fn add<'r>(
        &mut self,
        rows: &'r [Row],
        collator: &dyn Collator,
        charsets: &dyn Charsets,
    ) -> Result<Vec<&'r Row>, Failure> {
        if self.seen.len() > MAX_KEYS {
            let message = format!("only {MAX_KEYS} values of the key `{}` are compared", self.name);
            return Err(Failure::new(codes::api::NOT_ASSESSABLE, message));
        }
        let mut keys: Vec<(&Row, DefaultHasher)> = Vec::new();
        for row in rows {
            if !self
                .parts
                .iter()
                .any(|part| matches!(row.get(part.column), Value::Null))
            {
                keys.push((row, DefaultHasher::new()));
            }
        }
        for part in &self.parts {
            let mut strings: Vec<String> = Vec::new();
            let mut hashers = Vec::new();
            for (row, hasher) in &mut keys {
                let text = match (&part.text, row.get(part.column)) {
                    (Some((charset, _)), Value::Text(bytes)) => charsets.decode(charset, bytes),
                    _ => None,
                };
                match text {
                    Some(text) => {
                        strings.push(text.chars().take(part.prefix).collect());
                        hashers.push(hasher);
                    }
                    None => row.cell(part.column).hash(hasher),
                }
            }
            if let Some((_, collation)) = &part.text {
                let sort_keys = collator.sort_keys(collation, &strings).await?;
                for (hasher, sort_key) in hashers.into_iter().zip(sort_keys) {
                    sort_key.hash(hasher);
                }
            }
        }
        keys.retain(|(_, hasher)| !self.seen.insert(hasher.finish()));
        Ok(keys.into_iter().map(|(row, _)| row).collect())
    }
}
