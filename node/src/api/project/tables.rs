//! Lists the tables and views that a project migrates.

use oms_proto::{meta::SelectedObject, v1::ChangedObject};

/// The selected objects that exist at the source.
pub(super) fn listed(selection: &[SelectedObject]) -> Vec<ChangedObject> {
    selection
        .iter()
        .filter(|object| !object.gone)
        .map(|object| {
            let source = object.source.clone().unwrap_or_default();
            let destination = object.destination.clone().unwrap_or_default();
            ChangedObject {
                database: source.database,
                table: source.table,
                destination_database: destination.database,
                destination_table: destination.table,
                view: object.view,
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use oms_proto::meta::QualifiedName;

    use super::*;

    #[test]
    fn tables_are_listed_with_both_names_and_without_dropped_ones() {
        let name = |database: &str, table: &str| QualifiedName {
            database: database.into(),
            table: table.into(),
        };
        let selected = |table: &str, gone: bool| SelectedObject {
            source: Some(name("shop", table)),
            destination: Some(name("store", "renamed")),
            view: false,
            gone,
        };
        let expected = ChangedObject {
            database: "shop".into(),
            table: "orders".into(),
            destination_database: "store".into(),
            destination_table: "renamed".into(),
            view: false,
        };
        assert_eq!(
            listed(&[selected("dropped", true), selected("orders", false)]),
            [expected]
        );
    }
}
