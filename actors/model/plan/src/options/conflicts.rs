//! The conflict resolution rule for rows that were changed at both the source and the destination.

use std::collections::HashSet;

use oms_core::{ConflictRule, ConflictRules, Failure, TableResolution, codes};
use oms_meta::has_step;
use oms_proto::{
    meta::{QualifiedName, SelectedObject},
    v1::{
        ConflictGranularity, ConflictOptions, ConflictWinner, PartialRows, ProjectSpec, StepKind,
        TableConflictRule,
    },
};

/// The rules by which a project with a checked spec writes its changes.
pub fn conflict_rules(options: &ConflictOptions) -> ConflictRules {
    let named = options.tables.iter().map(|table| with_inherited(options, table));
    let default = TableResolution {
        is_by_column: is_by_column(options.granularity()),
        unreported_columns: options.unreported_columns.clone(),
        ..link_rule(options, options.winner(), &options.column).into()
    };
    named.fold(ConflictRules::new(default), |rules, table| {
        let resolution = TableResolution {
            rule: link_rule(options, table.winner(), &table.column),
            is_by_column: is_by_column(table.granularity()),
            counters: table.counters,
            column_sets: table.column_sets.into_iter().map(|set| set.columns).collect(),
            unreported_columns: table.unreported_columns,
        };
        rules.with_table(&table.table, resolution)
    })
}

/// Whole rows are decided only on request, because they undo writes to other columns.
fn is_by_column(granularity: ConflictGranularity) -> bool {
    granularity != ConflictGranularity::Row
}

fn link_rule(options: &ConflictOptions, winner: ConflictWinner, column: &str) -> ConflictRule {
    match winner {
        ConflictWinner::Source | ConflictWinner::Priority => ConflictRule::Source,
        ConflictWinner::Destination => ConflictRule::Destination,
        ConflictWinner::LastWriter => ConflictRule::LastWriter,
        ConflictWinner::Newest => ConflictRule::Newest {
            column: column.to_owned(),
            source_wins_ties: preferred_end(options) == ConflictWinner::Source,
        },
        ConflictWinner::Stop | ConflictWinner::Unspecified => ConflictRule::Stop,
    }
}

/// The effective rule of a table, by its name at the source: `winner` is filled in, and `column` is set under `newest` only.
pub fn table_conflict_rule(options: &ConflictOptions, database: &str, table: &str) -> TableConflictRule {
    let plain = TableConflictRule {
        table: format!("{database}.{table}"),
        ..Default::default()
    };
    let own = options.tables.iter().find(|t| is_same(&t.table, &plain.table));
    with_inherited(options, own.unwrap_or(&plain))
}

/// A table's rule with what it inherits.
fn with_inherited(options: &ConflictOptions, table: &TableConflictRule) -> TableConflictRule {
    let mut rule = table.clone();
    if rule.winner == 0 {
        rule.winner = options.winner;
    }
    if rule.granularity == 0 {
        rule.granularity = options.granularity;
    }
    if rule.winner() == ConflictWinner::Newest && rule.column.is_empty() {
        rule.column.clone_from(&options.column);
    }
    rule.unreported_columns
        .extend_from_slice(&options.unreported_columns);
    rule
}

/// The most tables with rules of their own. Each table's rule is searched among them.
const MAX_TABLE_RULES: usize = 20_000;

/// Case is ignored, because the sites may store names in different cases.
fn is_same(a: &str, b: &str) -> bool {
    a.to_lowercase() == b.to_lowercase()
}

fn dotted(name: &QualifiedName) -> String {
    format!("{}.{}", name.database, name.table)
}

/// The destination's name of the selected table that a rule names.
fn destination_of(rule: &TableConflictRule, selection: &[SelectedObject]) -> Option<String> {
    let mut tables = selection.iter().filter(|o| !o.view);
    let named = tables.find(|o| {
        o.source
            .as_ref()
            .is_some_and(|s| is_same(&dotted(s), &rule.table))
    })?;
    named.destination.as_ref().map(dotted)
}

/// Whether the rule of any table has this winner.
fn has_winner(options: &ConflictOptions, winner: ConflictWinner) -> bool {
    options.winner() == winner || options.tables.iter().any(|t| t.winner() == winner)
}

/// The rules by which the opposite direction decides the same. `selection` is that of the project with these options.
pub fn reversed_conflicts(options: &ConflictOptions, selection: &[SelectedObject]) -> ConflictOptions {
    let other = |winner: ConflictWinner| match winner {
        ConflictWinner::Source | ConflictWinner::Priority => ConflictWinner::Destination,
        ConflictWinner::Destination => ConflictWinner::Source,
        same => same,
    };
    let ties = match options.ties() {
        ConflictWinner::Unspecified if may_tie(options) || !options.tables.is_empty() => {
            other(preferred_end(options))
        }
        ties => other(ties),
    };
    let reversed = |rule: &TableConflictRule| TableConflictRule {
        table: destination_of(rule, selection).unwrap_or_else(|| rule.table.clone()),
        winner: other(rule.winner()) as i32,
        ..rule.clone()
    };
    ConflictOptions {
        winner: other(options.winner()) as i32,
        column: options.column.clone(),
        ties: ties as i32,
        granularity: options.granularity,
        unreported_columns: options.unreported_columns.clone(),
        tables: options.tables.iter().map(reversed).collect(),
    }
}

/// The end that has priority, and wins ties. It is the same for all tables, because a topology ranks its sites once.
pub(crate) fn preferred_end(options: &ConflictOptions) -> ConflictWinner {
    match [options.winner(), options.ties()].contains(&ConflictWinner::Destination) {
        true => ConflictWinner::Destination,
        false => ConflictWinner::Source,
    }
}

/// Whether a rule compares values or times, which may be equal.
pub(crate) fn may_tie(options: &ConflictOptions) -> bool {
    has_winner(options, ConflictWinner::Newest) || has_winner(options, ConflictWinner::LastWriter)
}

/// Refuses rules that name no selected table, unless replicated DDL may create it: a misspelled name would lose increments.
///
/// # Errors
/// An invalid argument that names them.
pub fn check_rule_tables(spec: &ProjectSpec, selection: &[SelectedObject]) -> Result<(), Failure> {
    let rules = spec.conflicts.iter().flat_map(|options| &options.tables);
    let unknown: Vec<&str> = rules
        .filter(|rule| destination_of(rule, selection).is_none())
        .map(|rule| rule.table.as_str())
        .collect();
    if unknown.is_empty() || spec.replicates_ddl() {
        return Ok(());
    }
    let message = format!(
        "conflicts.tables: not among the selected tables: {}",
        unknown.join(", ")
    );
    Err(Failure::new(codes::api::INVALID_ARGUMENT, message))
}

const WINNERS: &str = "source, destination, priority, last_writer, newest or stop";

/// Checks the rules by themselves.
fn check_rules(options: &ConflictOptions, problem: &mut impl FnMut(&str)) {
    use ConflictWinner as W;
    if options.winner() == W::Unspecified {
        problem(&format!(".winner: {WINNERS}"));
    } else if options.winner() == W::Newest && options.column.is_empty() {
        problem(".column: `newest` needs the name of the column that decides");
    }
    if !options.column.is_empty() && !has_winner(options, W::Newest) {
        problem(".column: has a meaning with `newest` only");
    }
    if ConflictGranularity::try_from(options.granularity).is_err() {
        problem(".granularity: row or column");
    }
    // The links of a group name the site with priority here, whatever their rules are.
    if !matches!(
        W::try_from(options.ties),
        Ok(W::Unspecified | W::Source | W::Destination)
    ) {
        problem(".ties: source or destination");
    }
    let mut named = options
        .tables
        .iter()
        .map(TableConflictRule::winner)
        .chain([options.winner(), options.ties()]);
    let contradicts = |winner: W| match winner {
        W::Source | W::Priority => preferred_end(options) != W::Source,
        W::Destination => preferred_end(options) != W::Destination,
        _ => false,
    };
    if named.any(contradicts) {
        problem(
            ": one end has priority in all tables: the source, unless `winner` or `ties` is `destination`",
        );
    }
    let mut tables = HashSet::new();
    for own in &options.tables {
        let mut problem = |message: &str| problem(&format!(".tables: {:?}: {message}", own.table));
        let rule = with_inherited(options, own);
        let parts = own.table.split_once('.');
        if parts.is_none_or(|(database, table)| database.is_empty() || table.is_empty()) {
            problem("name the table as `database.table`");
        }
        if !tables.insert(own.table.to_lowercase()) {
            problem("named twice");
        }
        if W::try_from(own.winner).is_err() {
            problem(&format!("winner: {WINNERS}"));
        } else if own.winner() == W::Newest && rule.column.is_empty() {
            problem("`newest` needs the name of the column that decides");
        } else if rule.winner() != W::Newest && !own.column.is_empty() {
            problem("`column` has a meaning with `newest` only");
        }
        let mut counters = HashSet::new();
        for counter in &own.counters {
            if counter.is_empty() || !counters.insert(counter.to_lowercase()) {
                problem("counters: name each column once");
            } else if is_same(counter, &rule.column) {
                problem("the column that decides cannot be a counter");
            }
        }
        check_column_sets(&rule, &mut problem);
    }
}

fn check_column_sets(rule: &TableConflictRule, problem: &mut impl FnMut(&str)) {
    match ConflictGranularity::try_from(rule.granularity) {
        Err(_) => problem("granularity: row or column"),
        Ok(granularity) if is_by_column(granularity) || rule.column_sets.is_empty() => {}
        Ok(_) => problem("`column_sets` has a meaning with `granularity: column` only"),
    }

    for set in &rule.column_sets {
        if set.columns.len() < 2 || set.columns.iter().any(String::is_empty) {
            problem("column_sets: name two or more columns in each");
        } else if set
            .columns
            .iter()
            .any(|column| rule.counters.iter().any(|counter| is_same(counter, column)))
        {
            problem("column_sets: a counter is in no set");
        }
    }
}

/// Whether a column that a table's rule names has another name at the destination.
fn renames_rule_column(spec: &ProjectSpec, options: &ConflictOptions) -> bool {
    spec.databases.iter().any(|database| {
        database
            .tables
            .iter()
            .filter(|table| !table.rename_columns.is_empty())
            .any(|table| {
                let rule = table_conflict_rule(options, &database.name, &table.name);
                let tied = rule.column_sets.iter().flat_map(|set| &set.columns);
                let mut columns = rule.counters.iter().chain([&rule.column]).chain(tied);
                columns.any(|column| table.rename_columns.iter().any(|r| is_same(&r.from, column)))
            })
    })
}

/// Checks the rules and what does not go together with any.
pub(crate) fn check_conflicts(spec: &ProjectSpec, rule: &ConflictOptions, problems: &mut Vec<String>) {
    let mut problem = |message: &str| problems.push(format!("conflicts{message}"));
    if rule.tables.len() > MAX_TABLE_RULES {
        return problem(&format!(
            ".tables: at most {MAX_TABLE_RULES} rules; tables without one have the general rule"
        ));
    }
    check_rules(rule, &mut problem);
    if spec.publishes() {
        problem(": messages meet no other changes");
        return;
    }
    if !has_step(spec, StepKind::IncrTransfer) {
        problem(": has no effect without the step `incremental`");
    }
    let incremental = spec.incremental.unwrap_or_default();
    let tables = || spec.databases.iter().flat_map(|d| &d.tables);
    if incremental.dml.is_some() || tables().any(|t| t.dml.is_some()) {
        problem(": not with a DML filter (`dml`): rows differ then without a conflict");
    }
    if incremental.partial_rows() == PartialRows::Apply {
        problem(": not with `incremental.partial_rows: apply`: whole rows are compared");
    }
    if spec.merge_tables {
        problem(": not with `merge_tables`");
    }
    if renames_rule_column(spec, rule) {
        problem(".column, counters and column_sets: must have the same names at both ends");
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{DmlSelection, IncrementalOptions};

    use super::*;

    fn told(rule: ConflictOptions, spec: ProjectSpec) -> Vec<String> {
        let mut problems = Vec::new();
        check_conflicts(&spec, &rule, &mut problems);
        problems
    }

    #[test]
    fn too_many_rules_are_refused_before_any_is_checked() {
        let options = ConflictOptions {
            tables: vec![Default::default(); MAX_TABLE_RULES + 1],
            ..Default::default()
        };
        assert_eq!(told(options, ProjectSpec::default()).len(), 1);
    }

    #[test]
    fn what_cannot_be_decided_is_refused() {
        let newest = ConflictOptions {
            winner: ConflictWinner::Newest as i32,
            column: "at".into(),
            ..Default::default()
        };
        assert!(told(newest.clone(), ProjectSpec::default()).is_empty());
        let rule = |winner: ConflictWinner, column: &str, ties: ConflictWinner| ConflictOptions {
            winner: winner as i32,
            column: column.into(),
            ties: ties as i32,
            ..Default::default()
        };
        use ConflictWinner as W;
        for (wrong, named) in [
            (rule(W::Unspecified, "", W::Unspecified), ".winner"),
            (rule(W::Newest, "", W::Unspecified), ".column"),
            (rule(W::Newest, "at", W::Stop), ".ties"),
            (rule(W::Source, "at", W::Unspecified), "newest"),
        ] {
            let problems = told(wrong, ProjectSpec::default());
            assert!(problems.len() == 1 && problems[0].contains(named), "{problems:?}");
        }
        let spec = ProjectSpec {
            merge_tables: true,
            incremental: Some(IncrementalOptions {
                dml: Some(DmlSelection::default()),
                partial_rows: PartialRows::Apply as i32,
                ..Default::default()
            }),
            ..Default::default()
        };
        assert_eq!(told(newest, spec).len(), 3);
    }

    fn table(name: &str, winner: ConflictWinner, column: &str, counters: &[&str]) -> TableConflictRule {
        TableConflictRule {
            table: name.into(),
            winner: winner as i32,
            column: column.into(),
            counters: counters.iter().map(|c| (*c).to_owned()).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn tables_are_decided_by_column_in_both_directions_unless_rows_are_named() {
        use ConflictGranularity as G;
        let own = |name, granularity: G, columns: &[&str]| TableConflictRule {
            granularity: granularity as i32,
            column_sets: Vec::from_iter((!columns.is_empty()).then(|| oms_proto::v1::ColumnSet {
                columns: columns.iter().map(|c| (*c).to_owned()).collect(),
            })),
            ..table(name, ConflictWinner::Unspecified, "", &["n"])
        };
        let with = |tables| ConflictOptions {
            winner: ConflictWinner::LastWriter as i32,
            tables,
            ..Default::default()
        };

        let options = with(vec![
            own("d.rows", G::Row, &[]),
            own("d.sets", G::Unspecified, &["a", "b"]),
        ]);
        assert!(told(options.clone(), ProjectSpec::default()).is_empty());
        for rules in [
            conflict_rules(&options),
            conflict_rules(&reversed_conflicts(&options, &[])),
        ] {
            let [rows, sets, other] =
                ["rows", "sets", "other"].map(|name| rules.of(&oms_core::TableName::new("d", name)));
            assert!(!rows.is_by_column && sets.is_by_column && other.is_by_column);
            assert_eq!(sets.column_sets, [["a", "b"]]);
        }

        let by_row = conflict_rules(&ConflictOptions {
            granularity: G::Row as i32,
            ..with(vec![own("d.t", G::Unspecified, &[])])
        });
        for name in ["t", "other"] {
            assert!(!by_row.of(&oms_core::TableName::new("d", name)).is_by_column);
        }

        for wrong in [
            own("d.t", G::Row, &["a", "b"]),
            own("d.t", G::Column, &["a"]),
            own("d.t", G::Column, &["a", "N"]),
        ] {
            assert_eq!(told(with(vec![wrong]), ProjectSpec::default()).len(), 1);
        }
    }

    #[test]
    fn tables_have_their_own_rules_in_both_directions() {
        use ConflictWinner as W;
        let with = |tables| ConflictOptions {
            winner: W::Priority as i32,
            tables,
            ..Default::default()
        };
        let options = with(vec![
            table("shop.Stock", W::Unspecified, "", &["sold"]),
            table("shop.notes", W::Newest, "at", &[]),
            table("shop.carts", W::LastWriter, "", &[]),
        ]);
        assert!(told(options.clone(), ProjectSpec::default()).is_empty());
        assert_eq!(
            table_conflict_rule(&options, "shop", "stock").winner(),
            W::Priority
        );
        let name = |database: &str| QualifiedName {
            database: database.into(),
            table: "stock".into(),
        };
        let selection = [SelectedObject {
            source: Some(name("shop")),
            destination: Some(name("west")),
            ..Default::default()
        }];
        let forward = conflict_rules(&options);
        let back = conflict_rules(&reversed_conflicts(&options, &selection));
        let of = |rules: &ConflictRules, database: &str, table: &str| {
            rules.of(&oms_core::TableName::new(database, table)).clone()
        };
        let newest = |source_wins_ties| ConflictRule::Newest {
            column: "at".into(),
            source_wins_ties,
        };
        assert_eq!(of(&forward, "shop", "stock").rule, ConflictRule::Source);
        assert_eq!(of(&back, "west", "stock").rule, ConflictRule::Destination);
        assert_eq!(of(&back, "west", "stock").counters, ["sold"]);
        assert_eq!(of(&forward, "shop", "notes").rule, newest(true));
        assert_eq!(of(&back, "shop", "notes").rule, newest(false));
        assert_eq!(of(&forward, "shop", "carts").rule, ConflictRule::LastWriter);
        assert_eq!(of(&back, "shop", "carts").rule, ConflictRule::LastWriter);

        let spec = ProjectSpec {
            conflicts: Some(options),
            ..Default::default()
        };
        let unknown = check_rule_tables(&spec, &selection).unwrap_err();
        assert!(
            unknown.detail().ends_with(": shop.notes, shop.carts"),
            "{unknown}"
        );
        for wrong in [
            vec![table("stock", W::Stop, "", &[])],
            vec![table("a.b", W::Stop, "", &[]), table("a.B", W::Stop, "", &[])],
            vec![table("a.b", W::Newest, "", &[])],
            vec![table("a.b", W::Destination, "", &[])],
            vec![table("a.b", W::Unspecified, "at", &[])],
            vec![table("a.b", W::Newest, "at", &["AT"])],
            vec![table("a.b", W::Stop, "", &["n", "n"])],
        ] {
            let problems = told(with(wrong), ProjectSpec::default());
            assert_eq!(problems.len(), 1, "{problems:?}");
        }
    }
}
