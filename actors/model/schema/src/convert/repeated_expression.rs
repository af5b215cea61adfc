//! Works around OceanBase's refusal of a CREATE TABLE that has one expression in two indexes (error 4200).

use std::collections::BTreeSet;

use crate::{IndexDefinition, IndexPartKey};

/// Writes an expression that an earlier unique key has in other words, so that all unique keys come with their table.
pub(super) fn distinguish(indexes: &mut [IndexDefinition]) {
    let mut seen = BTreeSet::new();
    let unique = indexes.iter_mut().filter(|index| index.is_unique());
    for part in unique.flat_map(|index| &mut index.parts) {
        if let IndexPartKey::Expression(text) = &mut part.key {
            while !seen.insert(text.clone()) {
                *text = format!("coalesce({text})");
            }
        }
    }
}

/// Removes the indexes that repeat an expression and are not unique. ALTER TABLE accepts them as they are, and queries can use them.
pub(super) fn take(indexes: &mut Vec<IndexDefinition>) -> Vec<IndexDefinition> {
    let unique = indexes.iter().filter(|index| index.is_unique());
    let mut seen: BTreeSet<String> = unique.flat_map(expressions).collect();
    let repeats = |index: &mut IndexDefinition| {
        let own = expressions(index);
        let is_repeated = !index.is_unique() && own.iter().any(|text| seen.contains(text));
        seen.extend(own);
        is_repeated
    };
    indexes.extract_if(.., repeats).collect()
}

fn expressions(index: &IndexDefinition) -> Vec<String> {
    let texts = index.parts.iter().filter_map(|part| match &part.key {
        IndexPartKey::Expression(text) => Some(text.clone()),
        IndexPartKey::Column(_) => None,
    });
    texts.collect()
}
