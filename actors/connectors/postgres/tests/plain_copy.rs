//! A plain copy from a stand-in for Greenplum and Aurora: PostgreSQL with look-alikes of Greenplum's catalogue tables, whose WAL
//! functions are forbidden.

use oms_connector::Connector as _;
use oms_core::{ObjectType, Secret, TableName};
use oms_postgres::PostgresConnector;
use oms_testbed::Postgres;

const TABLES: &str = "
    CREATE TABLE sales (id int);
    CREATE TABLE sales_1_prt_1 () INHERITS (sales);
    CREATE TABLE sales_1_prt_1_2_prt_1 () INHERITS (sales_1_prt_1);
    CREATE TABLE sales_1_prt_2 () INHERITS (sales);
    INSERT INTO sales_1_prt_1_2_prt_1 VALUES (1), (2); INSERT INTO sales_1_prt_2 VALUES (3);
    CREATE TABLE feed (line text);
    CREATE TABLE parent (id int); CREATE TABLE child () INHERITS (parent); INSERT INTO child VALUES (1)";

const STAND_IN: &str = "
    SET allow_system_table_mods = on;
    CREATE TABLE pg_catalog.pg_partition (parrelid oid);
    CREATE TABLE pg_catalog.pg_partition_rule (parchildrelid oid);
    CREATE TABLE pg_catalog.pg_exttable (reloid oid);
    GRANT SELECT ON pg_partition, pg_partition_rule, pg_exttable TO PUBLIC;
    INSERT INTO pg_partition VALUES ('sales'::regclass);
    INSERT INTO pg_partition_rule SELECT oid FROM pg_class WHERE relname ~ '^sales_1_prt';
    INSERT INTO pg_exttable VALUES ('feed'::regclass);
    REVOKE EXECUTE ON FUNCTION pg_current_wal_insert_lsn(), pg_current_wal_flush_lsn(), pg_last_wal_replay_lsn() FROM PUBLIC";

#[tokio::test(flavor = "multi_thread")]
async fn partitions_move_as_their_table_without_wal_functions() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    server.client().await.unwrap().execute(TABLES).await.unwrap();
    server.superuser().await.unwrap().execute(STAND_IN).await.unwrap();
    let database = PostgresConnector
        .open(&server.connection(), &Secret::new(server.password()).into())
        .unwrap();
    let schemas = ["public".to_owned()];
    let objects = database
        .as_source()
        .unwrap()
        .catalog()
        .objects(&schemas)
        .await
        .unwrap();
    let listed: Vec<(&str, bool)> = objects["public"]
        .iter()
        .map(|object| {
            (
                object.name.table.as_str(),
                object.object_type == ObjectType::Table,
            )
        })
        .collect();
    assert_eq!(
        listed,
        [
            ("child", true),
            ("feed", false),
            ("parent", true),
            ("sales", true)
        ]
    );

    let names = ["sales", "parent"].map(|table| TableName::new("public", table));
    let options = crate::options("p_0123456789abcdef0123456789abcdef", names.clone());
    let source = crate::source(&server.connection(), server.password(), options);
    let tables = source.load_tables(&names).await.unwrap();
    let mut reader = source.open_snapshot().await.unwrap();
    reader.begin_consistent(&names).await.unwrap();
    assert_eq!(reader.count(&tables[0]).await.unwrap(), 3);
    assert_eq!(reader.count(&tables[1]).await.unwrap(), 0);
}
