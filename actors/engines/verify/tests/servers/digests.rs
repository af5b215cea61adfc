//! Tests that server-side checksums find the same differences as reading rows, on all pairs of servers and for all types.

#![allow(clippy::print_stdout, reason = "tests")]

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use async_trait::async_trait;
use oms_core::{
    ChunkDigest, ChunkDigester, ChunkRange, DigestColumn, Failure, KeyAccess, KeyEstimator, KeyOrder,
    Position, RangeReader, Row, RowBatch, RowDigest, SnapshotReader, TableName, TablePair, TableRead,
    TableSchema, Value, testing::MemoryRecords,
};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{self, Endpoint, Secret, ServerInfo, TlsMode, connect},
    snapshot::MysqlSnapshotReader,
};
use oms_testbed::{Client, Corpus, Server, ServerKind, ServerOptions};
use oms_verify::{
    Difference, DifferenceKey, ReaderFactory, Side, TableResult, Utf8Charsets, Verifier, VerifyOutcome,
    VerifyPlan, VerifyResults,
};
use tokio_util::sync::CancellationToken;

fn endpoint(server: &Server) -> Endpoint {
    Endpoint {
        host: server.host().into(),
        port: server.port(),
        user: server.user().into(),
        password: Secret::new(server.password()),
        tls: TlsMode::Disable,
        tls_ca_pem: String::new(),
        tls_certificate: None,
        tls_pin: Default::default(),
        identity_check: None,
        pool: Default::default(),
    }
}

/// Two servers, with or without their digests.
struct WatchedServers {
    source: Endpoint,
    destination: Endpoint,
    digests: bool,
    /// Rows that were read, and chunks that a server digested.
    read: Arc<AtomicU64>,
    digested: Arc<AtomicU64>,
}

struct WatchedReader {
    inner: MysqlSnapshotReader,
    digests: bool,
    read: Arc<AtomicU64>,
    digested: Arc<AtomicU64>,
}

#[async_trait]
impl ReaderFactory for WatchedServers {
    async fn open(&self, side: Side) -> Result<Box<dyn SnapshotReader>, Failure> {
        let (endpoint, side) = match side {
            Side::Source => (self.source.clone(), connection::Side::Source),
            Side::Destination => (self.destination.clone(), connection::Side::Destination),
        };
        Ok(Box::new(WatchedReader {
            inner: MysqlSnapshotReader::open(endpoint, side, None).await?,
            digests: self.digests,
            read: self.read.clone(),
            digested: self.digested.clone(),
        }))
    }
}

#[async_trait]
impl SnapshotReader for WatchedReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        self.inner.key_span(table).await
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        self.inner.key_access(table).await
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        self.inner.chunk_end(table, after, rows).await
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        self.inner.read_chunk(table, range, order).await
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        self.inner.read_keys(table, keys).await
    }

    async fn begin_consistent(&mut self, tables: &[TableName]) -> Result<Position, Failure> {
        self.inner.begin_consistent(tables).await
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.inner.end_consistent().await
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        self.inner.read_all(table).await
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        let batch = self.inner.next_batch(max_bytes).await?;
        self.read
            .fetch_add(batch.iter().map(|b| b.rows.len() as u64).sum(), Relaxed);
        Ok(batch)
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        self.inner.count(table).await
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        Some(self)
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        Some(self)
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        None
    }
}

#[async_trait]
impl KeyEstimator for WatchedReader {
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        self.inner.estimate_rows(table, range).await
    }

    async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure> {
        self.inner.key_near(table, after, before, guess).await
    }
}

#[async_trait]
impl ChunkDigester for WatchedReader {
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        if !self.digests {
            return Ok(None);
        }
        let chunk_digest = self.inner.digest_chunk(table, range, columns).await?;
        self.digested
            .fetch_add(u64::from(chunk_digest.is_some()), Relaxed);
        Ok(chunk_digest)
    }

    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        self.inner.digest_rows(table, range, columns).await
    }

    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        self.inner.digested_key(table, after, rows, columns).await
    }
}

/// A verification's results by table, and the rows that it read and checksummed.
pub(super) struct VerificationOutcome {
    pub(super) tables: Vec<(TableResult, Vec<Difference>)>,
    read: u64,
    digested: u64,
}

impl VerificationOutcome {
    /// The first value of the keys, all differences of a table.
    fn ids(&self, table: usize) -> BTreeSet<i64> {
        let id = |difference: &Difference| match &difference.key {
            DifferenceKey::Key { key, .. } => match key.get(0) {
                Value::Int(id) => id,
                other => panic!("a key of another type: {:?}", other.kind()),
            },
            DifferenceKey::Digest(_) => panic!("the tables have keys"),
        };
        self.tables[table].1.iter().map(id).collect()
    }
}

async fn schemas(
    server: &Server,
    side: connection::Side,
    database: &str,
    tables: &[&str],
) -> Vec<Arc<TableSchema>> {
    let mut conn = connect(&endpoint(server), side).await.unwrap();
    let info = ServerInfo::probe(&mut conn, side).await.unwrap();
    let names: Vec<TableName> = tables.iter().map(|t| TableName::new(database, *t)).collect();
    let mut catalog = Catalog::new(&mut conn, info.flavor, side);
    let loaded = catalog.load_tables(&names).await.unwrap();
    loaded.into_iter().map(Arc::new).collect()
}

pub(super) async fn pairs(
    source: &Server,
    from: &str,
    destination: &Server,
    to: &str,
    tables: &[&str],
) -> Vec<TablePair> {
    let from = schemas(source, connection::Side::Source, from, tables).await;
    let to = schemas(destination, connection::Side::Destination, to, tables).await;
    from.into_iter()
        .zip(to)
        .map(|(s, d)| TablePair::by_name(s, d).unwrap())
        .collect()
}

/// Compares in chunks of one row, so that no row's difference helps to find another's, or of many.
pub(super) async fn verify(
    source: &Server,
    destination: &Server,
    pairs: &[TablePair],
    digests: bool,
    chunk_rows: u64,
) -> VerificationOutcome {
    let (read, digested) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let sides = Arc::new(WatchedServers {
        source: endpoint(source),
        destination: endpoint(destination),
        digests,
        read: read.clone(),
        digested: digested.clone(),
    });
    let records = MemoryRecords::default();
    let component = "p_test.full-verification".parse().unwrap();
    let results = VerifyResults::new(records.reader(&component));
    let mut plan = VerifyPlan::new(
        results.clone(),
        records.claim(&component),
        1,
        pairs.to_vec(),
        sides,
    );
    plan.options.recheck_rounds = 1;
    plan.options.chunk_rows = chunk_rows;
    plan.options.undivided_rows = 2;
    plan.charsets = Arc::new(Utf8Charsets);
    let ended = Verifier::new(plan).run(&CancellationToken::new()).await.unwrap();
    assert!(matches!(ended, VerifyOutcome::Completed(_)));
    let run = results.run(1).await.unwrap();
    let mut tables = Vec::new();
    for table in run.tables().await.unwrap() {
        let mut reader = run.differences(&table.source).await.unwrap();
        tables.push((table, reader.take(100_000).await.unwrap()));
    }
    VerificationOutcome {
        tables,
        read: read.load(Relaxed),
        digested: digested.load(Relaxed),
    }
}

const COLUMNS: &str = "id INT NOT NULL PRIMARY KEY, n BIGINT UNSIGNED, z INT(6) ZEROFILL, x DECIMAL(40,20), f FLOAT, e DOUBLE, \
    b BIT(64), y YEAR, d DATE, dt DATETIME(6), ts TIMESTAMP(6) NULL, tm TIME(6), c CHAR(10), v VARCHAR(50), w VARCHAR(50), \
    t TEXT, lt LONGTEXT, bi BINARY(5), vb VARBINARY(10), vc VARBINARY(10), bl BLOB, lb LONGBLOB, en ENUM('a','','b'), \
    se SET('a','b','c'), j JSON, must INT NOT NULL, word VARCHAR(20) NOT NULL";

const VALUES: &str = "18446744073709551615, 7, -1.5, 0.1, 0.1, b'101', 2155, '2020-02-29', '9999-12-31 23:59:59.999999', \
    '2038-01-19 03:14:07.5', '-838:59:58.000001', 'x', 'y  数😀', 'z', 'one', REPEAT('long', 5000), x'6100', x'6100', x'', \
    x'00ff', REPEAT(x'00', 20000), 'b', 'a,b', '{\"k\": [1, 2.5, null]}', 0, ''";

/// One per row. Each alters one or two columns in the least way.
const CHANGES: &[&str] = &[
    "n = n - 1",
    "n = NULL",
    "z = 70",
    "x = x + 0.00000000000000000001",
    "f = 0.10000001",
    "f = -f",
    "e = 0.10000000000000002",
    "e = -1.2345678901234567e-300, f = 1",
    "b = b'100'",
    "b = NULL",
    "y = 2154",
    "d = '2020-02-28'",
    "dt = '9999-12-31 23:59:59.999998'",
    "ts = '2038-01-19 03:14:07.500001'",
    "ts = NULL",
    "tm = '-838:59:58.000002'",
    "tm = '838:59:58.000001'",
    "c = 'X'",
    "c = NULL",
    "c = ''",
    "v = 'y 数😀'",
    "v = 'y  数😀 '",
    "v = 'Y  数😀'",
    "v = 'y  数😁'",
    // The same characters, cut elsewhere.
    "v = 'y  数😀z', w = ''",
    "v = '1,y  数😀', w = NULL",
    "t = NULL",
    "t = ''",
    "t = 'one '",
    "t = 'öne'",
    "lt = CONCAT(lt, ' ')",
    "lt = CONCAT(LEFT(lt, 12345), '.', SUBSTRING(lt, 12347))",
    "lt = NULL",
    "bi = x'6101'",
    "vb = x'61'",
    "vb = x'', vc = x'6100'",
    "vb = NULL",
    "bl = x'00fe'",
    "bl = x'00ff00'",
    "lb = CONCAT(LEFT(lb, 19999), x'01')",
    "lb = LEFT(lb, 19999)",
    "en = 'a'",
    "en = ''",
    "en = NULL",
    "se = 'a,c'",
    "se = ''",
    "j = '{\"k\": [1, 2.6, null]}'",
    "j = '{\"k\": [1, \"2.5\", null]}'",
    "must = 1",
    "word = ' '",
    "word = '0'",
];

/// Rows that are equal on both sides, after those that are not.
const EQUAL: usize = 20;

async fn fill(server: &Server, database: &str) {
    let mut client = server.client().await.unwrap();
    let rows: Vec<String> = (1..=CHANGES.len() + EQUAL)
        .map(|id| format!("({id}, {VALUES})"))
        .collect();
    client
        .run_all(&[
            format!("CREATE DATABASE {database} DEFAULT CHARACTER SET utf8mb4"),
            format!("CREATE TABLE {database}.kinds ({COLUMNS})"),
            "SET time_zone = '+00:00', sql_mode = ''".to_owned(),
            format!("INSERT INTO {database}.kinds VALUES {}", rows.join(", ")),
            // Keys by a collation that is no order of bytes, with rows that only it takes for neighbours.
            format!("CREATE TABLE {database}.words (k VARCHAR(30) NOT NULL PRIMARY KEY, v INT NOT NULL)"),
            format!("INSERT INTO {database}.words VALUES ('Äpfel', 1), ('apfel2', 2), ('Birne', 3), ('birne2', 4), ('ß', 5)"),
        ])
        .await
        .unwrap();
}

/// Texts in two character sets, of which neither can hold the other's.
async fn fill_letters(server: &Server, database: &str) {
    let mut client = server.client().await.unwrap();
    client
        .run_all(&[
            format!(
                "CREATE TABLE {database}.letters (id INT NOT NULL PRIMARY KEY, la VARCHAR(9) CHARACTER SET latin1, u VARCHAR(9))"
            ),
            format!("INSERT INTO {database}.letters VALUES (1, 'öü', '数'), (2, 'öü', '数'), (3, 'öü', '数')"),
        ])
        .await
        .unwrap();
}

async fn change(client: &mut Client, database: &str) {
    client
        .query_drop("SET time_zone = '+00:00', sql_mode = ''")
        .await
        .unwrap();
    for (at, change) in CHANGES.iter().enumerate() {
        let sql = format!("UPDATE {database}.kinds SET {change} WHERE id = {}", at + 1);
        client
            .query_drop(&sql)
            .await
            .unwrap_or_else(|e| panic!("{change}: {e}"));
    }
    // Two rows exchange a value: what adds up over rows stays.
    let last = CHANGES.len() + EQUAL;
    let statements = [
        format!("UPDATE {database}.kinds SET n = 5, e = 7 WHERE id = {last}"),
        format!("UPDATE {database}.kinds SET n = 7, e = 5 WHERE id = {}", last - 1),
    ];
    client.run_all(&statements).await.unwrap();
}

async fn every_change_is_found(source: ServerKind) {
    let from = Server::start(source, ServerOptions::source()).await.unwrap();
    fill(&from, "s").await;
    fill_letters(&from, "s").await;
    for kind in ServerKind::DESTINATIONS {
        let to = Server::start(kind, ServerOptions::destination()).await.unwrap();
        fill(&to, "d").await;
        let mut tables = vec!["kinds", "words"];
        // seekdb has one character set only.
        let letters = kind != ServerKind::SeekDb;
        if letters {
            fill_letters(&to, "d").await;
            tables.push("letters");
        }
        let pairs = pairs(&from, "s", &to, "d", &tables).await;
        for chunk_rows in [1, 1_000] {
            let found = verify(&from, &to, &pairs, true, chunk_rows).await;
            for (table, differences) in &found.tables {
                assert!(
                    table.error.is_none() && differences.is_empty(),
                    "{source} to {kind}: {table:?}"
                );
            }
            println!(
                "{source} to {kind}, {chunk_rows}: {} rows read, {} digests",
                found.read, found.digested
            );
            if source == kind {
                // On equal servers no row needs to be read.
                assert!(found.digested > 0 && found.read == 0, "{} rows read", found.read);
            }
        }
        let mut client = to.client().await.unwrap();
        let exchanged = (CHANGES.len() + EQUAL) as i64;
        client
            .run_all(&[
                format!("UPDATE d.kinds SET n = 7, e = 7 WHERE id = {exchanged}"),
                format!("UPDATE d.kinds SET n = 5, e = 5 WHERE id = {}", exchanged - 1),
            ])
            .await
            .unwrap();
        change(&mut client, "d").await;
        client
            .run_all(&[
                "UPDATE d.words SET v = 9 WHERE v = 4",
                "DELETE FROM d.words WHERE v = 2",
            ])
            .await
            .unwrap();
        if letters {
            client
                .run_all(&[
                    "UPDATE d.letters SET la = 'öä' WHERE id = 2",
                    "UPDATE d.letters SET u = '据' WHERE id = 3",
                ])
                .await
                .unwrap();
        }
        let mut expected: BTreeSet<i64> = (1..=CHANGES.len() as i64).collect();
        expected.extend([exchanged - 1, exchanged]);
        for (digests, chunk_rows) in [(false, 1_000), (true, 1), (true, 9), (true, 1_000)] {
            let found = verify(&from, &to, &pairs, digests, chunk_rows).await;
            let ids = found.ids(0);
            let missed: Vec<_> = expected.difference(&ids).collect();
            let invented: Vec<_> = ids.difference(&expected).collect();
            assert!(
                missed.is_empty() && invented.is_empty(),
                "{source} to {kind}, digests {digests}, chunks of {chunk_rows}: missed {missed:?}, invented {invented:?}"
            );
            let (words, differences) = &found.tables[1];
            assert_eq!(
                (words.source_only, words.mismatched, differences.len()),
                (1, 1, 2),
                "{kind} {digests}"
            );
            if letters {
                assert_eq!(found.ids(2), BTreeSet::from([2, 3]), "{kind} {digests}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_is_found_from_mariadb() {
    every_change_is_found(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_is_found_from_mysql97_long() {
    every_change_is_found(ServerKind::Mysql97).await;
}

/// All tables of the corpus, of which one side has been changed: the same differences with digests as without.
async fn the_corpus_gives_the_same(kind: ServerKind) {
    let server = Server::start(kind, ServerOptions::source()).await.unwrap();
    let mut client = server.client().await.unwrap();
    let (corpus, twin) = (Corpus::new(kind, "corpus"), Corpus::new(kind, "twin"));
    for statements in [&corpus.create, &corpus.seed, &twin.create, &twin.seed] {
        for statement in statements {
            client.query_drop(statement).await.unwrap();
        }
    }
    let tables: Vec<&str> = corpus.tables.iter().map(String::as_str).collect();
    let pairs = pairs(&server, "corpus", &server, "twin", &tables).await;
    let equal = verify(&server, &server, &pairs, true, 1).await;
    let read = verify(&server, &server, &pairs, false, 1).await;
    println!(
        "{kind}: {} rows read with digests, {} without",
        equal.read, read.read
    );
    assert_eq!(equal.tables, read.tables, "{kind}");
    let different = equal.tables.iter().filter(|(_, d)| !d.is_empty());
    // `commented` holds its creation times.
    assert!(different.into_iter().all(|(t, _)| t.source.table == "commented"));
    assert!(equal.digested > 0 && equal.read < read.read);
    for statement in &twin.mutate {
        client.query_drop(statement).await.unwrap();
    }
    let read = verify(&server, &server, &pairs, false, 1).await;
    assert!(read.tables.iter().filter(|(_, d)| !d.is_empty()).count() > 5);
    for chunk_rows in [1, 3] {
        let digested = verify(&server, &server, &pairs, true, chunk_rows).await;
        assert_eq!(digested.tables, read.tables, "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_corpus_gives_the_same_on_mariadb() {
    the_corpus_gives_the_same(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_corpus_gives_the_same_on_mysql57_long() {
    the_corpus_gives_the_same(ServerKind::Mysql57).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_corpus_gives_the_same_on_mysql97() {
    the_corpus_gives_the_same(ServerKind::Mysql97).await;
}

/// In chunks of a thousand rows only the differing rows are read, and their neighbours.
async fn only_what_differs_is_read(kind: ServerKind) {
    let from = Server::start(ServerKind::MariaDb, ServerOptions::source())
        .await
        .unwrap();
    let to = Server::start(kind, ServerOptions::destination()).await.unwrap();
    let rows: Vec<String> = (1..=5_000).map(|n| format!("({}, 'row {n}')", 2 * n)).collect();
    for (server, database) in [(&from, "s"), (&to, "d")] {
        let statements = [
            format!("CREATE DATABASE {database} DEFAULT CHARACTER SET utf8mb4"),
            format!("CREATE TABLE {database}.t (id BIGINT NOT NULL PRIMARY KEY, v VARCHAR(20))"),
            format!("INSERT INTO {database}.t VALUES {}", rows.join(", ")),
            // A partitioned table's rows are not read in key order.
            format!(
                "CREATE TABLE {database}.parted (id BIGINT NOT NULL PRIMARY KEY, v VARCHAR(20)) PARTITION BY HASH(id) PARTITIONS 3"
            ),
            format!("INSERT INTO {database}.parted SELECT * FROM {database}.t"),
        ];
        server.client().await.unwrap().run_all(&statements).await.unwrap();
    }
    let changes = [
        "UPDATE d.t SET v = NULL WHERE id = 2",
        "DELETE FROM d.t WHERE id IN (2000, 3000)",
        "INSERT INTO d.t VALUES (4501, 'new'), (10001, 'last')",
        "UPDATE d.t SET v = '' WHERE id IN (7000, 7002)",
    ];
    let mut there = to.client().await.unwrap();
    there.run_all(&changes).await.unwrap();
    let changes = changes.map(|change| change.replace("d.t", "d.parted"));
    there.run_all(&changes).await.unwrap();
    let pairs = pairs(&from, "s", &to, "d", &["t", "parted"]).await;
    let found = verify(&from, &to, &pairs, true, 1_000).await;
    let expected = BTreeSet::from([2, 2000, 3000, 4501, 7000, 7002, 10001]);
    assert_eq!(found.ids(0), expected, "{kind}");
    assert_eq!(found.ids(1), expected, "{kind}");
    // Rows are read for both tables and sides, and once more when the differences are proven.
    assert!(found.read < 120, "{kind}: {} rows read", found.read);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_differs_is_read_on_mariadb() {
    only_what_differs_is_read(ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_differs_is_read_on_oceanbase() {
    only_what_differs_is_read(ServerKind::SeekDb).await;
}

/// Chunks end at keys that are quoted in statements: each row is seen once, and its change found.
#[tokio::test(flavor = "multi_thread")]
async fn quoted_keys_bound_chunks() {
    let server = Server::start(ServerKind::MariaDb, ServerOptions::source())
        .await
        .unwrap();
    let mut client = server.client().await.unwrap();
    const ROWS: u64 = 7;
    let kinds = [
        (
            "uuids",
            "UUID",
            "CONCAT('0000000', seq, '-0000-1000-8000-00000000000', seq)",
        ),
        ("addresses", "INET6", "CONCAT('2001:db8::', seq)"),
        ("days", "DATE", "CONCAT('2020-02-0', seq)"),
        (
            "moments",
            "DATETIME(6)",
            "CONCAT('2020-02-0', seq, ' 01:02:03.000004')",
        ),
        ("spans", "TIME(6)", "CONCAT('-00:00:0', seq, '.5')"),
        ("years", "YEAR", "2000 + seq"),
    ];
    for database in ["s", "d"] {
        client
            .query_drop(&format!("CREATE DATABASE {database}"))
            .await
            .unwrap();
        for (table, ty, key) in kinds {
            client
                .run_all(&[
                    format!("CREATE TABLE {database}.{table} (k {ty} NOT NULL PRIMARY KEY, v INT NOT NULL)"),
                    format!(
                        "INSERT INTO {database}.{table} SELECT {key}, seq FROM {database}.seq_1_to_{ROWS}"
                    ),
                ])
                .await
                .unwrap();
        }
    }
    let tables = kinds.map(|(table, ..)| table);
    let pairs = pairs(&server, "s", &server, "d", &tables).await;
    for changed in [0, 1] {
        for (digests, chunk_rows) in [(false, 2), (true, 1), (true, 2)] {
            let found = verify(&server, &server, &pairs, digests, chunk_rows).await;
            assert_eq!(found.tables.len(), tables.len());
            for (table, differences) in &found.tables {
                assert_eq!(
                    (table.rows, table.mismatched, differences.len()),
                    (ROWS, changed, changed as usize),
                    "{}, digests {digests}, chunks of {chunk_rows}: {:?}",
                    table.source,
                    table.error
                );
            }
        }
        for table in tables {
            client
                .query_drop(&format!("UPDATE d.{table} SET v = 0 WHERE v = 6"))
                .await
                .unwrap();
        }
    }
}
