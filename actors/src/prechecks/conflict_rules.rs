//! The item `DB_CONFLICT_RULE`: the tables and the sites allow their conflict rules.

use oms_connector::DataSource;
use oms_core::{
    ColumnType, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, TableSchema, codes,
    listed,
};
use oms_plan::options::conflicts::table_conflict_rule;
use oms_proto::v1::{ConflictOptions, ConflictWinner, TableConflictRule};

const KEY: PrecheckKey = PrecheckKey::DbConflictRule;

fn is_exact_number(ty: &ColumnType) -> bool {
    matches!(ty, ColumnType::Integer { .. } | ColumnType::Decimal { .. })
}

/// The obstacles to a table's conflict rule, each with the fix. `polled` names a site that is polled.
fn obstacles(
    table: &TableSchema,
    rule: &TableConflictRule,
    polled: Option<&str>,
) -> Vec<(String, &'static str)> {
    const COUNTER_ADVICE: &str =
        "Name only integer or DECIMAL columns that are neither generated nor in a unique key as `counters`.";
    const COLUMN_ADVICE: &str =
        "Name an integer, DECIMAL, DATETIME or TIMESTAMP column that is not generated as `column`.";
    let column = |name: &str| {
        let at = table.column_index(name)?;
        Some((at, table.columns.get(at)?))
    };
    let (name, mut found) = (&table.name, Vec::new());
    // No rule compares the rows of such a table.
    if table.row_key().is_none() {
        if !rule.counters.is_empty() {
            let fix = "Give a table with `counters` a primary key.";
            found.push((format!("`counters` of {name}: it has no key"), fix));
        }
        return found;
    }
    if rule.winner() == ConflictWinner::Newest {
        let is_ordered = column(&rule.column).is_some_and(|(_, c)| {
            let is_time = matches!(c.ty, ColumnType::DateTime { .. } | ColumnType::Timestamp { .. });
            c.generated.is_none() && (is_time || is_exact_number(&c.ty))
        });
        if !is_ordered {
            found.push((
                format!("{name} has no column `{}` that `newest` can compare", rule.column),
                COLUMN_ADVICE,
            ));
        }
    }
    for counter in &rule.counters {
        let is_keyed = |at: usize| {
            table
                .keys
                .iter()
                .flat_map(|k| &k.parts)
                .any(|p| p.column == Some(at))
        };
        let why = match column(counter) {
            None => "does not exist",
            Some((_, c)) if !is_exact_number(&c.ty) => "is neither an integer nor a DECIMAL",
            Some((_, c)) if c.generated.is_some() => "is generated",
            Some((at, _)) if is_keyed(at) => "is part of a unique key",
            Some(_) => continue,
        };
        found.push((format!("the counter {name}.`{counter}` {why}"), COUNTER_ADVICE));
    }
    for unknown in rule
        .column_sets
        .iter()
        .flat_map(|set| &set.columns)
        .filter(|name| column(name).is_none())
    {
        found.push((
            format!("{name} has no column `{unknown}`"),
            "Name only existing columns in `column_sets`.",
        ));
    }
    if let Some(site) = polled {
        if rule.winner() == ConflictWinner::LastWriter {
            found.push((
                format!("`last_writer` for {name}: site {site} is polled, which does not show commit times"),
                "Choose `priority` or `newest`, or read that site with `capture: redo`.",
            ));
        }
        if !rule.counters.is_empty() {
            found.push((
                format!("`counters` of {name}: site {site} is polled, which does not show single increments"),
                "Remove `counters`, or read that site with `capture: redo`.",
            ));
        }
    }
    found
}

/// The item for the tables as one of these sites has them.
pub(crate) fn item(
    options: &ConflictOptions,
    site: &DataSource,
    tables: &[TableSchema],
    sites: &[&DataSource],
) -> PrecheckItem {
    let polled = sites
        .iter()
        .find(|site| site.capabilities().has_only_net_changes());
    let (mut problems, mut fixes) = (Vec::new(), Vec::new());
    for table in tables {
        let rule = table_conflict_rule(options, &table.name.database, &table.name.table);
        for (problem, fix) in obstacles(table, &rule, polled.map(|site| site.record.name.as_str())) {
            problems.push(problem);
            if !fixes.contains(&fix) {
                fixes.push(fix);
            }
        }
    }
    let passed = PrecheckItem::passed(KEY, PrecheckSide::Both, "every table allows its rule");
    if problems.is_empty() {
        return passed;
    }
    PrecheckItem {
        status: PrecheckStatus::Failed,
        code: Some(codes::apply::CONFLICT),
        message: format!("site {}: {}", site.record.name, listed(&problems)),
        action: fixes.join(" "),
        ..passed
    }
}

/// The item of a project with rules for single tables or `last_writer`. Other projects have none.
pub(super) async fn project_item(
    options: &ConflictOptions,
    source: &DataSource,
    destination: &DataSource,
    tables: &[(TableName, TableName)],
) -> Option<PrecheckItem> {
    if options.tables.is_empty() && options.winner() != ConflictWinner::LastWriter {
        return None;
    }
    let names: Vec<TableName> = tables.iter().map(|(name, _)| name.clone()).collect();
    let loading = async { source.reader()?.load_tables(&names).await };
    Some(match loading.await {
        Ok(tables) => item(options, source, &tables, &[source, destination]),
        Err(failure) => PrecheckItem::failed(KEY, PrecheckSide::Both, &failure, failure.code().action()),
    })
}

/// Turns the warnings about clocks into failures if commit times decide the conflicts of any table.
pub(super) fn require_synchronized_clocks(options: &ConflictOptions, items: &mut [PrecheckItem]) {
    let uses_clocks = options.winner() == ConflictWinner::LastWriter
        || options
            .tables
            .iter()
            .any(|rule| rule.winner() == ConflictWinner::LastWriter);
    if !uses_clocks {
        return;
    }

    for item in items {
        if item.key == PrecheckKey::DbTimeSync && item.status == PrecheckStatus::Warning {
            item.status = PrecheckStatus::Failed;
            item.skippable = true;
            "Synchronize the clocks of the servers and the node, or choose another `conflicts.winner`: under `last_writer`, \
             an earlier write would replace a later one."
                .clone_into(&mut item.action);
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{Column, Key, KeyPart};

    use super::*;

    fn table() -> TableSchema {
        let column = |name: &str, ty: ColumnType| Column {
            name: name.to_owned(),
            ty,
            nullable: false,
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let int = || ColumnType::Integer {
            bytes: 4,
            unsigned: false,
        };
        TableSchema {
            name: TableName::new("shop", "stock"),
            engine: "InnoDB".to_owned(),
            columns: vec![
                column("id", int()),
                column("sold", int()),
                column("weight", ColumnType::Double),
            ]
            .into(),
            keys: vec![Key {
                name: "PRIMARY".to_owned(),
                primary: true,
                parts: vec![KeyPart {
                    column: Some(0),
                    prefix: None,
                }],
            }],
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        }
    }

    #[test]
    fn a_wrong_clock_fails_only_where_it_decides_conflicts() {
        use ConflictWinner::{LastWriter, Priority};

        for (of_project, of_table, expected) in [
            (LastWriter, Priority, PrecheckStatus::Failed),
            (Priority, LastWriter, PrecheckStatus::Failed),
            (Priority, Priority, PrecheckStatus::Warning),
        ] {
            let options = ConflictOptions {
                winner: of_project as i32,
                tables: vec![TableConflictRule {
                    winner: of_table as i32,
                    ..Default::default()
                }],
                ..Default::default()
            };
            let mut items = [
                PrecheckItem::warning(PrecheckKey::DbTimeSync, PrecheckSide::Source, "", ""),
                PrecheckItem::passed(PrecheckKey::DbTimeSync, PrecheckSide::Destination, ""),
            ];

            require_synchronized_clocks(&options, &mut items);
            assert_eq!(items.map(|item| item.status), [expected, PrecheckStatus::Passed]);
        }
    }

    #[test]
    fn unsuitable_columns_and_polled_sites_are_refused_by_name() {
        use ConflictWinner::{LastWriter, Newest, Priority};
        let refusal = |winner: ConflictWinner, column: &str, counters: &[&str], polled: Option<&str>| {
            let rule = TableConflictRule {
                table: "shop.stock".to_owned(),
                winner: winner as i32,
                column: column.to_owned(),
                counters: counters.iter().map(|c| (*c).to_owned()).collect(),
                ..Default::default()
            };
            let found = obstacles(&table(), &rule, polled).into_iter();
            found.map(|(problem, _)| problem).collect::<Vec<_>>().join("; ")
        };
        assert_eq!(refusal(LastWriter, "", &["SOLD"], None), "");
        assert_eq!(refusal(Newest, "sold", &[], Some("west")), "");
        for (found, named) in [
            (refusal(Newest, "weight", &[], None), "`weight`"),
            (refusal(Newest, "gone", &[], None), "`gone`"),
            (refusal(Priority, "", &["id"], None), "unique key"),
            (refusal(Priority, "", &["weight"], None), "neither"),
            (refusal(Priority, "", &["gone"], None), "does not exist"),
            (refusal(Priority, "", &["sold"], Some("west")), "`counters`"),
            (refusal(LastWriter, "", &[], Some("west")), "`last_writer`"),
        ] {
            assert!(found.contains(named) && found.contains("`stock`"), "{found}");
        }
    }
}
