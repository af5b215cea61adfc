//! Renames constraints whose names are unique per table at the source but must be unique per database at the
//! destination.

use std::collections::{BTreeMap, btree_map::Entry};

use oms_core::TableName;

use crate::{ConversionNote, DestinationTraits, TableDefinition};

/// Characters of a constraint's name.
const MAX_NAME_CHARACTERS: usize = 64;

/// The constraint names used by the tables planned so far. The first table keeps a name; later tables prefix it with
/// their own name.
#[derive(Default)]
pub(super) struct ConstraintNames {
    /// By kind, database and name in lower case: the table.
    owners: BTreeMap<(&'static str, String, String), String>,
}

impl ConstraintNames {
    /// Renames the constraints of a table whose names other tables have, with a note for each.
    pub(super) fn make_unique(
        &mut self,
        table: &TableName,
        definition: &mut TableDefinition,
        destination: &DestinationTraits,
    ) -> Vec<ConversionNote> {
        let checks = (definition.checks.iter_mut())
            .filter(|_| !destination.supports.check_names_per_table)
            .filter_map(|check| Some(("check", check.name.as_mut()?)));
        let keys = (definition.foreign_keys.iter_mut()).map(|key| ("foreign key", &mut key.name));
        // A new name must not be one that the table keeps.
        let mut shared: Vec<_> = checks.chain(keys).collect();
        shared.retain(|(kind, name)| {
            let owner = self.owners.entry(key(kind, table, name));
            *owner.or_insert_with(|| table.table.clone()) != table.table
        });
        let rename = |(kind, name): (&'static str, &mut String)| {
            let new = self.allocate_name(kind, table, name);
            let old = std::mem::replace(name, new);
            ConversionNote {
                object: format!("{kind} `{old}`"),
                what: "name, which another table of the database has".to_owned(),
                from: old,
                to: name.clone(),
                lossy: false,
                loss: None,
            }
        };
        shared.into_iter().map(rename).collect()
    }

    fn allocate_name(&mut self, kind: &'static str, table: &TableName, old: &str) -> String {
        let stem = format!("{}_{old}", table.table);
        let (mut number, mut suffix) = (1, String::new());
        loop {
            let kept = stem.chars().take(MAX_NAME_CHARACTERS - suffix.len());
            let name: String = kept.chain(suffix.chars()).collect();
            if let Entry::Vacant(free) = self.owners.entry(key(kind, table, &name)) {
                free.insert(table.table.clone());
                return name;
            }
            number += 1;
            suffix = format!("_{number}");
        }
    }
}

fn key(kind: &'static str, table: &TableName, name: &str) -> (&'static str, String, String) {
    (kind, table.database.clone(), name.to_lowercase())
}
