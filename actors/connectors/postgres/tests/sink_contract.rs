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
use oms_testbed::Postgres;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::Notify,
};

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
                .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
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
