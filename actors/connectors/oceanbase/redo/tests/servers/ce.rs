//! Runs the workload at OceanBase CE, and records the server's answers for `tests/it/recorded.rs`.

use std::ops::Range;
use std::sync::Arc;

use oms_redo::{ReaderConfig, RedoReader, Topology};
use oms_testbed::Client;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::logged_versions::read_versions;
use crate::tenant::{Tenant, Writers, current_scn};
use crate::versions::{self, Table};
use crate::workload::{expected, read};

const EARLY_ROWS: i64 = 8;
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");

/// Passes one connection on to the server, and keeps what the server sends.
async fn record(listener: TcpListener, rpc_port: u16, answers: Arc<Mutex<Vec<u8>>>) {
    let (mut from_reader, mut to_reader) = listener.accept().await.unwrap().0.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(("127.0.0.1", rpc_port))
        .await
        .unwrap()
        .into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_reader, &mut to_server).await });

    let mut buffer = vec![0; 1 << 16];
    while let count @ 1.. = from_server.read(&mut buffer).await.unwrap() {
        answers.lock().extend_from_slice(&buffer[..count]);
        to_reader.write_all(&buffer[..count]).await.unwrap();
    }
}

/// `REDO_CE="SQL_PORT RPC_PORT USER PASSWORD"` names a tenant on this machine. Its database `redo_log` is replaced.
fn setting() -> [String; 4] {
    let setting = std::env::var("REDO_CE").unwrap();
    let words: Vec<_> = setting.split(' ').map(str::to_owned).collect();
    words.try_into().unwrap()
}

async fn connect() -> Client {
    let [sql_port, _, user, password] = setting();
    Client::connect_to("127.0.0.1", sql_port.parse().unwrap(), &user, &password)
        .await
        .unwrap()
}

fn rpc_port() -> u16 {
    setting()[1].parse().unwrap()
}

async fn tenant_at(rpc_port: u16) -> Arc<Tenant> {
    Arc::new(Tenant {
        client: connect().await.into(),
        rpc_port,
        is_ce: true,
    })
}

/// A reader, and all that the server has sent it.
async fn recording_reader(config: ReaderConfig, after_scn: u64) -> (RedoReader, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxied = tenant_at(listener.local_addr().unwrap().port()).await;
    let answers = Arc::default();
    tokio::spawn(record(listener, rpc_port(), Arc::clone(&answers)));

    let reader = RedoReader::open(config, proxied, after_scn).await.unwrap();
    (reader, answers)
}

#[tokio::test]
#[ignore = "needs OceanBase CE 4.4 or later"]
async fn both_row_formats_have_every_version() {
    let mut client = connect().await;
    let tenant_id = client.query_count("SELECT effective_tenant_id()").await.unwrap();
    let tenant = tenant_at(rpc_port()).await;

    for format in [1, 2] {
        let options = format!("MICRO_BLOCK_FORMAT_VERSION = {format}");
        versions::check(&mut client, tenant.clone(), tenant_id, &options).await;
    }
}

#[tokio::test]
#[ignore = "needs OceanBase CE 4.2.1, and rewrites the fixtures"]
async fn record_the_fixtures() {
    let mut writers = Writers {
        short: connect().await,
        long: connect().await,
    };
    let tenant_id = writers
        .short
        .query_count("SELECT effective_tenant_id()")
        .await
        .unwrap();
    let config = ReaderConfig {
        tenant_id,
        ..ReaderConfig::default()
    };
    let direct = tenant_at(rpc_port()).await;
    let mut first = RedoReader::open(
        config.clone(),
        direct.clone(),
        current_scn(&mut writers.short).await,
    )
    .await
    .unwrap();

    // On a single server, only a duplicated table gets a second user stream.
    let tablets = writers.create_tables("DUPLICATE_SCOPE = 'cluster'").await;
    writers.begin(EARLY_ROWS).await;
    let middle_scn = current_scn(&mut writers.short).await;
    assert_eq!(read(&mut first, middle_scn, &tablets).await.len(), 0);

    // The log has now passed the long transaction's first entries, so a start here must fetch them singly.
    let after_scn = current_scn(&mut writers.short).await;
    writers.finish().await;
    let until_scn = current_scn(&mut writers.short).await;
    assert_eq!(
        read(&mut first, until_scn, &tablets).await,
        expected(tablets, EARLY_ROWS)
    );

    let (mut second, answers) = recording_reader(config, after_scn).await;
    assert_eq!(
        read(&mut second, until_scn, &tablets).await,
        expected(tablets, EARLY_ROWS)
    );

    let streams = direct.streams_at(after_scn).await.unwrap();
    let numbers = [after_scn, until_scn]
        .into_iter()
        .chain(tablets.map(|tablet| tablet.0))
        .chain(streams.iter().map(|stream| stream.0));
    std::fs::write(
        format!("{FIXTURES}/ce.txt"),
        numbers.map(|number| format!("{number}\n")).collect::<String>(),
    )
    .unwrap();
    std::fs::write(format!("{FIXTURES}/ce.frames"), &*answers.lock()).unwrap();

    writers.short.query_drop("DROP DATABASE redo_log").await.unwrap();
}

/// Statements whose images have each kind of cluster, offsets of two widths, and a value outside its row.
fn steps_for_each_cluster() -> Vec<String> {
    let assign = |columns: Range<i64>, value: fn(i64) -> String| {
        let assignments: Vec<_> = columns
            .map(|number| format!("c{number} = {}", value(number)))
            .collect();
        format!("UPDATE versions SET {}", assignments.join(", "))
    };

    vec![
        "INSERT INTO versions (id) VALUES (1)".to_owned(),
        "UPDATE versions SET n = 1".to_owned(),
        "UPDATE versions SET c0 = 0, c39 = -1".to_owned(),
        assign(0..40, |number| (number.pow(5) - 1000).to_string()),
        "UPDATE versions SET n = NULL".to_owned(),
        "UPDATE versions SET body = REPEAT('a', 300), document = JSON_OBJECT('price', 20.0)".to_owned(),
        assign(2..28, |_| "NULL".to_owned()),
        "UPDATE versions SET body = REPEAT('b', 9000)".to_owned(),
        "DELETE FROM versions".to_owned(),
    ]
}

fn line<T: ToString>(fields: impl IntoIterator<Item = T>) -> String {
    let fields: Vec<_> = fields.into_iter().map(|field| field.to_string()).collect();
    fields.join("\t") + "\n"
}

#[tokio::test]
#[ignore = "needs OceanBase CE 4.4 or later, and rewrites the fixtures"]
async fn record_the_new_row_format() {
    let mut client = connect().await;
    let tenant_id = client.query_count("SELECT effective_tenant_id()").await.unwrap();
    let direct = tenant_at(rpc_port()).await;
    let options = "MICRO_BLOCK_FORMAT_VERSION = 2";
    let mut table = Table::create(&mut client, direct.clone(), tenant_id, options).await;

    // Once the log has passed the table's creation, the recording need not hold that.
    assert_eq!(table.logged().await.len(), 0);
    let after_scn = current_scn(table.client).await;
    let steps = steps_for_each_cluster();
    let selected = table
        .write(&Vec::from_iter(steps.iter().map(String::as_str)))
        .await;
    let until_scn = current_scn(table.client).await;
    let logged = table.logged().await;

    let config = ReaderConfig {
        tenant_id,
        keeps_images: true,
        ..ReaderConfig::default()
    };
    let (mut reader, answers) = recording_reader(config, after_scn).await;
    assert_eq!(
        read_versions(&mut reader, until_scn, table.tablet, &table.types).await,
        logged
    );

    let streams = direct.streams_at(after_scn).await.unwrap();
    let head = [
        line([after_scn, until_scn, table.tablet.0]),
        line(streams.iter().map(|stream| stream.0)),
        line(table.types.iter().map(|stored| stored.number)),
    ];
    let lines: String = head.into_iter().chain(selected.iter().map(line)).collect();
    std::fs::write(format!("{FIXTURES}/ce442.txt"), lines).unwrap();
    std::fs::write(format!("{FIXTURES}/ce442.frames"), &*answers.lock()).unwrap();

    client.query_drop("DROP DATABASE redo_log").await.unwrap();
}
