//! Tests the compare-and-set writes by which anti-entropy corrects a site.

use std::sync::Arc;

use oms_core::{
    CONFLICTS, ClaimToken, ComponentId, ConflictCause, Epoch, PairedRow, ReplacementOutcome, Row, RowBuilder,
    RowConflict, RowReplacement, SinkOptions, TableName, TablePair, Value, codes,
    testing::sink::SinkFixture as _,
};
use oms_mysql::sink::MysqlSink;
use oms_testbed::ServerKind;

use super::{sink_bed::MysqlSinkFixture, values};

/// 2020-01-01T00:00:00Z, which ON UPDATE must not replace.
const STAMP: i64 = 1_577_836_800_000_000;

fn row(id: &str, login: &str, hits: i64, parent: Option<i64>) -> Row {
    let values = [
        Value::Text(id.as_bytes()),
        Value::Text(login.as_bytes()),
        Value::Int(hits),
        parent.map_or(Value::Null, Value::Int),
        Value::Timestamp(STAMP),
        Value::Int(2 * hits),
    ];
    RowBuilder::build(values.into_iter()).unwrap()
}

fn replacement(expected: Option<&Row>, new: Option<&Row>) -> RowReplacement {
    let paired = |row: &Row| PairedRow {
        table: 0,
        row: row.clone(),
    };
    RowReplacement {
        expected: expected.map(paired),
        new: new.map(paired),
        cause: Some(ConflictCause::Row),
    }
}

/// The replacement that was refused, and the key of the row in its way.
fn blocked(outcome: ReplacementOutcome) -> (usize, String) {
    let ReplacementOutcome::Blocked { replacement, by } = outcome else {
        panic!("{outcome:?}");
    };
    let Value::Text(id) = by.get(0) else {
        panic!("{by:?}");
    };
    (replacement, String::from_utf8(id.to_vec()).unwrap())
}

async fn assert_rows(bed: &MysqlSinkFixture, name: &TableName, expected: &[&Row]) {
    let found = bed.rows(name).await;
    assert_eq!(found.len(), expected.len());
    for (number, row) in expected.iter().enumerate() {
        assert!(found.contains(*row), "row {number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb() {
    let bed =
        MysqlSinkFixture::start(ServerKind::MariaDb, |endpoint| Arc::new(MysqlSink::new(endpoint))).await;
    let [name, notes] = ["accounts", "notes"].map(|table| TableName::new("sink_contract", table));
    let text = "VARCHAR(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci NOT NULL";
    for statement in [
        "CREATE TABLE sink_contract.parents (id INT PRIMARY KEY)".to_owned(),
        format!(
            "CREATE TABLE {name} (id {text} PRIMARY KEY, login {text}, hits INT NOT NULL, parent INT, \
             at TIMESTAMP NOT NULL DEFAULT '2020-01-01 00:00:00' ON UPDATE CURRENT_TIMESTAMP, \
             twice INT AS (2 * hits) STORED, UNIQUE (login(3)), \
             FOREIGN KEY (parent) REFERENCES sink_contract.parents (id) ON DELETE SET NULL)"
        ),
        format!(
            "CREATE TABLE {notes} (id INT PRIMARY KEY, account {text}, other INT, \
             CONSTRAINT a FOREIGN KEY (account) REFERENCES {name} (id) ON DELETE CASCADE, \
             CONSTRAINT b FOREIGN KEY (other) REFERENCES sink_contract.parents (id))"
        ),
        format!(
            "INSERT INTO {name} (id, login, hits, parent) VALUES ('a','ann',1,NULL), ('b','bob',2,NULL), ('c','cy',3,9)"
        ),
        format!("INSERT INTO {notes} VALUES (1, 'a', NULL)"),
    ] {
        bed.execute(&statement).await;
    }
    let mut loaded = [Arc::unwrap_or_clone(values::load(&bed, &notes).await)];
    bed.sink.load_foreign_keys(&mut loaded).await.unwrap();
    assert!(
        loaded[0]
            .cascades
            .iter()
            .map(|key| key.on_delete.is_some())
            .eq([true, false])
    );

    // The second pair is that of a site whose columns are in the reverse order.
    let own = values::load(&bed, &name).await;
    let mut reversed = Arc::unwrap_or_clone(own.clone());
    reversed.columns.reverse();
    reversed.keys.truncate(1);
    reversed.keys[0].parts[0].column = Some(5);
    let pairs = [own.clone(), Arc::new(reversed)].map(|from| TablePair::by_name(from, own.clone()).unwrap());
    let options = SinkOptions {
        tables: Arc::new(pairs.to_vec()),
        lanes: 1,
        conflicts: None,
    };
    let component: ComponentId = "p_corrections.incr-sync".parse().unwrap();
    let token = |epoch| ClaimToken {
        component: component.clone(),
        epoch: Epoch(epoch),
    };
    let claim = bed.sink.claim(token(1), options.clone()).await.unwrap();
    let mut corrector = claim.corrector().unwrap();
    let (a, b, c) = (
        row("a", "ann", 1, None),
        row("b", "bob", 2, None),
        row("c", "cy", 3, Some(9)),
    );

    // One that is as expected, one that differs in case only, one that is gone, and one that has come.
    let stale = [
        replacement(Some(&c), None),
        replacement(Some(&row("a", "Ann", 1, None)), None),
        replacement(Some(&row("z", "zoe", 1, None)), None),
        replacement(None, Some(&b)),
    ];
    assert_eq!(
        corrector.replace(&stale).await.unwrap(),
        ReplacementOutcome::Changed(vec![1, 2, 3])
    );

    // By the prefix of an old row, by a row of the same call, and by a key that is equal under the collation.
    let taken = [replacement(Some(&b), Some(&row("b", "ANNA", 2, None)))];
    assert_eq!(
        blocked(corrector.replace(&taken).await.unwrap()),
        (0, "a".to_owned())
    );
    let twins = ["d", "e"].map(|id| replacement(None, Some(&row(id, "dan", 0, None))));
    assert_eq!(
        blocked(corrector.replace(&twins).await.unwrap()),
        (1, "d".to_owned())
    );
    let respelled = [replacement(None, Some(&row("B", "bea", 0, None)))];
    assert_eq!(
        blocked(corrector.replace(&respelled).await.unwrap()),
        (0, "b".to_owned())
    );
    assert_rows(&bed, &name, &[&a, &b, &c]).await;

    // Two rows exchange their logins, and an orphan loses its reference.
    let (new_a, new_b, new_c) = (
        row("a", "bob", 1, None),
        row("b", "ann", 2, None),
        row("c", "cy", 3, None),
    );
    let exchange = [
        replacement(Some(&a), Some(&new_a)),
        replacement(Some(&b), Some(&new_b)),
        RowReplacement {
            cause: Some(ConflictCause::Orphan),
            ..replacement(Some(&c), Some(&new_c))
        },
    ];
    assert_eq!(
        corrector.replace(&exchange).await.unwrap(),
        ReplacementOutcome::Committed
    );
    assert_rows(&bed, &name, &[&new_a, &new_b, &new_c]).await;

    // Another site's counter, and a delete that is not recorded and does not cascade.
    let counted = row("b", "ann", 40, None);
    let theirs = RowBuilder::build((0..counted.len()).rev().map(|index| counted.get(index))).unwrap();
    let last = [
        RowReplacement {
            new: Some(PairedRow {
                table: 1,
                row: theirs,
            }),
            ..replacement(Some(&new_b), None)
        },
        RowReplacement {
            cause: None,
            ..replacement(Some(&new_a), None)
        },
    ];
    assert_eq!(
        corrector.replace(&last).await.unwrap(),
        ReplacementOutcome::Committed
    );
    assert_rows(&bed, &name, &[&counted, &new_c]).await;
    assert_eq!(bed.rows(&notes).await.len(), 1);

    let records = bed
        .sink
        .records(&component)
        .unwrap()
        .read(CONFLICTS, 0, 100)
        .await
        .unwrap();
    let records: Vec<RowConflict> = records
        .iter()
        .map(|r| serde_json::from_slice(&r.content).unwrap())
        .collect();
    assert_eq!(records.len(), 4);
    assert_eq!(records[2].cause, ConflictCause::Orphan);
    let hits = |row: &Option<Vec<(String, String)>>| row.as_ref().unwrap()[2].1.clone();
    assert_eq!([hits(&records[3].lost), hits(&records[3].kept)], ["2", "40"]);

    bed.sink.claim(token(2), options).await.unwrap();
    let late = corrector.replace(&[replacement(Some(&new_c), None)]).await;
    assert_eq!(late.unwrap_err().code(), codes::apply::FENCED);
    assert_rows(&bed, &name, &[&counted, &new_c]).await;
    bed.finish().await;
}
