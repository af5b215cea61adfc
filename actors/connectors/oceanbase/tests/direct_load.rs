//! Tests direct load on a real OceanBase kernel: exact values, fencing of former owners, and refusals.

use std::sync::Arc;

use oms_core::{
    ChunkRange, ChunkReceipt, Claim, Failure, META_DATABASE, Row, RowBuilder, TableName, TablePair, Value,
    codes, testing::sink::SinkFixture,
};
use oms_oceanbase::oceanbase_sink;
use oms_testbed::ServerKind;

use crate::{MysqlSinkFixture, values};

async fn start() -> MysqlSinkFixture {
    MysqlSinkFixture::start(ServerKind::SeekDb12, |endpoint| {
        Arc::new(oceanbase_sink(endpoint))
    })
    .await
}

fn row(id: i64, value: i64) -> Row {
    RowBuilder::build([Value::Int(id), Value::Int(value)].into_iter()).unwrap()
}

fn receipts(name: &TableName, rows: &[Row]) -> Vec<ChunkReceipt> {
    vec![ChunkReceipt {
        table: name.clone(),
        number: 0,
        range: ChunkRange::default(),
        rows: rows.len() as u64,
        bytes: 0,
        snapshot: None,
    }]
}

async fn table(bed: &MysqlSinkFixture, name: &str, definition: &str) -> (TableName, TablePair) {
    let name = TableName::new("sink_contract", name);
    bed.execute(&format!("CREATE TABLE {name} {definition}")).await;
    let schema = values::load(bed, &name).await;
    (name, TablePair::by_name(schema.clone(), schema).unwrap())
}

/// Loads the claim's table and swaps it in, without settling.
async fn swap(claim: &dyn Claim, name: &TableName, rows: &[Row]) -> Result<(), Failure> {
    let mut staging = claim.direct_loader().unwrap().begin(0, 2).await?;
    staging.write(rows).await?;
    staging.swap(&receipts(name, rows)).await
}

async fn load(claim: &dyn Claim, name: &TableName, rows: &[Row]) -> Result<(), Failure> {
    let swapped = swap(claim, name, rows).await;
    claim.direct_loader().unwrap().settle().await.unwrap();
    swapped
}

/// Staging tables and replaced ones.
async fn leftovers(bed: &MysqlSinkFixture) -> Vec<TableName> {
    let mut client = bed.server.client().await.unwrap();
    let sql = format!("SHOW TABLES FROM {META_DATABASE}");
    let names = client.query_strings(&sql).await.unwrap().into_iter().flatten();
    names
        .filter(|name| name.starts_with("load_") || name.starts_with("old_"))
        .map(|name| TableName::new(META_DATABASE, name))
        .collect()
}

const PLAIN: &str = "(id BIGINT PRIMARY KEY, v BIGINT)";

/// seekdb 1.2 loads a table directly, and 1.4 says why it does not.
pub(crate) async fn is_used_where_it_exists(bed: &MysqlSinkFixture, kind: ServerKind) {
    let (name, pair) = table(bed, "loaded_directly", PLAIN).await;
    let claim = values::claim(bed, pair).await;
    let rows = [row(1, 10), row(2, 20)];
    let obstacle = bed.sink.direct_load_obstacle().await.unwrap();
    let loaded = load(&*claim, &name, &rows).await;
    if kind == ServerKind::SeekDb12 {
        assert_eq!(obstacle, None);
        loaded.unwrap();
        assert!(bed.rows(&name).await == rows);
        assert_eq!(
            claim.receipts(&name, 0, 10).await.unwrap(),
            receipts(&name, &rows)
        );
    } else {
        assert!(obstacle.is_some());
        assert_eq!(loaded.unwrap_err().code(), codes::import::NO_DIRECT_LOAD);
    }
    assert!(leftovers(bed).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_exact_or_refused_long() {
    let bed = start().await;
    let mut samples = values::common();
    // These have labels or values that LOAD DATA has no form for.
    samples.retain(|s| {
        !["GEOMETRY", "ENUM(", "SET('1'"]
            .iter()
            .any(|ty| s.ty.starts_with(ty))
    });
    samples.push(values::sample("ENUM('a','B')", [Value::Enum(2), Value::Enum(1)]));
    samples.extend(values::negative_zero());
    let mut rows = values::rows(&samples);
    rows.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
    for (name, key) in [("keyed", ", PRIMARY KEY (id)"), ("keyless", "")] {
        let (name, pair) = values::table(&bed, name, &samples, key).await;
        let claim = values::claim(&bed, pair).await;
        load(&*claim, &name, &rows).await.unwrap();
        assert!(bed.rows(&name).await == rows, "{name}");
    }

    let (same_key, same_value) = (vec![row(1, 5), row(1, 6)], vec![row(1, 5), row(2, 5)]);
    let fine = vec![row(1, 5)];
    for (name, definition, rows) in [
        ("same_key", PLAIN, &same_key),
        (
            "same_value",
            "(id BIGINT PRIMARY KEY, v BIGINT UNIQUE)",
            &same_value,
        ),
        (
            "checked",
            "(id BIGINT PRIMARY KEY, v BIGINT, CHECK (v > 0))",
            &fine,
        ),
        (
            "computed",
            "(id BIGINT PRIMARY KEY, v BIGINT AS (id + 4) STORED)",
            &fine,
        ),
        ("documents", "(id BIGINT PRIMARY KEY, v JSON)", &fine),
        (
            "child",
            "(id BIGINT PRIMARY KEY, v BIGINT, FOREIGN KEY (v) REFERENCES sink_contract.same_key (id))",
            &fine,
        ),
    ] {
        let (name, pair) = table(&bed, name, definition).await;
        let claim = values::claim(&bed, pair).await;
        assert!(load(&*claim, &name, rows).await.is_err(), "{name}");
        assert!(bed.rows(&name).await.is_empty(), "{name}");
        assert!(claim.receipts(&name, 0, 10).await.unwrap().is_empty(), "{name}");
    }
    assert!(leftovers(&bed).await.is_empty());
    bed.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_owners_load_cannot_land_long() {
    let bed = start().await;
    let (stale, fresh) = ([row(1, 1)], [row(1, 2), row(2, 2)]);

    // The former owner freezes amid its rows.
    let (name, pair) = table(&bed, "amid_rows", PLAIN).await;
    let former = values::claim(&bed, pair.clone()).await;
    let mut staging = former.direct_loader().unwrap().begin(0, 2).await.unwrap();
    staging.write(&stale).await.unwrap();
    let owner = values::claim(&bed, pair).await;
    assert!(staging.swap(&receipts(&name, &stale)).await.is_err());
    // The former owner begins another load only now.
    assert!(load_fenced(&*former, &name, &stale).await);
    assert!(bed.rows(&name).await.is_empty());
    load(&*owner, &name, &fresh).await.unwrap();
    assert!(bed.rows(&name).await == fresh);

    // The former owner freezes between the fence and the swap: that state is restored by taking the swap back.
    let (name, pair) = table(&bed, "before_swap", PLAIN).await;
    let former = values::claim(&bed, pair.clone()).await;
    swap(&*former, &name, &stale).await.unwrap();
    let replaced = leftovers(&bed).await.remove(0);
    let staging = TableName::new(META_DATABASE, replaced.table.replacen("old_", "load_", 1));
    bed.execute(&format!("RENAME TABLE {name} TO {staging}, {replaced} TO {name}"))
        .await;
    let owner = values::claim(&bed, pair).await;
    let late = format!("RENAME TABLE {name} TO {replaced}, {staging} TO {name}");
    assert!(bed.sink.execute_ddl(None, &late).await.is_err());
    assert!(bed.rows(&name).await.is_empty());
    assert!(owner.receipts(&name, 0, 10).await.unwrap().is_empty());

    // The owner dies after the swap, which another writer's row has just preceded.
    swap(&*owner, &name, &fresh).await.unwrap();
    let replaced = leftovers(&bed).await.remove(0);
    bed.execute(&format!("INSERT INTO {replaced} VALUES (9, 9)"))
        .await;
    let schema = values::load(&bed, &name).await;
    let next = values::claim(&bed, TablePair::by_name(schema.clone(), schema).unwrap()).await;
    assert_eq!(
        next.receipts(&name, 0, 10).await.unwrap(),
        receipts(&name, &fresh)
    );
    assert!(bed.rows(&name).await == fresh);
    let loader = next.direct_loader().unwrap();
    assert_eq!(
        loader.settle().await.unwrap_err().code(),
        codes::import::ROWS_SWAPPED_OUT
    );
    bed.execute(&format!("DROP TABLE {replaced}")).await;
    loader.settle().await.unwrap();
    assert!(leftovers(&bed).await.is_empty());
    bed.finish().await;
}

/// Whether the fence refuses the swap. The former owner removes its own staging table.
async fn load_fenced(former: &dyn Claim, name: &TableName, rows: &[Row]) -> bool {
    let swapped = swap(former, name, rows).await;
    let settled = former.direct_loader().unwrap().settle().await;
    swapped.is_err_and(|failure| failure.is_fenced()) && settled.is_err_and(|failure| failure.is_fenced())
}
