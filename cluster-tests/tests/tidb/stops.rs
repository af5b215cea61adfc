//! Tests the prechecks and stops of a project from TiDB, and how it resumes.

use std::sync::atomic::Ordering;

use oms_proto::v1::{PrecheckItem, PrecheckStatus, StepKind, StepState};
use oms_testbed::{ProjectClient, ServerKind, ServerOptions};

use super::{
    TidbFixture,
    bank::table,
    changefeed::{Changefeed, Topic},
    cluster::{Change, Event},
    encoder::{Format, LARGE},
    spec, until,
};
use crate::wording::{
    BAD_TIME_ZONE, BEGINS_AT_OFFSET, BEGINS_AT_TSO, CHANGEFEED_INCOMPLETE, HOLDS_CHANGEFEED, NO_CHANGEFEED,
    NO_DATA_SOURCE, NOT_A_TOPIC, NOT_KAFKA, SETTING_UNSUPPORTED,
};

/// TiDB 4.0, whose changefeeds have no old values by default.
async fn bed() -> TidbFixture {
    let bed = Box::pin(TidbFixture::start(
        (4, 0),
        ServerKind::MariaDb,
        ServerOptions::destination(),
    ))
    .await;
    let notes = [
        "`name` varchar(9) NOT NULL",
        "`code` int(11) DEFAULT NULL",
        "`body` mediumtext DEFAULT NULL",
        "PRIMARY KEY (`name`)",
        "UNIQUE KEY `code` (`code`)",
    ];
    bed.tidb.create(&table("notes", &notes, "")).await;
    bed.tidb
        .commit(&["INSERT INTO notes VALUES ('a', 1, ''), ('b', 2, ''), ('c', 3, '')"])
        .await;
    bed
}

/// The items of a project whose precheck fails.
async fn refused(bed: &TidbFixture, name: &str) -> Vec<PrecheckItem> {
    bed.node.launch(spec(&format!("name: {name}"))).await.unwrap();
    let project = ProjectClient {
        name: name.to_owned(),
    };
    project.wait_failed(&bed.node).await.unwrap();
    let items = project.precheck_items(&bed.node).await.unwrap();
    project.release(&bed.node).await.unwrap().unwrap();
    items
}

fn assert_item(items: &[PrecheckItem], key: &str, status: PrecheckStatus, words: &str) {
    let is_it =
        |item: &PrecheckItem| item.key == key && item.status() == status && item.message.contains(words);
    assert!(items.iter().any(is_it), "{key} {words}: {items:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_and_prechecks_say_what_is_wrong() {
    let bed = bed().await;
    for (words, refusal) in [
        (
            "update src --changefeed-kafka nothing",
            format!("\"nothing\" {NO_DATA_SOURCE}").as_str(),
        ),
        (
            "update src --changefeed-kafka dst",
            format!("mariadb, {NOT_KAFKA}").as_str(),
        ),
        ("update src --changefeed-topic missing", "OMS-TIDB-0002"),
        ("update src --changefeed-topic a/b", NOT_A_TOPIC),
        ("update src --changefeed-topic=", CHANGEFEED_INCOMPLETE),
        ("update src --changefeed-time-zone Mars/Olympus", BAD_TIME_ZONE),
        (
            "update src --zookeeper-path /hbase",
            format!("tidb {SETTING_UNSUPPORTED}").as_str(),
        ),
        (
            "update dst --changefeed-topic changes",
            format!("mariadb {SETTING_UNSUPPORTED}").as_str(),
        ),
        ("delete brokers", format!("{HOLDS_CHANGEFEED} \"src\"").as_str()),
    ] {
        let said = bed.omsnode(&format!("datasource {words}")).unwrap_err();
        assert!(said.contains(refusal), "{words}: {said}");
    }
    bed.omsnode("datasource update src --changefeed-time-zone Asia/Shanghai")
        .unwrap();
    let shown = bed.omsnode("datasource show src").unwrap();
    assert!(
        ["brokers", "changes", "Asia/Shanghai", "TiDB-v4.0"]
            .iter()
            .all(|w| shown.contains(w)),
        "{shown}"
    );

    // A changefeed that writes to two of the three partitions, and a table without a key.
    bed.tidb
        .create(&table("heap", &["`n` int(11) DEFAULT NULL"], ""))
        .await;
    bed.tidb
        .commit(&["INSERT INTO heap SELECT seq DIV 3 FROM seq_1_to_300"])
        .await;
    for partition in 0..2 {
        bed.topic
            .send(partition, &[Format::Open.mark(bed.tidb.now().await)])
            .await;
    }
    let set_new_collations = |value: &str| {
        format!(
            "UPDATE mysql.tidb SET variable_value = '{value}' WHERE variable_name = 'new_collation_enabled'"
        )
    };
    bed.tidb.run(&set_new_collations("False")).await;
    let items = refused(&bed, "silent").await;
    assert_item(
        &items,
        "DB_CHANGEFEED",
        PrecheckStatus::Failed,
        "partition 2 of topic `changes` has no",
    );
    assert_item(&items, "DB_UK_INDEX", PrecheckStatus::Failed, "`heap`");
    assert_item(&items, "DB_GC_LIFE_TIME", PrecheckStatus::Warning, "10m0s");
    assert_item(&items, "DB_CHARSET", PrecheckStatus::Failed, "`notes`");
    bed.tidb.run(&set_new_collations("True")).await;

    let an_hour_ago = bed.tidb.now().await - (3_600_000 << 18);
    bed.topic.mark(Format::Open, an_hour_ago).await;
    bed.tidb
        .run("UPDATE mysql.tidb SET variable_value = '24h0m0s' WHERE variable_name LIKE '%life%'")
        .await;
    let items = refused(&bed, "behind").await;
    assert_item(&items, "DB_CHANGEFEED", PrecheckStatus::Failed, "s behind");
    assert_item(&items, "DB_GC_LIFE_TIME", PrecheckStatus::Passed, "24h0m0s");

    let plain = br#"{"database":"shop","table":"","isDdl":true,"type":"QUERY","sql":"DROP DATABASE x"}"#;
    bed.topic.send(0, &[(Vec::new(), plain.to_vec())]).await;
    assert_item(
        &refused(&bed, "plain").await,
        "DB_CHANGEFEED",
        PrecheckStatus::Failed,
        "enable-tidb-extension",
    );

    bed.omsnode("datasource update src --changefeed-kafka=").unwrap();
    assert_item(
        &refused(&bed, "unbound").await,
        "DB_CHANGEFEED",
        PrecheckStatus::Failed,
        NO_CHANGEFEED,
    );
    let with_rule = bed.node.launch(spec("conflicts: {winner: source}")).await;
    assert!(format!("{:#}", with_rule.unwrap_err()).contains("conflicts"));

    // Without a changefeed, all tables are still copied at one TSO; the import stops when that is no longer kept.
    bed.tidb.state.safe_point.store(u64::MAX, Ordering::Relaxed);
    bed.node
        .launch(spec(
            "steps: {schema: true, full: true, verification: true}, full: {chunk_rows: 50}",
        ))
        .await
        .unwrap();
    bed.assert_stops("OMS-TIDB-0005", "GC life time").await;
    bed.tidb.state.safe_point.store(0, Ordering::Relaxed);
    bed.tidb.state.scans.lock().unwrap().clear();
    bed.omsnode("project resume test").unwrap();
    bed.verified().await;
    let scans = bed.tidb.state.scans.lock().unwrap().clone();
    assert_eq!(scans.iter().flatten().count(), 2, "{scans:?}");
    super::assert_equal(&bed.tidb, &bed.destination, &["heap", "notes"]).await;
    let ranges = "SELECT COUNT(*) FROM omsnode_meta.receipt_v1 WHERE source_table = 'heap' AND row_total > 0";
    assert!(bed.there().await.query_count(ranges).await.unwrap() > 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_changefeed_stops_the_project_and_nothing_is_lost_long() {
    const FORMAT: Format = Format::OpenWithoutOldValues;
    let mut bed = bed().await;
    let changefeed = bed.changefeed(FORMAT).await;
    // Garbage collection passes the TSO of the import.
    let safe_point = &bed.tidb.state.safe_point;
    safe_point.store(u64::MAX, Ordering::Relaxed);
    bed.node.launch(spec("")).await.unwrap();
    bed.assert_stops("OMS-TIDB-0005", "GC life time").await;
    safe_point.store(bed.tidb.now().await, Ordering::Relaxed);
    bed.omsnode("project recopy test --all").unwrap();
    bed.verified().await;
    // Updates come as inserts, deletes as keys.
    for statement in [
        "UPDATE notes SET code = 9 WHERE name = 'a'",
        "UPDATE notes SET code = 1 WHERE name = 'b'",
        "DELETE FROM notes WHERE name = 'c'",
        "INSERT INTO notes VALUES ('d', 3, 'new')",
    ] {
        bed.tidb.commit(&[statement]).await;
    }
    let before_the_gap = bed.tidb.now().await;
    bed.assert_caught_up(&["notes"]).await;

    // While the changefeed stands still, the lag grows.
    changefeed.stop().await;
    bed.tidb
        .commit(&["INSERT INTO notes VALUES ('gap', 4, '')"])
        .await;
    let lag = async || bed.metric(&["component_lag_seconds", "incr-sync"]).await;
    until("a lag", async || lag().await.filter(|seconds| *seconds > 3.0)).await;
    bed.topic
        .send(1, &[(b"k".to_vec(), b"\0\0\0\0\x07secret".to_vec())])
        .await;
    bed.assert_stops("OMS-TIDB-0001", "topic `changes`, partition 1")
        .await;

    let late = Topic::create(&bed.kafka, "late", 2).await;
    let changefeed = Changefeed::start(&bed.tidb, &late, FORMAT, bed.tidb.now().await).await;
    bed.omsnode("datasource update src --changefeed-topic late")
        .unwrap();
    bed.omsnode("project resume test").unwrap();
    bed.assert_stops("OMS-TIDB-0003", format!("topic `late` {BEGINS_AT_TSO}").as_str())
        .await;
    drop(changefeed);

    let timely = Topic::create(&bed.kafka, "timely", 2).await;
    let changefeed = Changefeed::start(&bed.tidb, &timely, FORMAT, before_the_gap).await;
    bed.omsnode("datasource update src --changefeed-topic timely")
        .unwrap();
    bed.omsnode("project resume test").unwrap();
    bed.assert_caught_up(&["notes"]).await;

    // The topic is created again, and grows beyond the captured offsets.
    bed.node.kill().unwrap();
    changefeed.stop().await;
    bed.tidb
        .commit(&["INSERT INTO notes VALUES ('lost', 5, '')"])
        .await;
    let timely = timely.recreate(&bed.kafka).await;
    let now = bed.tidb.now().await;
    for partition in 0..2 {
        timely.send(partition, &vec![FORMAT.mark(now); 5_000]).await;
    }
    let mut changefeed = Changefeed::start(&bed.tidb, &timely, FORMAT, now).await;
    bed.node.restart().await.unwrap();
    crate::sources::source_rewound::assert_diverged(&bed.project, &bed.node).await;
    bed.omsnode("project recopy test --all --until monitoring")
        .unwrap();
    bed.assert_caught_up(&["notes"]).await;

    // The row of a key-only message is no longer kept; then the topic loses that message, too.
    safe_point.store(u64::MAX, Ordering::Relaxed);
    bed.tidb
        .commit(&[format!("UPDATE notes SET body = REPEAT('x', {LARGE} + 1)")])
        .await;
    bed.assert_stops("OMS-TIDB-0005", "`shop`.`notes`").await;
    safe_point.store(0, Ordering::Relaxed);
    changefeed.reach(bed.tidb.now().await).await;
    timely.trim(0).await;
    bed.omsnode("project resume test").unwrap();
    bed.assert_stops(
        "OMS-SRC-0008",
        format!("topic `timely` {BEGINS_AT_OFFSET}").as_str(),
    )
    .await;
    bed.omsnode("project set test incremental.lost_changes=reconcile")
        .unwrap();
    bed.omsnode("project resume test").unwrap();
    bed.assert_caught_up(&["notes"]).await;

    bed.there()
        .await
        .query_drop("DELETE FROM shop.notes")
        .await
        .unwrap();
    bed.omsnode("project recopy test --table shop.notes").unwrap();
    bed.assert_caught_up(&["notes"]).await;
    bed.there()
        .await
        .query_drop("DELETE FROM shop.notes")
        .await
        .unwrap();
    bed.omsnode("project recopy test --all").unwrap();
    let following = bed
        .project
        .wait_step(&bed.node, StepKind::IncrTransfer, &[StepState::Monitoring]);
    following.await.unwrap();
    bed.assert_caught_up(&["notes"]).await;
}

/// Bytes of the files without a name that a process has open.
fn spilled(pid: u32) -> u64 {
    let files = std::fs::read_dir(format!("/proc/{pid}/fd"))
        .unwrap()
        .flatten()
        .map(|file| file.path());
    let is_nameless =
        |path: &_| std::fs::read_link(path).is_ok_and(|to| to.to_string_lossy().ends_with("(deleted)"));
    files
        .filter(is_nameless)
        .filter_map(|path| Some(path.metadata().ok()?.len()))
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_wait_for_a_mark_on_disk_and_silence_is_told_long() {
    const ROWS: usize = 2_600;
    let bed = bed().await;
    let changefeed = bed.changefeed(Format::Canal).await;
    bed.node.launch(spec("")).await.unwrap();
    bed.verified().await;
    changefeed.stop().await;
    let retries = async || bed.metric(&["component_retrying", "store"]).await;
    until("the silence is told", async || {
        retries().await.filter(|is| *is == 1.0)
    })
    .await;
    assert!(bed.node.log().contains("OMS-TIDB-0004"));

    // One transaction of 200 MiB, without a mark after it.
    bed.node.reset_peak_memory().unwrap();
    let (before, tso) = (bed.node.peak_memory().unwrap(), bed.tidb.now().await);
    // This partition is far ahead of the others, so it is paused in the middle of its rows.
    bed.topic.send(2, &[Format::Canal.mark(tso)]).await;
    for n in 0..ROWS {
        let values = [
            format!("n{n}").into_bytes(),
            (n + 10).to_string().into_bytes(),
            vec![b'x'; 80 << 10],
        ];
        let change = Change::Row {
            before: None,
            after: Some(values.map(Some).into()),
        };
        let table = bed.tidb.table("notes");
        let messages = Format::Canal.messages(&[&Event { tso, table, change }]);
        bed.topic
            .send(if n % 16 == 0 { 2 } else { n % 2 }, &messages)
            .await;
    }
    let pid = bed.node.pid().unwrap();
    until("files", async || (spilled(pid) > 150 << 20).then_some(())).await;
    let grown = bed.node.peak_memory().unwrap() - before;
    assert!(grown < 128 << 20, "{} MiB", grown >> 20);
    let mut there = bed.there().await;
    assert_eq!(
        there
            .query_count("SELECT COUNT(*) FROM shop.notes")
            .await
            .unwrap(),
        3
    );

    let _changefeed = bed.changefeed(Format::Canal).await;
    bed.project.wait_caught_up(&bed.node).await.unwrap();
    let bytes = there
        .query_count("SELECT SUM(LENGTH(body)) FROM shop.notes")
        .await
        .unwrap();
    assert_eq!((bytes, spilled(pid)), ((ROWS as u64 * 80) << 10, 0));
}
