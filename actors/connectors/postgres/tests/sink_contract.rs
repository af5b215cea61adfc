//! Runs the sink contract tests on PostgreSQL.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use async_trait::async_trait;
use oms_connector::{Connector as _, SinkSettings};
use oms_core::{
    Row, Secret, Sink, TableName,
    testing::{
        TableShape,
        sink::{self, FreezableClient, SinkFixture},
    },
};
use oms_postgres::PostgresConnector;
use oms_proto::v1::Connection;
use oms_testbed::{Postgres, StatementCounter};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::Notify,
};

use crate::batches::{self, CountedSink};

struct PostgresSinkFixture(Postgres);

impl PostgresSinkFixture {
    async fn start(release: u32) -> Self {
        let server = Postgres::start(release, &[]).await.unwrap();
        server
            .client()
            .await
            .unwrap()
            .execute("CREATE SCHEMA sink_contract")
            .await
            .unwrap();
        Self(server)
    }

    fn sink_at(&self, port: u16) -> Arc<dyn Sink> {
        let connection = Connection {
            port: port.into(),
            ..self.0.connection()
        };
        let database = PostgresConnector
            .open(&connection, &Secret::new(self.0.password()).into())
            .unwrap();
        database.as_destination().unwrap().sink(SinkSettings::default())
    }
}

#[async_trait]
impl SinkFixture for PostgresSinkFixture {
    fn sink(&self) -> Arc<dyn Sink> {
        self.sink_at(self.0.port())
    }

    async fn create_table(&self, name: &TableName, shape: TableShape) {
        let keys = match shape {
            TableShape::Keyed => ", PRIMARY KEY (id)",
            TableShape::KeyedAndUnique => ", PRIMARY KEY (id), UNIQUE (u)",
            TableShape::Keyless => "",
        };
        let name = format!("{}.{}", name.database, name.table);
        let statements = format!(
            "DROP TABLE IF EXISTS {name}; CREATE TABLE {name} (id int8 NOT NULL, u int4, t varchar(40){keys})"
        );
        self.0.client().await.unwrap().execute(&statements).await.unwrap();
    }

    async fn rows(&self, name: &TableName) -> Vec<Row> {
        let query = format!(
            "SELECT id, coalesce(u::text, ''), coalesce('=' || t, '') FROM {}.{}",
            name.database, name.table
        );
        let found = self
            .0
            .client()
            .await
            .unwrap()
            .query_strings(&query)
            .await
            .unwrap();
        let row = |r: &Vec<String>| {
            TableShape::row(r[0].parse().unwrap(), r[1].parse().ok(), r[2].strip_prefix('='))
        };
        let mut rows: Vec<Row> = found.iter().map(row).collect();
        rows.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
        rows
    }

    async fn freezer(&self) -> Box<dyn FreezableClient> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gate = Arc::new(RequestGate {
            left: u64::MAX.into(),
            stands: Notify::new(),
        });
        let sink = self.sink_at(listener.local_addr().unwrap().port());
        let (port, shared) = (self.0.port(), gate.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, port, shared.clone()));
            }
        });
        Box::new(FreezingProxy { sink, gate })
    }
}

/// How many requests may still pass.
struct RequestGate {
    left: AtomicU64,
    stands: Notify,
}

async fn forward(mut client: TcpStream, port: u16, gate: Arc<RequestGate>) -> std::io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    let ((mut requests, mut to_client), (mut answers, mut to_server)) = (client.split(), server.split());
    let asking = async {
        let mut request = vec![0; 1 << 16];
        while let length @ 1.. = requests.read(&mut request).await? {
            if gate
                .left
                .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
                .is_err()
            {
                gate.stands.notify_one();
                std::future::pending::<()>().await;
            }
            to_server.write_all(&request[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = asking => ended,
        ended = tokio::io::copy(&mut answers, &mut to_client) => ended.map(drop),
    }
}

struct FreezingProxy {
    sink: Arc<dyn Sink>,
    gate: Arc<RequestGate>,
}

#[async_trait]
impl FreezableClient for FreezingProxy {
    fn sink(&self) -> Arc<dyn Sink> {
        self.sink.clone()
    }

    fn freeze_after(&self, requests: u64) {
        self.gate.left.store(requests, Ordering::SeqCst);
    }

    async fn frozen(&self) {
        self.gate.stands.notified().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_usual_release_keeps_the_contract() {
    sink::run_without_ddl(&PostgresSinkFixture::start(Postgres::USUAL).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_10_keeps_the_contract_long() {
    sink::run_without_ddl(&PostgresSinkFixture::start(10).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_ends_what_stands_still_anywhere() {
    sink::a_claim_ends_what_stands_still_anywhere(&PostgresSinkFixture::start(Postgres::USUAL).await).await;
}

/// Types, each with two values.
const SAMPLES: [[&str; 3]; 22] = [
    ["int2", "-32768", "7"],
    ["bool", "t", "f"],
    [
        "numeric(40,20)",
        "12345678901234567890.00000000000000000001",
        "-1.5",
    ],
    ["float4", "1.1754944e-38", "0.1"],
    ["float8", "0.12345678901234568", "1e300"],
    ["money", "-12.34", "0"],
    ["char(5)", "a", " b"],
    ["varchar(9) COLLATE \"C\"", "a  ", ""],
    ["text", "'\\\"中💩", "NULL"],
    ["bytea", "\\x00ff5c", "\\x"],
    ["bit(5)", "10101", "00001"],
    ["date", "0001-01-01", "9999-12-31"],
    ["time(3)", "23:59:59.999", "00:00"],
    ["timestamptz", "2024-03-31 02:30:00.000001+02", "1970-01-02"],
    ["interval", "1 year -2 days", "00:00:00.000001"],
    [
        "uuid",
        "123e4567-e89b-12d3-a456-426655440000",
        "00000000-0000-0000-0000-000000000000",
    ],
    ["jsonb", "{\"a\": 1.50}", "null"],
    ["int4[]", "{1,NULL}", "{}"],
    ["inet", "192.0.2.1/24", "::1"],
    ["int4range", "[1,5)", "empty"],
    ["mood", "low", "high"],
    ["known_mood", "high", "low"],
];

/// The batch fits into one request, and its last row cannot be encoded. So whatever reaches the server was sent ahead.
async fn a_batch_is_executed_while_it_is_encoded(bed: &PostgresSinkFixture, counted: &CountedSink) {
    let table = batches::name("batched");
    bed.create_table(&table, TableShape::Keyed).await;
    let claim = counted.claim(&[TableShape::Keyed.schema(table)]).await;

    let too_long = "x".repeat(41);
    let inserts = Vec::from_iter((0..=5_000).map(|id| {
        let text = if id == 5_000 { too_long.as_str() } else { "short" };
        batches::change(None, Some(TableShape::row(id, Some(id), Some(text))))
    }));
    let refused = counted.apply(&*claim, &[&inserts]).await.unwrap_err();

    assert_eq!(refused.code(), oms_core::codes::dst::VALUE_NOT_REPRESENTABLE);
    assert_eq!(refused.fields().server_code, "", "{refused}");
    assert!(counted.counter.take().writes > 0);
}

async fn batches_are_joined(release: u32) {
    let bed = PostgresSinkFixture::start(release).await;
    let counter = StatementCounter::to(bed.0.port()).await.unwrap();
    let counted = CountedSink {
        sink: bed.sink_at(counter.port),
        counter,
    };
    batches::all(&bed, &counted).await;
    a_batch_is_executed_while_it_is_encoded(&bed, &counted).await;

    let columns = String::from_iter(
        SAMPLES
            .iter()
            .enumerate()
            .map(|(at, [ty, ..])| format!(", c{at} {ty}")),
    );
    let rows = Vec::from_iter((0..30).map(|id| {
        let values = SAMPLES.map(|sample| {
            sample
                .get(1 + id % 3)
                .map_or("NULL".to_owned(), |value| format!("$v${value}$v$"))
        });
        format!("({id}, 0, {})", values.join(", "))
    }));
    let client = bed.0.client().await.unwrap();
    let types = "SET search_path = sink_contract; CREATE TYPE mood AS ENUM ('low', 'high'); CREATE DOMAIN known_mood AS mood";
    client.execute(types).await.unwrap();

    for (table, key) in [("keyed", "PRIMARY KEY"), ("keyless", "")] {
        let create = format!(
            "CREATE TABLE {table} (id int8 {key}, n int8{columns}); INSERT INTO {table} VALUES {}",
            rows.join(", ")
        );
        client.execute(&create).await.unwrap();
        for (counts, [ty, ..]) in counted.shuffle_values(table).await.iter().zip(SAMPLES) {
            assert_eq!((counts.writes, counts.rollbacks), (1, 0), "{table}: {ty}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_at_the_usual_release() {
    Box::pin(batches_are_joined(Postgres::USUAL)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_at_release_10_long() {
    Box::pin(batches_are_joined(10)).await;
}
