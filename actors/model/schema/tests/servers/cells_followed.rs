//! Runs every case of the DDL support matrix at a real source, replicates it, and compares the destination's schema and
//! rows.
//!
//! The list is that from which the page of what converts how is made.
#![allow(clippy::print_stdout, reason = "tests")]

use crate::cells;

use cells::Cell;
use oms_proto::v1::{
    DdlDecision, DdlState, DdlStatement, DdlSynchronization, DecideDdlRequest, IncrementalOptions,
    ListDdlRequest, ProjectState, RebuildPolicy, StepKind, StepState, Steps,
};
use oms_schema::{DdlOutcome, Flavor};
use oms_testbed::{Client, Scenario, ServerKind, columns, identifier};

/// The section with row filters and projections, which `ddl_objects` tests.
const FILTERED_SECTION: &str = "rows and columns are chosen";

/// The minimum number of cases that remain after those that a server does not accept are left out.
const MIN_CASES: usize = 60;

/// The number of cells per project. After each statement it inspects all of its tables.
const CELLS_PER_PROJECT: usize = 20;

/// These are refused as statements. The log has the rows instead, and the table.
const LOGGED_AS_ROWS: &[&str] = &["CREATE TABLE n AS SELECT 1 AS a", "UPDATE t SET a = 1"];

/// MariaDB does not look whether the rows that are there pass such a check; the destination does.
const UNCHECKED: &str = "ALTER TABLE t MODIFY a int CHECK (a < c)";

/// This statement is converted, and stops because of the table's rows: without a key their order is not known.
const UNORDERED: &str = "ALTER TABLE k ADD n int AUTO_INCREMENT PRIMARY KEY";

/// A cell with databases of its own.
struct Case {
    cell: Cell,
    /// Selected. In the lists it is `d`.
    own: String,
    /// Not selected. In the lists it is `outside`.
    other: String,
    /// The statements that create and fill tables before the project starts.
    first: Vec<String>,
    /// The statements that run during replication.
    then: Vec<String>,
}

impl Case {
    fn new(number: usize, cell: Cell) -> Self {
        let (own, other) = (format!("c{number}"), format!("x{number}"));
        let renamed = |sql: &&str| {
            sql.replace("outside", &other)
                .replace("DATABASE d", &format!("DATABASE {own}"))
        };
        let text = cell.statements.join(" ");
        let is_named = |table: &&&str| {
            let name = table.split_whitespace().nth(2).unwrap_or_default();
            let name = name.trim_start_matches("outside.").trim_matches('`');
            text.split(|c: char| !c.is_alphanumeric() && !"_.".contains(c))
                .any(|word| word.trim_start_matches("outside.") == name)
                || name.contains('.') && text.contains(name)
                || name == "p" && text.contains("child")
                || name == "t" && text == "DROP DATABASE d"
                || name == "q" && text.contains("q (")
        };
        let mut first: Vec<String> = cells::TABLES.iter().filter(is_named).map(renamed).collect();
        let mut then: Vec<String> = cell.statements.iter().map(renamed).collect();
        // What tools and sessions do before is part of the log; tables are not.
        if cell.section != "online change" && !text.contains("_gho") {
            first.extend(then.drain(..cell.statements.len() - 1));
        }
        Self {
            cell,
            own,
            other,
            first,
            then,
        }
    }

    fn label(&self) -> String {
        format!(
            "{} ({}): {}",
            self.cell.section,
            self.own,
            self.cell.statements.join("; ")
        )
    }

    /// Whether the conversion for OceanBase refuses it, or the order of the table's rows is not known.
    fn is_refused(&self) -> bool {
        let last = self.cell.statements.last();
        if matches!(last, Some(sql) if LOGGED_AS_ROWS.contains(sql)) {
            return false;
        }
        if last == Some(&UNORDERED) {
            return true;
        }
        let (converted, ..) = cells::convert_cell(&self.cell, &cells::destination(Flavor::OceanBase));
        matches!(converted.outcome, DdlOutcome::Unsupported(_))
    }
}

/// A value of a type, another one for each row.
fn literal(column: &[String], row: u64) -> String {
    let [_, data_type, column_type, ..] = column else {
        unreachable!("three fields")
    };
    match data_type.as_str() {
        "decimal" => format!("{row}.005"),
        "float" | "double" => format!("{row}.1"),
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => match row {
            1 => "'1'".into(),
            2 => "'名 '".into(),
            _ => format!("'É{row}'"),
        },
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => format!("x'6{row}00'"),
        "date" => format!("'20{row}4-02-29'"),
        "datetime" | "timestamp" => format!("'2024-02-2{row} 12:34:56.789612'"),
        "time" => format!("'-1{row}:34:56.789612'"),
        "year" => format!("200{row}"),
        "enum" | "set" => (1 + (row - 1) % (1 + column_type.matches("','").count() as u64)).to_string(),
        "json" => format!(r#"'{{"b": {row}.50, "a": [1, "名"]}}'"#),
        "geometry" | "point" => format!("ST_GeomFromText('POINT({row} 2)')"),
        "linestring" => format!("ST_GeomFromText('LINESTRING({row} 2, 3 4)')"),
        "polygon" => format!("ST_GeomFromText('POLYGON((0 0, {row} 0, 1 1, 0 0))')"),
        "multipoint" => format!("ST_GeomFromText('MULTIPOINT(0 0, {row} 1)')"),
        "multilinestring" => format!("ST_GeomFromText('MULTILINESTRING((0 0, {row} 1))')"),
        "multipolygon" => format!("ST_GeomFromText('MULTIPOLYGON(((0 0, {row} 0, 1 1, 0 0)))')"),
        "geometrycollection" | "geomcollection" => {
            format!("ST_GeomFromText('GEOMETRYCOLLECTION(POINT({row} 1))')")
        }
        "uuid" => format!("'123e4567-e89b-12d3-a456-42661417400{row}'"),
        "inet4" => format!("'10.0.0.{row}'"),
        "inet6" => format!("'::{row}'"),
        _ => row.to_string(),
    }
}

/// Names of tables that hold rows.
async fn tables(client: &mut Client, database: &str) -> Vec<String> {
    let sql = format!(
        "SELECT table_name FROM information_schema.tables WHERE table_schema = '{database}' AND table_type = 'BASE TABLE' \
         ORDER BY 1"
    );
    client
        .query_strings(&sql)
        .await
        .unwrap()
        .into_iter()
        .flatten()
        .collect()
}

/// Puts rows into all tables of a database, where they take them.
async fn fill(client: &mut Client, database: &str, rows: &[u64]) {
    let mut names = tables(client, database).await;
    // Fill the parent table `p` first.
    names.sort_by_key(|name| name != "p");
    for table in names {
        let columns = client
            .query_strings(&format!(
                "SELECT column_name, LOWER(data_type), LOWER(column_type) FROM information_schema.columns WHERE \
                 table_schema = '{database}' AND table_name = '{table}' AND COALESCE(generation_expression, '') = '' \
                 ORDER BY ordinal_position"
            ))
            .await
            .unwrap();
        let names: Vec<String> = columns.iter().map(|c| identifier(&c[0])).collect();
        for row in rows {
            let values: Vec<String> = columns.iter().map(|c| literal(c, *row)).collect();
            let sql = format!(
                "INSERT IGNORE INTO {}.{} ({}) VALUES ({})",
                identifier(database),
                identifier(&table),
                names.join(", "),
                values.join(", ")
            );
            if let Err(error) = client.query_drop(&sql).await {
                println!("{sql}: {error}");
            }
        }
    }
}

/// Waits until replication has caught up, or returns the statement at which the project stopped. Fails if it stopped
/// for another reason.
async fn wait_for_replication(scenario: &Scenario) -> Result<Option<DdlStatement>, String> {
    let (project, node) = (&scenario.project, &scenario.node);
    let failed = project.wait(node, "the end", |p| p.state() == ProjectState::Failed);
    let error = tokio::select! {
        Ok(()) = project.wait_caught_up(node) => return Ok(None),
        failed = failed => failed.unwrap().error.unwrap(),
    };
    let request = ListDdlRequest {
        project: project.name.clone(),
        limit: 10_000,
        ..Default::default()
    };
    let list = node.projects().await.unwrap().list_ddl(request).await.unwrap();
    let last = list.into_inner().statements.pop().unwrap();
    if last.state() == DdlState::Waiting {
        return Ok(Some(last));
    }
    Err(format!(
        "{} {} behind {}",
        error.code, error.message, last.statement
    ))
}

async fn skip(scenario: &Scenario, number: u64) {
    let request = DecideDdlRequest {
        project: scenario.project.name.clone(),
        number,
        decision: DdlDecision::Skip as i32,
        statements: Vec::new(),
    };
    scenario
        .node
        .projects()
        .await
        .unwrap()
        .decide_ddl(request)
        .await
        .unwrap();
    scenario.project.resume(&scenario.node).await.unwrap().unwrap();
    let follows = [StepState::Monitoring];
    let (project, step) = (&scenario.project, StepKind::IncrTransfer);
    project.wait_step(&scenario.node, step, &follows).await.unwrap();
}

/// Copies rows as a tool does before it swaps two tables in `RENAME TABLE t TO _t_old, _t_new TO t`.
async fn copy_rows(client: &mut Client, swap: &str) {
    let names: Vec<&str> = swap.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    let [_, _, table, _, _, copy, ..] = names[..] else {
        panic!("{swap}")
    };
    let sql = format!(
        "SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND \
         COALESCE(generation_expression, '') = '' AND table_name IN ('{table}', '{copy}') GROUP BY column_name \
         HAVING COUNT(*) = 2"
    );
    let shared = client.query_strings(&sql).await.unwrap();
    let shared: Vec<String> = shared.iter().map(|c| identifier(&c[0])).collect();
    let columns = shared.join(", ");
    let sql = format!("INSERT INTO {copy} ({columns}) SELECT {columns} FROM {table}");
    client.query_drop(&sql).await.unwrap();
}

/// Runs what the case is about; false: this server does not know it.
async fn run(client: &mut Client, case: &Case) -> bool {
    client.query_drop(&format!("USE {}", case.own)).await.unwrap();
    for sql in &case.then {
        if sql.starts_with("RENAME TABLE") && sql.contains("_old, _") || sql.contains("_del, _") {
            copy_rows(client, sql).await;
        }
        if client.query_drop(sql).await.is_ok() {
            continue;
        }
        // A row may be in the way.
        for table in tables(client, &case.own).await {
            let sql = format!("DELETE FROM {} ORDER BY 1 DESC LIMIT 4", identifier(&table));
            let _ = client.query_drop(&sql).await;
        }
        if let Err(error) = client.query_drop(sql).await {
            println!("not at this source: {}: {error}", case.label());
            return false;
        }
    }
    true
}

/// Returns the differences between both sides.
async fn differences(scenario: &Scenario, case: &Case, from: &mut Client, to: &mut Client) -> Vec<String> {
    let mut found = Vec::new();
    // Tables of tools are not carried over.
    let mut there = tables(from, &case.own).await;
    there.retain(|name| !name.starts_with('_'));
    let mut arrived = tables(to, &case.own).await;
    arrived.retain(|name| !name.starts_with('_'));
    if there != arrived {
        return vec![format!("tables {there:?} and {arrived:?}")];
    }
    for table in there {
        let order = format!(
            "SELECT column_name, is_nullable FROM information_schema.columns WHERE table_schema = '{}' AND table_name = \
             '{table}' ORDER BY ordinal_position",
            case.own
        );
        let (left, right) = (
            from.query_strings(&order).await.unwrap(),
            to.query_strings(&order).await.unwrap(),
        );
        if left != right {
            found.push(format!("{table}: {left:?} and {right:?}"));
        }
        if columns(from, &case.own, &table).await.is_ok()
            && let Err(error) = scenario.assert_equal(&case.own, &[&table]).await
        {
            found.push(error.to_string());
        }
    }
    found
}

/// The findings of all cases.
#[derive(Default)]
struct CaseFindings {
    carried: usize,
    refused: usize,
    wrong: Vec<String>,
}

/// Moves the databases of some cases and follows what happens to them.
async fn group(scenario: &Scenario, cases: Vec<Case>, seen: &mut CaseFindings) {
    let mut from = scenario.source.client().await.unwrap();
    let mut to = scenario.destination.client().await.unwrap();
    let mut there = Vec::new();
    'cases: for case in cases {
        for name in [&case.own, &case.other] {
            let sql = format!("CREATE DATABASE {name} CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci");
            from.query_drop(&sql).await.unwrap();
        }
        from.query_drop(&format!("USE {}", case.own)).await.unwrap();
        for sql in &case.first {
            if let Err(error) = from.query_drop(sql).await {
                println!("not at this source: {}: {error}", case.label());
                continue 'cases;
            }
        }
        fill(&mut from, &case.own, &[1, 2, 3]).await;
        there.push(case);
    }
    // Databases alone, without any table, are no project.
    let always = format!("{}_always", scenario.project.name);
    for sql in [
        format!("CREATE DATABASE {always}"),
        format!("CREATE TABLE {always}.t (id INT PRIMARY KEY)"),
    ] {
        from.query_drop(&sql).await.unwrap();
    }
    let mut names: Vec<&str> = there.iter().map(|case| case.own.as_str()).collect();
    names.push(&always);
    let mut spec = scenario.spec(&names);
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        // A rebuild would hide a statement that is converted wrongly or not at all.
        rebuild: RebuildPolicy::Ask as i32,
        ..Default::default()
    });
    // A verification would find tables that change; both sides are compared below.
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: true,
        verification: false,
    });
    scenario.launch(spec).await.unwrap();
    let follows = [StepState::Monitoring];
    let (project, node, step) = (&scenario.project, &scenario.node, StepKind::IncrTransfer);
    project.wait_step(node, step, &follows).await.unwrap();

    let (refused, carried): (Vec<_>, Vec<_>) = there.into_iter().partition(Case::is_refused);
    let mut known = Vec::new();
    for case in carried {
        // What becomes a TIMESTAMP in another zone stops: `values.rs` has those.
        let becomes_instant = case.then.iter().any(|sql| sql.contains("MODIFY a timestamp"));
        let zone = if becomes_instant { "+00:00" } else { "+08:00" };
        let sql = format!("SET time_zone = '{zone}'");
        from.query_drop(&sql).await.unwrap();
        if run(&mut from, &case).await {
            fill(&mut from, &case.own, &[4, 5]).await;
            known.push(case);
        }
    }
    loop {
        let stopped = match wait_for_replication(scenario).await {
            Ok(Some(stopped)) => stopped,
            Ok(None) => break,
            Err(error) => {
                seen.wrong.push(error);
                return;
            }
        };
        let at = known.iter().position(|case| case.own == stopped.database);
        let label = at.map_or_else(|| stopped.statement.clone(), |at| known.remove(at).label());
        seen.wrong.push(format!("{label}\nstopped: {}", stopped.outcome));
        skip(scenario, stopped.number).await;
    }
    for case in &known {
        let list = differences(scenario, case, &mut from, &mut to).await;
        if !list.is_empty() {
            seen.wrong.push(format!("{}\n{}", case.label(), list.join("\n")));
        }
    }
    seen.carried += known.len();
    for case in refused {
        if !run(&mut from, &case).await {
            continue;
        }
        match wait_for_replication(scenario).await {
            Err(error) => {
                seen.wrong.push(error);
                return;
            }
            Ok(Some(stopped)) => {
                seen.refused += 1;
                skip(scenario, stopped.number).await;
            }
            Ok(None) => {
                let (converted, ..) = cells::convert_cell(&case.cell, &cells::destination(Flavor::OceanBase));
                let message = format!("{}\nis promised to stop: {:?}", case.label(), converted.outcome);
                seen.wrong.push(message);
            }
        }
    }
    project.pause(node).await.unwrap().unwrap();
    project.release(node).await.unwrap().unwrap();
    project.wait_released(node).await.unwrap();
}

async fn run_all_cases(source: ServerKind, flavor: Flavor) {
    let mut scenario = Scenario::start(source, ServerKind::SeekDb).await.unwrap();
    let all = cells::tables_of(flavor).into_iter().chain(cells::statements());
    let cases = all
        // The log has it so, and sessions cannot continue after it: `ddl` creates tables from queries.
        .filter(|cell| {
            cell.section != FILTERED_SECTION && !cell.statements.join(" ").ends_with("START TRANSACTION")
        })
        .filter(|cell| flavor != Flavor::MariaDb || cell.statements.last() != Some(&UNCHECKED))
        .enumerate()
        .map(|(number, cell)| {
            Case::new(
                number,
                Cell {
                    source: flavor,
                    ..cell
                },
            )
        });
    let mut cases: Vec<Case> = cases.collect();
    let mut seen = CaseFindings::default();
    while !cases.is_empty() {
        let rest = cases.split_off(cases.len().min(CELLS_PER_PROJECT));
        scenario.project.name = format!("before_{}", rest.len());
        group(&scenario, cases, &mut seen).await;
        cases = rest;
    }
    println!("{} carried over, {} refused", seen.carried, seen.refused);
    assert!(
        seen.wrong.is_empty(),
        "{}:\n{}",
        seen.wrong.len(),
        seen.wrong.join("\n\n")
    );
    assert!(
        seen.carried >= MIN_CASES && seen.refused > 5,
        "{} and {}",
        seen.carried,
        seen.refused
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_from_mysql_long() {
    run_all_cases(ServerKind::Mysql97, Flavor::MySql).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_from_mariadb_long() {
    run_all_cases(ServerKind::MariaDb, Flavor::MariaDb).await;
}
