//! Tests of the statements that join a table to a list of rows, in the MySQL family.

use oms_core::{CivilDate, Row, RowBuilder, Value};
use oms_testbed::ServerKind;

use super::{
    MysqlSinkFixture,
    batches::{self, CountedSink, change, name, with_value},
    values::{self, Sample, sample},
};

const ROWS: usize = 48;

pub(crate) async fn all(bed: &MysqlSinkFixture, samples: &[Sample]) {
    let counted = bed.counted().await;
    Box::pin(batches::all(bed, &counted)).await;
    Box::pin(values_are_assigned_and_kept(bed, &counted, samples)).await;
    Box::pin(rows_are_found_by_any_type(bed, &counted, samples)).await;
    Box::pin(an_update_has_no_other_effect(bed, &counted)).await;
    Box::pin(large_and_short_lived_rows_share_statements(bed, &counted)).await;
}

/// A table for [`CountedSink::shuffle_values`], whose columns repeat their samples.
async fn fill(bed: &MysqlSinkFixture, samples: &[Sample], key: &str) {
    let columns = Vec::from_iter(
        [sample("BIGINT", [Value::Int(0)])]
            .into_iter()
            .chain(samples.iter().cloned()),
    );
    let rows = Vec::from_iter(
        (0..ROWS).map(|n| values::row(n as i64, columns.iter().map(|s| s.values[n % s.values.len()]))),
    );

    let (name, pair) = values::table(bed, "joined", &columns, key).await;
    values::import(&*values::claim(bed, pair).await, &name, &rows)
        .await
        .unwrap();
}

fn with_nulls(samples: &[Sample]) -> Vec<Sample> {
    samples
        .iter()
        .map(|s| sample(s.ty, [&s.values[..], &[Value::Null]].concat()))
        .collect()
}

async fn values_are_assigned_and_kept(bed: &MysqlSinkFixture, counted: &CountedSink, samples: &[Sample]) {
    let mut samples = with_nulls(samples);
    // Some servers would parse this double inexactly.
    for json in samples
        .iter_mut()
        .filter(|s| matches!(s.values[0], Value::Json(_)))
    {
        json.values.push(Value::Json("[0.12345678901234568]"));
    }
    fill(bed, &samples, ", PRIMARY KEY (id)").await;

    for (counts, sample) in counted.shuffle_values("joined").await.iter().zip(&samples) {
        // The empty ENUM value needs statements of its own, and so does that document at MySQL 5.7.
        let has_singles =
            sample.ty.starts_with("ENUM") || sample.ty == "JSON" && bed.server.kind() == ServerKind::Mysql57;
        let most = if has_singles { ROWS / 4 } else { 2 };
        assert!(
            counts.writes <= most && counts.rollbacks == 0,
            "{}: {counts:?}",
            sample.ty
        );
    }
}

async fn rows_are_found_by_any_type(bed: &MysqlSinkFixture, counted: &CountedSink, samples: &[Sample]) {
    let is_valid = |date: CivilDate| date.exists() || date == CivilDate::default();
    let mut samples = samples.to_vec();
    samples.retain(|s| s.ty != values::SET_OF_64);
    for sample in &mut samples {
        sample.values.retain(|value| match value {
            Value::Date(date) => is_valid(*date),
            Value::DateTime(time) => is_valid(time.date),
            value => !matches!(value, Value::Enum(0)),
        });
    }

    for part in samples.chunks(10) {
        let types = Vec::from_iter(part.iter().map(|s| s.ty));
        fill(bed, &with_nulls(part), "").await;
        for counts in counted.shuffle_values("joined").await {
            assert!(counts.writes <= 6, "without a key, {types:?}: {counts:?}");
        }

        let is_indexable = |ty: &str| {
            !["TEXT", "LONGBLOB", "JSON", "GEOMETRY"]
                .iter()
                .any(|lob| ty.starts_with(lob))
        };
        let key = part.iter().filter(|s| is_indexable(s.ty));
        let key = Vec::from_iter(key.map(|s| sample(s.ty.trim_end_matches(" NULL"), s.values.clone())));
        let names = String::from_iter((1..=key.len()).map(|n| format!("`c{n} ``x`` .`, ")));
        fill(bed, &key, &format!(", PRIMARY KEY ({names}id)")).await;

        let schema = counted.schema("joined").await;
        let rows = counted.rows(&schema).await;
        let updated = Vec::from_iter(rows.iter().map(|row| with_value(row, 1, row.get(0))));
        let ops = Vec::from_iter(
            rows.into_iter()
                .zip(&updated)
                .map(|(old, new)| change(Some(old), Some(new.clone()))),
        );
        let claim = counted.claim(std::slice::from_ref(&schema)).await;
        let counts = counted.apply(&*claim, &[&ops]).await.unwrap();
        // MySQL warns of deprecated character sets, and the statement is repeated to read the warning.
        assert!(counts.writes <= 2, "{types:?}: {counts:?}");
        assert!(counted.rows(&schema).await == updated, "{types:?}");
    }
}

/// No trigger but that of UPDATE fires, and columns that the change does not name stay, also where they differ from the source's.
async fn an_update_has_no_other_effect(bed: &MysqlSinkFixture, counted: &CountedSink) {
    let mut client = bed.server.client().await.unwrap();
    let rows =
        Vec::from_iter((0..40).map(|id| format!("({id}, {id}, 'drifted', '2001-02-03', 7)"))).join(",");

    for key in [", PRIMARY KEY (id), UNIQUE KEY (u)", ""] {
        let statements = [
            "USE sink_contract".to_owned(),
            "DROP TABLE IF EXISTS own, fired".to_owned(),
            "CREATE TABLE fired (kind CHAR(6))".to_owned(),
            format!(
                "CREATE TABLE own (id BIGINT, u INT, t VARCHAR(40), at DATETIME ON UPDATE CURRENT_TIMESTAMP, own INT NOT NULL{key}) CHARSET utf8mb4"
            ),
            format!("INSERT INTO own VALUES {rows}"),
        ];
        let triggers = ["INSERT", "UPDATE", "DELETE"]
            .map(|kind| format!("CREATE TRIGGER on_{kind} BEFORE {kind} ON own FOR EACH ROW INSERT INTO fired VALUES ('{kind}')"));
        client
            .run_all(&[&statements[..], &triggers].concat())
            .await
            .unwrap();

        let schema = counted.schema("own").await;
        let mut source = (*schema).clone();
        source.columns.pop();
        let update = |(n, row): (usize, &Row)| {
            let mut before = RowBuilder::build((0..4).map(|at| row.get(at))).unwrap();
            if !key.is_empty() {
                before = with_value(&before, 2, Value::Text(b"source"));
            }
            let after = match n % 2 {
                0 => with_value(&before, 1, Value::Int(100 + n as i64)),
                _ => with_value(&before, 2, Value::Text(b"changed")),
            };
            change(Some(before), Some(after))
        };
        let ops = Vec::from_iter(counted.rows(&schema).await.iter().enumerate().map(update));
        let counts = counted
            .apply(&*counted.claim(&[source.into()]).await, &[&ops])
            .await
            .unwrap();

        assert!(counts.writes <= 2, "{counts:?}");
        let sums = "SELECT SUM(u >= 100 AND t = 'drifted'), SUM(u = id AND t = 'changed'), SUM(at = '2001-02-03' AND own = 7) FROM own";
        assert_eq!(client.query_strings(sums).await.unwrap(), [["20", "20", "40"]]);
        let fired = client
            .query_strings("SELECT kind, COUNT(*) FROM fired GROUP BY 1")
            .await
            .unwrap();
        assert_eq!(fired, [["UPDATE", "40"]]);
    }
}

async fn large_and_short_lived_rows_share_statements(bed: &MysqlSinkFixture, counted: &CountedSink) {
    let table = name("texts");
    bed.execute(&format!(
        "CREATE TABLE {table} (k VARCHAR(40) PRIMARY KEY, body MEDIUMTEXT) COLLATE utf8mb4_general_ci"
    ))
    .await;
    let schema = counted.schema("texts").await;
    let claim = counted.claim(std::slice::from_ref(&schema)).await;
    let row = |key: String, length: usize| {
        Some(
            RowBuilder::build([Value::Text(key.as_bytes()), Value::Text(&b"x".repeat(length))].into_iter())
                .unwrap(),
        )
    };
    let inserts = Vec::from_iter((0..=100).map(|n| change(None, row(format!("k{n}"), 1))));
    counted.apply(&*claim, &[&inserts]).await.unwrap();

    // A key is vacant while its other spelling exists.
    let mut ops = Vec::from(
        [("k100", "K100"), ("K100", "k100")].map(|(old, new)| change(row(old.into(), 1), row(new.into(), 1))),
    );
    for n in 0..100 {
        let length = if n == 50 { 300_000 } else { 10_000 };
        ops.push(change(None, row(format!("new{n}"), 1)));
        ops.push(change(row(format!("k{n}"), 1), row(format!("k{n}"), length)));
        ops.push(change(row(format!("new{n}"), 1), None));
    }
    let counts = counted.apply(&*claim, &[&ops]).await.unwrap();

    assert!(counts.writes <= 6 && counts.rollbacks == 0, "{counts:?}");
    let mut client = bed.server.client().await.unwrap();
    let sums = client
        .query_strings(&format!("SELECT COUNT(*), SUM(LENGTH(body)) FROM {table}"))
        .await;
    assert_eq!(sums.unwrap(), [["101", "1290001"]]);
}
