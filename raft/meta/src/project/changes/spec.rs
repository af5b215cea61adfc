//! Updates a project spec's selection by name when objects are added or removed.

use oms_proto::{
    meta::SelectedObject,
    v1::{ChangedObject, DatabaseSelection, ProjectSpec, TableSelection},
};

/// The source names of the selected objects of a database.
fn tables_of<'s>(selection: &'s [SelectedObject], database: &'s str) -> impl Iterator<Item = &'s str> {
    selection
        .iter()
        .filter_map(|object| object.source.as_ref())
        .filter(move |source| source.database == database)
        .map(|source| source.table.as_str())
}

/// Adds the selection `added` to the spec. `objects` are the objects that it selects, and `all` the project's with them.
/// With `keeps_whole`, a database that is selected as a whole stays so when a renamed or filtered table is added.
pub(super) fn add_to(
    spec: &mut ProjectSpec,
    added: &[DatabaseSelection],
    objects: &[SelectedObject],
    all: &[SelectedObject],
    keeps_whole: bool,
) {
    for database in added {
        // Named one by one: a database as a whole would take in what is created later.
        let mut tables: Vec<TableSelection> = database.tables.clone();
        if database.is_whole() {
            let unlisted = tables_of(objects, &database.name)
                .filter(|name| !database.tables.iter().any(|table| table.name == *name));
            tables.extend(unlisted.map(by_name));
        }

        let Some(present) = spec
            .databases
            .iter_mut()
            .find(|known| known.name == database.name)
        else {
            spec.databases.push(if database.all_tables {
                database.clone()
            } else {
                DatabaseSelection {
                    tables,
                    exclude: Vec::new(),
                    ..database.clone()
                }
            });
            continue;
        };

        let only_names = tables.iter().all(|table| *table == by_name(&table.name));
        present
            .exclude
            .retain(|excluded| !tables.iter().any(|table| table.name == *excluded));
        if keeps_whole && present.is_whole() {
            present.all_tables |= !only_names;
            present
                .tables
                .retain(|old| !tables.iter().any(|table| table.name == old.name));
            present
                .tables
                .extend(tables.into_iter().filter(|table| *table != by_name(&table.name)));
        } else if present.tables.is_empty() && !only_names {
            present.exclude.clear();
            present.tables = tables_of(all, &database.name)
                .filter(|name| !tables.iter().any(|table| table.name == *name))
                .map(by_name)
                .collect();
            present.tables.extend(tables);
        } else if !present.tables.is_empty() {
            present.tables.extend(tables);
            if database.all_tables {
                present.all_tables = true;
                let excluded = database
                    .exclude
                    .iter()
                    .filter(|name| !present.tables.iter().any(|table| table.name == **name));
                present.exclude = excluded.cloned().collect();
            }
        }
    }
}

/// Takes objects out of the spec's selection; `left` is what the project still moves. With `keeps_whole`, a database that is
/// selected as a whole stays so without any table.
pub(super) fn deselect(
    spec: &mut ProjectSpec,
    objects: &[ChangedObject],
    left: &[SelectedObject],
    keeps_whole: bool,
) {
    if let Some(rules) = &mut spec.rules {
        let literal = oms_sql::quote_identifier;
        let names = objects
            .iter()
            .map(|object| format!("{}.{}", literal(&object.database), literal(&object.table)));
        rules.exclude.extend(names);
    }
    // First, because a list of tables that has become empty would mean all of them.
    spec.databases.retain(|database| {
        (keeps_whole && database.is_whole()) || tables_of(left, &database.name).next().is_some()
    });
    for object in objects {
        let Some(present) = spec
            .databases
            .iter_mut()
            .find(|database| database.name == object.database)
        else {
            continue;
        };
        if present.is_whole() && !present.exclude.contains(&object.table) {
            present.exclude.push(object.table.clone());
        }
        present.tables.retain(|table| table.name != object.table);
    }
}

fn by_name(name: &str) -> TableSelection {
    TableSelection {
        name: name.to_owned(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use oms_proto::meta::QualifiedName;
    use proptest::prelude::*;

    use super::*;

    /// The existing tables that a spec selects.
    fn selects(spec: &ProjectSpec, exist: &[(&str, &str)]) -> BTreeSet<(String, String)> {
        exist
            .iter()
            .filter(|(d, t)| {
                spec.databases.iter().any(|s| {
                    s.name == *d
                        && (s.is_whole() || s.tables.iter().any(|x| x.name == *t))
                        && !s.exclude.iter().any(|e| e == t)
                })
            })
            .map(|(d, t)| ((*d).to_owned(), (*t).to_owned()))
            .collect()
    }

    fn selected(names: &BTreeSet<(String, String)>) -> Vec<SelectedObject> {
        names
            .iter()
            .map(|(database, table)| {
                let name = QualifiedName {
                    database: database.clone(),
                    table: table.clone(),
                };
                SelectedObject {
                    source: Some(name.clone()),
                    destination: Some(name),
                    view: false,
                    gone: false,
                }
            })
            .collect()
    }

    const EXIST: [(&str, &str); 8] = [
        ("a", "1"),
        ("a", "2"),
        ("a", "3"),
        ("a", "4"),
        ("b", "1"),
        ("b", "2"),
        ("c", "1"),
        ("c", "2"),
    ];

    #[test]
    fn a_whole_database_stays_selected_without_tables() {
        let database = |name: &str, tables| DatabaseSelection {
            name: name.into(),
            tables,
            ..Default::default()
        };
        let gone = ["emptied", "listed"].map(|database| ChangedObject {
            database: database.into(),
            table: "t".into(),
            ..Default::default()
        });
        let left = selected(&[("a".to_owned(), "t".to_owned())].into());
        let later = [
            ("empty", "n"),
            ("emptied", "n"),
            ("emptied", "t"),
            ("listed", "n"),
        ];
        for (keeps_whole, expected) in [(true, &later[..2]), (false, &[])] {
            let mut spec = ProjectSpec {
                databases: ["a", "empty", "emptied"]
                    .map(|name| database(name, vec![]))
                    .into(),
                ..Default::default()
            };
            spec.databases.push(database("listed", vec![by_name("t")]));
            deselect(&mut spec, &gone, &left, keeps_whole);
            let expected = expected.iter().map(|(d, t)| ((*d).to_owned(), (*t).to_owned()));
            assert_eq!(selects(&spec, &later), expected.collect());
        }
    }

    proptest! {
        /// A spec selects what was selected and added, without what was removed, whether databases are named as a whole
        /// or table by table, with renames or not.
        #[test]
        fn a_spec_selects_what_it_should(
            whole in any::<bool>(),
            keeps_whole in any::<bool>(),
            moves in proptest::collection::vec((any::<bool>(), 0usize..8, any::<bool>()), 0..20),
        ) {
            let mut spec = ProjectSpec {
                databases: vec![DatabaseSelection {
                    name: "a".into(),
                    tables: if whole { vec![] } else { vec![by_name("1"), by_name("2")] },
                    exclude: if whole { vec!["3".into(), "4".into()] } else { vec![] },
                    ..Default::default()
                }],
                ..Default::default()
            };
            let mut now = selects(&spec, &EXIST);
            for (add, which, rename) in moves {
                let (d, t) = EXIST[which];
                let name = (d.to_owned(), t.to_owned());
                if add && !now.contains(&name) {
                    now.insert(name.clone());
                    let one = selected(&BTreeSet::from([name]));
                    let added = DatabaseSelection {
                        name: d.into(),
                        tables: vec![TableSelection {
                            rename_to: if rename { "x".into() } else { String::new() },
                            ..by_name(t)
                        }],
                        ..Default::default()
                    };
                    add_to(&mut spec, &[added], &one, &selected(&now), keeps_whole);
                    let mut listed = spec.databases.iter().filter(|s| s.name == d).flat_map(|s| &s.tables);
                    prop_assert_eq!(listed.any(|x| x.name == t && x.rename_to == "x"), rename);
                } else if !add && now.contains(&name) && now.len() > 1 {
                    now.remove(&name);
                    let gone = ChangedObject { database: d.into(), table: t.into(), ..Default::default() };
                    deselect(&mut spec, &[gone], &selected(&now), keeps_whole);
                }
                prop_assert_eq!(selects(&spec, &EXIST), now.clone());
                if keeps_whole {
                    prop_assert_eq!(selects(&spec, &[("a", "later")]).len(), usize::from(whole));
                }
            }
        }
    }
}
