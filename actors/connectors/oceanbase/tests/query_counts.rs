//! Tests by counts that no ordinary transaction costs the source a scan, or a query for each row.

use std::{collections::BTreeMap, time::Instant};

use oms_core::Source as _;
use oms_plan::RowNeeds;
use oms_proto::{
    meta::ProjectRecord,
    v1::{KafkaOptions, ProjectSpec, TopicRule},
};
use oms_testbed::{Corpus, ServerKind};

use crate::transactions::{Commit, Stream};

const COLUMNS: &str = "id INT NOT NULL, place INT NOT NULL, n INT, twice INT AS (2 * n) VIRTUAL, body LONGTEXT, \
     parity ENUM('even', 'odd') AS (IF(n % 2 = 0, 'even', 'odd')) VIRTUAL";
/// Each form's name, keys and options.
const FORMS: [(&str, &str, &str); 10] = [
    ("plain", ", PRIMARY KEY (place)", ""),
    ("second_key", ", PRIMARY KEY (id), UNIQUE KEY (place)", ""),
    ("heap", ", PRIMARY KEY (place)", "ORGANIZATION HEAP"),
    ("unique_only", ", UNIQUE KEY (place)", ""),
    (
        "unique_parted",
        ", UNIQUE KEY (place)",
        "PARTITION BY KEY (place) PARTITIONS 3",
    ),
    (
        "parted",
        ", PRIMARY KEY (place)",
        "PARTITION BY HASH (place) PARTITIONS 3",
    ),
    ("prefix_key", ", PRIMARY KEY (place), UNIQUE KEY (body(9))", ""),
    (
        "expression_key",
        ", PRIMARY KEY (place), UNIQUE KEY ((id + 1))",
        "",
    ),
    ("keyless", "", ""),
    ("keyless_parted", "", "PARTITION BY KEY (place) PARTITIONS 3"),
];
const ROWS: usize = 60;
/// The queries for a few batches of transactions, and for the first values of a table.
const BATCH_QUERIES: usize = 15;

/// The commits of some statements, and what their capture has cost.
struct Measured {
    commits: Vec<Commit>,
    /// The queries for values, beyond one sample for each second.
    queries: usize,
}

/// Captures the statements as a backlog, so that the counts do not depend on their timing. Fails if a table is scanned.
async fn measure(stream: &mut Stream, statements: &[String]) -> Measured {
    let from = stream.source.current_position().await.unwrap();
    stream.client.run_all(statements).await.unwrap();
    let end = stream.source.current_position().await.unwrap();

    stream.capture = stream.source.open_capture(&from).await.unwrap();
    stream.requests.take_text();
    let start = Instant::now();
    let commits = stream.commits_until(end).await;

    let sent = stream.requests.take_text();
    assert_eq!(stream.capture.net_change_interval(), None);
    assert!(commits.iter().all(|commit| commit.id.is_some()));
    assert!(!sent.contains("n.ora_rowscn"), "a table was scanned");

    let marks = ["` AS OF SNAPSHOT", ") AS OF SNAPSHOT", "SELECT `oms_row`"];
    let queries: usize = marks.iter().map(|mark| sent.matches(mark).count()).sum();
    let samples = start.elapsed().as_secs() as usize + 1;
    Measured {
        commits,
        queries: queries.saturating_sub(samples),
    }
}

/// Statements that change many rows, change them twice, shift and swap their keys, and change single ones. They leave no row.
fn workload(table: &str) -> Vec<String> {
    let row = |id: usize| format!("({id}, {id}, 0, RPAD('{id}', 10000, 'x'))");
    let insert = |values: String| format!("INSERT INTO {table} (id, place, n, body) VALUES {values}");
    let count = format!("UPDATE {table} SET n = n + 1");

    let mut statements = vec![
        insert((1..=ROWS).map(row).collect::<Vec<_>>().join(", ")),
        "BEGIN".to_owned(),
        count.clone(),
        count.clone(),
        insert(row(99)),
        format!("{count} WHERE id = 99"),
        format!("DELETE FROM {table} WHERE id = 99"),
        "COMMIT".to_owned(),
        format!("UPDATE {table} SET place = place + 1"),
        format!("UPDATE {table} SET place = {} - place", ROWS + 3),
    ];
    statements.extend((1..=ROWS).map(|id| format!("{count} WHERE id = {id}")));
    statements.push(format!("DELETE FROM {table}"));
    statements
}

/// Applies the changes row by row, as a destination with the key `place` does. Returns the versions of the counter, by id.
fn replay(table: &str, commits: &[Commit], has_whole_rows: bool) -> BTreeMap<usize, Vec<usize>> {
    let parse = |image: &str| {
        let values: Vec<&str> = image.split(',').collect();
        let numbers = [0, 1, 2].map(|column| values[column].parse::<usize>().unwrap());
        if has_whole_rows {
            let expected = [
                (2 * numbers[2]).to_string(),
                "10000 bytes".to_owned(),
                format!("Enum({})", 1 + numbers[2] % 2),
            ];
            assert_eq!(values[3..], expected, "{table}: {image}");
        }
        numbers
    };

    let mut rows: Vec<[usize; 3]> = Vec::new();
    let mut versions: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for change in commits.iter().flat_map(|commit| &commit.changes) {
        let images = change.strip_prefix(table).unwrap().trim_start();
        let (before, after) = images.split_once('>').unwrap();

        if !before.is_empty() {
            let old = parse(before);
            let found = rows.iter().position(|row| *row == old);
            rows.swap_remove(found.unwrap_or_else(|| panic!("no such row: {change}")));
        }
        if !after.is_empty() {
            let new @ [id, place, counter] = parse(after);
            let is_free = table.starts_with("keyless") || rows.iter().all(|row| row[1] != place);
            assert!(is_free, "the place is taken: {change}");
            rows.push(new);
            versions.entry(id).or_default().push(counter);
        }
    }

    assert!(rows.is_empty(), "{table} keeps {rows:?}");
    versions.values_mut().for_each(Vec::dedup);
    versions
}

async fn every_form_is_captured(stream: &mut Stream, has_whole_rows: bool) {
    let mut expected: BTreeMap<usize, Vec<usize>> = (1..=ROWS).map(|id| (id, vec![0, 1, 2, 3])).collect();
    expected.insert(99, vec![0, 1]);

    for (table, ..) in FORMS {
        let Measured { commits, queries } = measure(stream, &workload(table)).await;
        assert_eq!(replay(table, &commits, has_whole_rows), expected, "{table}");
        assert!(queries <= BATCH_QUERIES, "{table}: {queries} queries");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_form_of_table_costs_a_scan_or_a_query_for_each_row() {
    let definitions = FORMS.map(|(_, keys, options)| format!("({COLUMNS}{keys}) {options}"));
    let names = FORMS.iter().map(|(name, ..)| *name);
    let tables: Vec<(&str, &str)> = names.zip(definitions.iter().map(String::as_str)).collect();
    let mut stream = Stream::start(ServerKind::SeekDb, true, &tables).await;

    let rule = TopicRule {
        tables: "d.*".to_owned(),
        key_columns: vec!["place".to_owned()],
        ..TopicRule::default()
    };
    let spec = ProjectSpec {
        kafka: Some(KafkaOptions {
            topics: vec![rule],
            ..KafkaOptions::default()
        }),
        ..ProjectSpec::default()
    };
    let needs = RowNeeds::new(&spec, &ProjectRecord::default());
    stream.source = stream.source.clone().with_row_needs(needs);
    every_form_is_captured(&mut stream, true).await;

    let mut needs = RowNeeds::default();
    needs.allows_omissions = true;
    stream.source = stream.source.clone().for_messages(false).with_row_needs(needs);
    every_form_is_captured(&mut stream, false).await;

    // Such a database gets no value that the log lacks. The capture only probes for delta scans, and compares the first values.
    stream.client.query_drop(&workload("plain")[0]).await.unwrap();
    let Measured { commits, queries } = measure(&mut stream, &["UPDATE plain SET n = 1".to_owned()]).await;
    let first = "plain 1,1,0,Absent,Absent,Absent>1,1,1,Absent,Absent,Absent".to_owned();
    assert!(commits[0].changes.contains(&first), "{commits:?}");
    assert!(queries <= 2, "{queries} queries");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_value_of_the_corpus_costs_a_scan_or_a_query_for_each_row_long() {
    let corpus = Corpus::new(ServerKind::SeekDb, "d");
    let mut setup = corpus.create;
    setup.retain(|statement| !statement.starts_with("CREATE DATABASE"));
    let mut stream = Stream::start_with(ServerKind::SeekDb, true, &setup, &corpus.tables).await;

    let Measured { commits, queries } = measure(&mut stream, &[corpus.seed, corpus.mutate].concat()).await;

    // The first values of each table are compared with a snapshot.
    let allowed = 2 * corpus.tables.len() + BATCH_QUERIES;
    assert!(commits.len() > 4 * allowed, "{} commits", commits.len());
    assert!(queries <= allowed, "{queries} queries, and {allowed} are allowed");
}
