//! Counts the rows that servers read for chunks, their bounds, checksums and lookups, with keys of every shape.

#![allow(clippy::print_stdout, reason = "tests")]

use std::sync::Arc;

use oms_core::{
    ChunkEnds, ChunkRange, ConditionValue, DigestColumn, DigestForm, KeyOrder, Row, RowCondition,
    RowOperator, SnapshotReader, TableName, TableSchema,
};
use oms_mysql_family::{
    catalog::Catalog,
    connection::{Endpoint, Secret, ServerInfo, Side, TlsMode, connect},
    snapshot::MysqlSnapshotReader,
};
use oms_testbed::{Client, Server, ServerKind, ServerOptions};

use crate::snapshot_chunks::{drain, key_of};

const ROWS: u64 = 6_000;
const CHUNK_ROWS: u64 = 300;

/// The labels are not in the order of their numbers, and some look like other numbers.
const ENUM: &str = "ENUM('z', '3', 'unused', 'a')";
const ENUM_VALUES: &str = "1 + n % 3 + (n % 3 = 2)";
const BY_A: &str = "PRIMARY KEY (a, id))";

/// A table with the columns `id`, `tenant` and `a`.
struct KeyShape {
    name: &'static str,
    /// The type of `a`.
    ty: String,
    /// The value of `a` in row `n`.
    value: &'static str,
    /// The rest of the CREATE TABLE.
    key: &'static str,
    /// Whether a chunk can end at any key.
    has_ranges: bool,
}

fn shape(name: &'static str, ty: &str, value: &'static str, key: &'static str) -> KeyShape {
    KeyShape {
        name,
        ty: ty.to_owned(),
        value,
        key,
        has_ranges: true,
    }
}

fn without_ranges(shape: KeyShape) -> KeyShape {
    KeyShape {
        has_ranges: false,
        ..shape
    }
}

fn with_members(ty: &str, count: usize) -> String {
    let members: Vec<String> = (0..count).map(|n| format!("'m{n}'")).collect();
    format!("{ty}({})", members.join(", "))
}

fn shapes(kind: ServerKind) -> Vec<KeyShape> {
    let wide_set = with_members("SET", 64);
    let wide_values = "ELT(1 + n % 3, 'm1', 'm62', 'm0,m63')";
    let mut shapes = vec![
        shape("enum_first", ENUM, ENUM_VALUES, BY_A),
        shape("enum_middle", ENUM, ENUM_VALUES, "PRIMARY KEY (tenant, a, id))"),
        shape("enum_last", ENUM, ENUM_VALUES, "PRIMARY KEY (id, a))"),
        shape("enum_unique", ENUM, ENUM_VALUES, "UNIQUE KEY u (a, id))"),
        shape("enum_long", &with_members("ENUM", 200), "1 + n % 200", BY_A),
        shape("enum_of_one", "ENUM('x')", "1", BY_A),
        shape("set_first", "SET('z', 'b', 'a')", "n % 2 * 7", BY_A),
        shape("bits", "BIT(64)", "n % 4 << 62", BY_A),
        shape("floats", "FLOAT", "POW(10, n % 3)", BY_A),
        shape("scaled", "FLOAT(10,2)", "POW(10, n % 3)", BY_A),
        shape("times", "TIME(3)", "n % 3 - 1", BY_A),
        shape(
            "spread",
            "INT",
            "n % 3",
            "PRIMARY KEY (a, id)) PARTITION BY HASH (id) PARTITIONS 7",
        ),
        shape(
            "tenants",
            "INT",
            "n % 7",
            "PRIMARY KEY (a, id)) PARTITION BY HASH (a) PARTITIONS 7",
        ),
        without_ranges(shape("wide_first", &wide_set, wide_values, BY_A)),
        without_ranges(shape(
            "wide_middle",
            &wide_set,
            wide_values,
            "PRIMARY KEY (tenant, a, id))",
        )),
    ];
    if kind == ServerKind::SeekDb {
        return shapes;
    }

    let text = "VARCHAR(9) COLLATE latin1_german1_ci";
    shapes.extend([
        shape("down", "INT", "0", "PRIMARY KEY (id DESC))"),
        shape("up_down", "INT", "n % 3", "PRIMARY KEY (a, id DESC))"),
        shape("small_groups", "INT", "n % 500", "PRIMARY KEY (a, id DESC))"),
        shape(
            "down_up",
            text,
            "ELT(1 + n % 3, 'a', 'A', 'b')",
            "UNIQUE KEY u (a DESC, id))",
        ),
        shape("enum_down", ENUM, ENUM_VALUES, "PRIMARY KEY (a, id DESC))"),
        shape(
            "alternating",
            ENUM,
            ENUM_VALUES,
            "PRIMARY KEY (tenant, a DESC, id))",
        ),
        shape(
            "down_spread",
            "INT",
            "n % 2",
            "PRIMARY KEY (a, id DESC)) PARTITION BY HASH (id) PARTITIONS 3",
        ),
        without_ranges(shape("hashed", "INT", "0", "PRIMARY KEY (id)) ENGINE = MEMORY")),
    ]);
    if kind == ServerKind::MariaDb {
        shapes.push(shape("addresses", "INET6", "CONCAT('1::', n % 3)", BY_A));
    }
    shapes
}

/// The ways to find chunk bounds.
#[derive(Clone, Copy, Debug)]
enum BoundSearch {
    Estimated,
    Scanned,
}

struct Fixture {
    kind: ServerKind,
    _server: Server,
    endpoint: Endpoint,
    client: Client,
    reader: MysqlSnapshotReader,
    counted: u64,
    /// The steps that read more than they may.
    excesses: Vec<String>,
}

impl Fixture {
    async fn start(kind: ServerKind) -> Self {
        let server = Server::start(kind, ServerOptions::destination()).await.unwrap();
        let mut client = server.client().await.unwrap();
        let numbers: Vec<String> = (0..ROWS).map(|n| format!("({n})")).collect();
        let insert = format!("INSERT INTO k.numbers VALUES {}", numbers.join(","));
        client
            .run_all(&[
                "CREATE DATABASE k",
                "CREATE TABLE k.numbers (n INT PRIMARY KEY)",
                &insert,
            ])
            .await
            .unwrap();

        let endpoint = Endpoint {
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
        };
        let reader = MysqlSnapshotReader::open(endpoint.clone(), Side::Source, None)
            .await
            .unwrap();
        Self {
            kind,
            _server: server,
            endpoint,
            client,
            reader,
            counted: 0,
            excesses: Vec::new(),
        }
    }

    async fn create(&mut self, shape: &KeyShape) -> Arc<TableSchema> {
        let KeyShape {
            name, ty, value, key, ..
        } = shape;
        let statements = [
            format!(
                "CREATE TABLE k.{name} (id INT NOT NULL, tenant INT NOT NULL, a {ty} NOT NULL, v INT, KEY tempting (v), {key}"
            ),
            format!("INSERT INTO k.{name} SELECT n, n % 2, {value}, n % 10 FROM k.numbers"),
        ];
        self.client.run_all(&statements).await.unwrap();
        if self.kind != ServerKind::SeekDb {
            self.client
                .query_drop(&format!("ANALYZE TABLE k.{name}"))
                .await
                .unwrap();
        }

        let mut conn = connect(&self.endpoint, Side::Source).await.unwrap();
        let info = ServerInfo::probe(&mut conn, Side::Source).await.unwrap();
        let names = [TableName::new("k", *name)];
        let tables = Catalog::new(&mut conn, info.flavor, Side::Source)
            .load_tables(&names)
            .await;
        Arc::new(tables.unwrap().remove(0))
    }

    /// The rows that the server has read since the last call. seekdb does not count them.
    async fn rows_read(&mut self) -> u64 {
        let shown = self
            .client
            .query_strings("SHOW GLOBAL STATUS LIKE 'Handler_read%'")
            .await
            .unwrap();
        let total: u64 = shown.iter().map(|row| row[1].parse::<u64>().unwrap()).sum();
        total - std::mem::replace(&mut self.counted, total)
    }

    async fn expect_reads(&mut self, table: &TableSchema, step: &str, most: u64) {
        let read = self.rows_read().await;
        let report = format!("{} {step}: {read} rows read", table.name);
        println!("{report}");
        if read > most {
            self.excesses.push(report);
        }
    }

    /// Checks the plans that seekdb has cached, each with the rows of its first execution. A scan from an end of the
    /// table counts as a full one, and is right if it compares no column.
    async fn expect_range_plans(&mut self, name: &str) {
        let query = format!(
            "SELECT operator, object_alias, real_cardinality, filter_predicates LIKE '%>%' OR filter_predicates LIKE '%<%' \
             OR filter_predicates LIKE '%=%' OR filter_predicates LIKE '% IN %' FROM oceanbase.__all_virtual_sql_plan \
             WHERE (object_name = '{name}' OR object_name LIKE '{name}(%') AND operator LIKE '%TABLE%SCAN%'"
        );
        let scans = self.client.query_strings(&query).await.unwrap();
        if !scans.iter().any(|scan| scan[0].contains("RANGE")) {
            self.excesses.push(format!("{name}: no range scan"));
        }

        for scan in scans {
            let is_excessive = if scan[0].contains("RANGE") {
                scan[1].contains("tempting") || scan[2].parse::<u64>().unwrap() > 4 * CHUNK_ROWS
            } else {
                scan[3] == "1"
            };
            if is_excessive {
                self.excesses.push(format!("{scan:?}"));
            }
        }
    }

    async fn bounds(&mut self, table: &TableSchema, search: BoundSearch) -> Vec<Row> {
        let mut ends = ChunkEnds::new(table);
        let mut bounds: Vec<Row> = Vec::new();
        loop {
            let end = match search {
                BoundSearch::Estimated => {
                    ends.next(&mut self.reader, table, bounds.last(), CHUNK_ROWS)
                        .await
                }
                BoundSearch::Scanned => self.reader.chunk_end(table, bounds.last(), CHUNK_ROWS).await,
            };
            let Some(end) = end.unwrap() else {
                return bounds;
            };
            bounds.push(end);
            assert!(bounds.len() < 200, "{}: too many chunks", table.name);
        }
    }

    async fn chunks(&mut self, table: &Arc<TableSchema>, bounds: &[Row]) -> Vec<Vec<Row>> {
        let mut chunks = Vec::new();
        for range in ranges(bounds) {
            self.reader
                .read_chunk(table.clone(), &range, KeyOrder::Ordered)
                .await
                .unwrap();
            chunks.push(drain(&mut self.reader).await);
        }
        chunks
    }

    async fn check(&mut self, shape: &KeyShape) {
        if self.kind == ServerKind::SeekDb {
            // The plans of earlier shapes would crowd this shape's out of the cache.
            self.client
                .query_drop("ALTER SYSTEM FLUSH PLAN CACHE")
                .await
                .unwrap();
        }

        let name = shape.name;
        let table = self.create(shape).await;
        let all = self.chunks(&table, &[]).await.concat();
        assert_eq!(all.len() as u64, ROWS, "{name}");
        self.rows_read().await;

        for search in [BoundSearch::Estimated, BoundSearch::Scanned] {
            let bounds = self.bounds(&table, search).await;
            self.expect_reads(&table, &format!("{search:?} bounds"), 2 * ROWS)
                .await;

            let chunks = self.chunks(&table, &bounds).await;
            self.expect_reads(&table, "chunks", 3 * ROWS).await;
            assert!(chunks.concat() == all, "{name} {search:?}");
            let largest = chunks.iter().map(Vec::len).max().unwrap() as u64;
            assert!(
                !shape.has_ranges || largest <= 5 * CHUNK_ROWS,
                "{name} {search:?}: {largest}"
            );
        }

        let keys: Vec<Row> = all
            .as_chunks::<293>()
            .0
            .iter()
            .map(|rows| key_of(&table, rows.last().unwrap()))
            .collect();
        self.reader.read_keys(table.clone(), &keys).await.unwrap();
        assert_eq!(drain(&mut self.reader).await.len(), keys.len(), "{name}");
        self.expect_reads(&table, "lookups", ROWS / 4).await;

        if shape.has_ranges {
            // Any key may be the bound of a stored chunk, which must go on holding the rows up to it in ascending order.
            let chunks = self.chunks(&table, &keys).await;
            assert!(chunks.iter().map(Vec::as_slice).eq(all.chunks(293)), "{name}");
            self.expect_reads(&table, "stored chunks", 3 * ROWS).await;

            self.check_checksums(&table, &keys).await;
            self.check_filter(&table, &keys).await;
            if self.kind == ServerKind::SeekDb {
                self.expect_range_plans(name).await;
            }
        }
    }

    async fn check_checksums(&mut self, table: &TableSchema, bounds: &[Row]) {
        let columns = [DigestColumn {
            column: 0,
            form: DigestForm::Number,
            nullable: false,
        }];
        let reader: &mut dyn SnapshotReader = &mut self.reader;
        let mut rows = 0;
        for range in ranges(bounds) {
            rows += reader
                .digest_chunk(table, &range, &columns)
                .await
                .unwrap()
                .unwrap()
                .rows;
            let each = reader
                .digest_rows(table, &range, &columns)
                .await
                .unwrap()
                .unwrap();
            if let Some((_, first)) = reader
                .digested_key(table, range.after.as_ref(), 1, &columns)
                .await
                .unwrap()
            {
                assert_eq!(each[0], first, "{}: checksums are in key order", table.name);
            }
        }

        assert_eq!(rows, ROWS, "{}", table.name);
        self.expect_reads(table, "checksums", 3 * ROWS).await;
    }

    async fn check_filter(&mut self, table: &Arc<TableSchema>, bounds: &[Row]) {
        let filter = RowCondition::Compare {
            column: "v".into(),
            operator: RowOperator::Equal,
            value: ConditionValue::Integer(3),
        };
        self.reader.restrict(&table.name, Some(&filter));
        let rows = self.chunks(table, bounds).await.concat();
        assert_eq!(rows.len() as u64, ROWS / 10, "{}", table.name);
        self.expect_reads(table, "filtered chunks", 2 * ROWS).await;
    }

    /// The keys have the same leading value, and lie in many partitions.
    async fn check_lookups_in_hash_partitions(&mut self) {
        let key = "PRIMARY KEY (a, id)) PARTITION BY HASH (id) PARTITIONS 32";
        let table = self.create(&shape("widely_spread", "INT", "1", key)).await;
        let rows = self.chunks(&table, &[]).await.concat();
        let keys: Vec<Row> = rows[..200].iter().map(|row| key_of(&table, row)).collect();
        self.rows_read().await;

        self.reader.read_keys(table.clone(), &keys).await.unwrap();
        assert_eq!(drain(&mut self.reader).await.len(), keys.len());
        self.expect_reads(&table, "lookups", ROWS / 4).await;
    }

    /// The reader's schema lacks the new member.
    async fn check_added_member(&mut self) {
        let table = self
            .create(&shape("grown", "ENUM('a', 'b')", "1 + n % 2", BY_A))
            .await;
        let bounds = self.bounds(&table, BoundSearch::Scanned).await;
        let growth = [
            "ALTER TABLE k.grown MODIFY a ENUM('a', 'b', 'c') NOT NULL",
            "INSERT INTO k.grown VALUES (1, 1, 'c', 1)",
        ];
        self.client.run_all(&growth).await.unwrap();

        assert_eq!(self.chunks(&table, &bounds).await.concat().len() as u64, ROWS + 1);
    }
}

fn ranges(bounds: &[Row]) -> impl Iterator<Item = ChunkRange> {
    (0..=bounds.len()).map(|at| ChunkRange {
        after: bounds[..at].last().cloned(),
        through: bounds.get(at).cloned(),
    })
}

async fn reads_by_key_are_ranges(kind: ServerKind) {
    let mut fixture = Fixture::start(kind).await;
    for shape in shapes(kind) {
        fixture.check(&shape).await;
    }
    fixture.check_lookups_in_hash_partitions().await;
    fixture.check_added_member().await;
    assert!(fixture.excesses.is_empty(), "{kind}: {:#?}", fixture.excesses);
}

#[tokio::test]
async fn mariadb_reads_ranges() {
    reads_by_key_are_ranges(ServerKind::MariaDb).await;
}

#[tokio::test]
async fn mysql_80_reads_ranges() {
    reads_by_key_are_ranges(ServerKind::Mysql80).await;
}

#[tokio::test]
async fn oceanbase_reads_ranges() {
    reads_by_key_are_ranges(ServerKind::SeekDb).await;
}

#[tokio::test]
async fn other_releases_of_mysql_read_ranges_long() {
    for kind in [ServerKind::Mysql57, ServerKind::Mysql84, ServerKind::Mysql97] {
        reads_by_key_are_ranges(kind).await;
    }
}
