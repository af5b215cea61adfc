//! Tests reading table definitions from real servers.

use oms_core::{ColumnType, GeneratedKind, TableName, codes};
use oms_mysql_family::{
    catalog::{Catalog, ObjectType},
    connection::{Conn, Endpoint, Secret, ServerInfo, Side, TlsMode, connect},
};
use oms_testbed::{Server, ServerKind, ServerOptions};

async fn start(kind: ServerKind, statements: &[&str]) -> (Server, Conn, ServerInfo) {
    let options = match kind {
        ServerKind::SeekDb => ServerOptions::destination(),
        _ => ServerOptions::source(),
    };
    let server = Server::start(kind, options).await.unwrap();
    let mut client = server.client().await.unwrap();
    client.query_drop("CREATE DATABASE d").await.unwrap();
    client.query_drop("USE d").await.unwrap();
    client.run_all(statements).await.unwrap();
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
    let mut conn = connect(&endpoint, Side::Source).await.unwrap();
    let info = ServerInfo::probe(&mut conn, Side::Source).await.unwrap();
    (server, conn, info)
}

#[tokio::test]
async fn what_every_server_has() {
    for kind in ServerKind::ALL {
        let (_server, mut conn, info) = start(
            kind,
            &[
                "CREATE TABLE t (b INT NOT NULL, a VARCHAR(20) CHARACTER SET utf8mb4 NOT NULL, c INT NULL, \
                 e ENUM('it''s','c,d','a'',''b','x'',','') NOT NULL, UNIQUE KEY z (c), UNIQUE KEY y (a(3)), UNIQUE KEY m (b, a), \
                 UNIQUE KEY k (b)) COMMENT = 'it''s'",
                "CREATE TABLE p (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (10), \
                 PARTITION p1 VALUES LESS THAN MAXVALUE)",
                "CREATE TABLE p2 (id INT PRIMARY KEY)",
                "CREATE TABLE r (id INT PRIMARY KEY, x INT, CONSTRAINT fk1 FOREIGN KEY (x) REFERENCES p2 (id) \
                 ON DELETE CASCADE)",
                "CREATE VIEW v AS SELECT r.id, '`d`.`p`' AS s FROM r JOIN t ON t.b = r.id",
            ],
        )
        .await;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let t = catalog
            .load_tables(&[TableName::new("d", "t")])
            .await
            .unwrap()
            .remove(0);
        let names: Vec<_> = t.columns.iter().map(|c| c.name.as_str()).collect();
        assert_eq!(names, ["b", "a", "c", "e"], "{kind}");
        let ColumnType::Enum { members, .. } = &t.columns[3].ty else {
            panic!("{:?}", t.columns[3])
        };
        assert_eq!(members, &["it's", "c,d", "a','b", "x',", ""], "{kind}");
        let definition = catalog.create_table(&t.name).await.unwrap();
        assert!(definition.contains("'a'',''b','x'',','')"), "{definition}");
        assert!(t.columns[2].nullable && !t.columns[0].nullable);
        assert_eq!(t.keys.len(), 4);
        let y = t.keys.iter().find(|k| k.name == "y").unwrap();
        assert_eq!(
            (y.parts[0].column, y.parts[0].prefix),
            (Some(1), Some(3)),
            "{kind}"
        );
        // `z` may be NULL and `y` is a part of its column only.
        assert!(["m", "k"].contains(&t.row_key().unwrap().name.as_str()), "{kind}");

        let keys = catalog.foreign_keys("d").await.unwrap();
        assert_eq!(keys.len(), 1, "{kind} {keys:?}");
        assert_eq!(keys[0].referenced, TableName::new("d", "p2"));
        let objects = catalog.objects("d").await.unwrap();
        let view = objects.iter().find(|o| o.name.table == "v").unwrap();
        assert_eq!(view.object_type, ObjectType::View);
        assert_eq!(
            objects.iter().find(|o| o.name.table == "t").unwrap().comment,
            "it's"
        );
        let existing = objects.iter().map(|o| o.name.clone()).collect();
        let needs = catalog.view_dependencies(&view.name, &existing).await.unwrap();
        let needs: Vec<_> = needs.iter().map(|n| n.table.as_str()).collect();
        assert_eq!(needs, ["r", "t"], "{kind}");
        assert!(
            catalog
                .create_table(&t.name)
                .await
                .unwrap()
                .starts_with("CREATE TABLE")
        );
        assert!(catalog.create_database("d").await.unwrap().contains("DATABASE"));
        assert!(
            catalog
                .databases()
                .await
                .unwrap()
                .iter()
                .any(|d| d.name == "d" && !d.system)
        );
    }
}

#[tokio::test]
async fn what_mysql_97_adds() {
    let (_server, mut conn, info) = start(
        ServerKind::Mysql97,
        &[
            "CREATE TABLE g (id INT PRIMARY KEY, v INT AS (id + 1) VIRTUAL, s INT AS (id + 2) STORED, i INT INVISIBLE, \
             j JSON, p POINT NOT NULL SRID 4326, d DATETIME DEFAULT (NOW()), UNIQUE KEY f ((id * 2)))",
            "CREATE TABLE w (id INT PRIMARY KEY, x VECTOR(3))",
        ],
    )
    .await;
    let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
    let g = catalog
        .load_tables(&[TableName::new("d", "g")])
        .await
        .unwrap()
        .remove(0);
    let generated: Vec<_> = g.columns.iter().map(|c| c.generated).collect();
    let (v, s) = (Some(GeneratedKind::Virtual), Some(GeneratedKind::Stored));
    assert_eq!(generated, [None, v, s, None, None, None, None]);
    assert!(g.columns[3].invisible && g.columns[4].ty == ColumnType::Json);
    assert_eq!(g.columns[5].ty, ColumnType::Geometry { kind: "point".into() });
    let f = g.keys.iter().find(|k| k.name == "f").unwrap();
    assert_eq!(f.parts[0].column, None);
    assert_eq!(g.row_key().unwrap().name, "PRIMARY");
    let e = catalog
        .load_tables(&[TableName::new("d", "w")])
        .await
        .unwrap_err();
    assert_eq!(e.code(), codes::src::TYPE_NOT_SUPPORTED);
    assert!(
        e.detail().contains("`x`") && e.detail().contains("vector(3)"),
        "{e}"
    );
}

#[tokio::test]
async fn what_mariadb_adds() {
    let (_server, mut conn, info) = start(
        ServerKind::MariaDb,
        &[
            "CREATE TABLE g (id INT PRIMARY KEY, v INT AS (id + 1) VIRTUAL, s INT AS (id + 2) PERSISTENT, \
             i INT INVISIBLE, j JSON, u UUID, i4 INET4, i6 INET6, c BLOB COMPRESSED, k VARCHAR(99) COMPRESSED)",
            "CREATE SEQUENCE q",
        ],
    )
    .await;
    let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
    let g = catalog
        .load_tables(&[TableName::new("d", "g")])
        .await
        .unwrap()
        .remove(0);
    assert_eq!(g.columns[1].generated, Some(GeneratedKind::Virtual));
    assert_eq!(g.columns[2].generated, Some(GeneratedKind::Stored));
    assert!(g.columns[3].invisible);
    let types: Vec<_> = g.columns[4..].iter().map(|c| &c.ty).collect();
    assert!(matches!(types[0], ColumnType::Text { tier: 4, .. }));
    assert_eq!(
        types[1..4],
        [&ColumnType::Uuid, &ColumnType::Inet4, &ColumnType::Inet6]
    );
    assert!(matches!(types[4], ColumnType::Blob { tier: 2 }));
    assert!(matches!(types[5], ColumnType::VarChar { length: 99, .. }));
    let objects = catalog.objects("d").await.unwrap();
    let q = objects.iter().find(|o| o.name.table == "q").unwrap();
    assert_eq!(q.object_type, ObjectType::Other("SEQUENCE".into()));
}

#[tokio::test]
async fn question_marks_in_a_definition_cost_no_scan() {
    let statements = [
        "CREATE TABLE t (id INT PRIMARY KEY, e ENUM('a','🍣') NOT NULL, link VARCHAR(20) DEFAULT '/find?q=🍣')",
        "INSERT INTO t (id) SELECT seq FROM seq_1_to_5000",
    ];
    let (_server, mut conn, info) = start(ServerKind::MariaDb, &statements).await;

    let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
    let definition = catalog.create_table(&TableName::new("d", "t")).await.unwrap();
    assert_eq!(definition.matches('🍣').count(), 2, "{definition}");

    let counters: Vec<(String, u64)> = conn
        .query("SHOW SESSION STATUS LIKE 'Handler_read%'")
        .await
        .unwrap();
    let rows_read: u64 = counters.iter().map(|(_, count)| count).sum();
    assert!(rows_read < 5_000, "{rows_read} rows were read");
}

#[tokio::test]
async fn a_key_prefix_keeps_its_column_when_another_moves() {
    let statements = [
        "CREATE TABLE t (k TEXT NOT NULL, id INT NOT NULL, state INT, UNIQUE KEY (k(20), id))",
        "ALTER TABLE t MODIFY state INT FIRST",
    ];
    let (_server, mut conn, info) = start(ServerKind::SeekDb, &statements).await;

    let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
    let tables = catalog.load_tables(&[TableName::new("d", "t")]).await.unwrap();

    let table = &tables[0];
    let parts = table.keys[0].parts.iter();
    let parts: Vec<_> = parts
        .map(|part| (table.columns[part.column.unwrap()].name.as_str(), part.prefix))
        .collect();
    assert_eq!(parts, [("k", Some(20)), ("id", None)]);
}
