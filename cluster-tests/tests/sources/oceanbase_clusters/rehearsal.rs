//! Tests that the precheck tries a project's constructs at the destination, and that the project avoids the refused
//! ones.

use oms_proto::v1::{
    ConstraintMoment, DdlSynchronization, IncrementalOptions, PrecheckStatus, ProjectSpec, SchemaOptions,
    Side, Steps,
};
use oms_testbed::{Scenario, Server, ServerKind, ServerOptions};

use super::{
    assert_item, prechecked, project,
    proxy::{Proxy, Rewrites},
    shell, verified,
};
use crate::{operations::sql, wording::NOT_CHECKED};

const KEY: &str = "DB_REHEARSAL";

const RELEASE_421: Rewrites = &[
    ("FULLTEXT KEY", "NO SUCH KEY"),
    (" array)", " no_such_type)"),
    ("DEFAULT (", "DEFAULT no such ("),
    // Without any key, seekdb refuses the trial's foreign key with the same error.
    ("a INT, b INT, KEY k (a)", "a INT, b INT"),
];
const RELEASE_432: Rewrites = &[("ADD FULLTEXT", "ADD NO SUCH")];
const WITHOUT_A_FUNCTION: Rewrites = &[("regexp_like(", "no_such_function(")];
const WITH_OTHER_VALUES: Rewrites = &[
    ("'838:59:59'", "'837:59:59'"),
    ("'9999-12-31'", "'9999-13-31'"),
    ("DEFAULT 'open'", "DEFAULT 'shut'"),
];

async fn definition(server: &Server, table: &str) -> String {
    let mut client = server.client().await.unwrap();
    let rows = client.query_strings(&format!("SHOW CREATE TABLE {table}")).await;
    rows.unwrap()[0][1].clone()
}

async fn assert_no_scratch_table(server: &Server) {
    let mut client = server.client().await.unwrap();
    let tables = client
        .query_strings("SHOW TABLES FROM omsnode_meta")
        .await
        .unwrap();
    assert!(
        tables.iter().all(|row| !row[0].starts_with("rehearsal")),
        "{tables:?}"
    );
}

/// A project that copies `shop` to a database and a new data source of its own name, with postponed indexes.
fn copy(scenario: &Scenario, name: &str, user: &str, port: u16) -> ProjectSpec {
    let create = format!("datasource create {name} oceanbase://{user}@127.0.0.1:{port}");
    shell(&scenario.node, &scenario.destination).ok(&create);
    let mut spec = project(name).spec(&["shop"]);
    (spec.destination, spec.databases[0].rename_to) = (name.to_owned(), name.to_owned());
    spec.steps = Some(Steps {
        schema: true,
        full: true,
        incremental: false,
        verification: true,
    });
    spec.schema = Some(SchemaOptions {
        postpone_indexes: true,
        ..Default::default()
    });
    spec
}

#[tokio::test(flavor = "multi_thread")]
async fn each_release_of_oceanbase_gets_what_it_accepts() {
    let scenario = Scenario::start(ServerKind::Mysql80, ServerKind::SeekDb)
        .await
        .unwrap();
    let Scenario {
        source,
        destination: tenant,
        node,
        ..
    } = &scenario;
    let shop = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.posts (id INT PRIMARY KEY, body TEXT, state VARCHAR(9) NOT NULL DEFAULT ('new'), \
         FULLTEXT KEY words (body))",
        "CREATE TABLE shop.tagged (id INT PRIMARY KEY, tags JSON, KEY by_tag ((CAST(tags AS UNSIGNED ARRAY))))",
        "INSERT INTO shop.posts (id, body) VALUES (1, 'first words')",
        "INSERT INTO shop.tagged VALUES (1, '[1, 2]')",
    ];
    sql(source, &shop).await;
    let prepared = [
        "CREATE DATABASE omsnode_meta",
        // As a node that died long ago has left it.
        "CREATE TABLE omsnode_meta.rehearsal_1_1_1 (id INT PRIMARY KEY)",
        &format!("CREATE USER plain IDENTIFIED BY '{}'", tenant.password()),
        "GRANT ALL ON plain.* TO plain",
        "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON omsnode_meta.* TO plain",
    ];
    sql(tenant, &prepared).await;

    let spec = copy(&scenario, "plain", "plain", tenant.port());
    let item = prechecked(node, spec, KEY, Side::Destination).await;
    let grant = "GRANT ALTER, INDEX, DROP ON `omsnode_meta`.* TO 'plain'@'%';";
    assert_item(&item, PrecheckStatus::Warning, &[NOT_CHECKED, grant]);
    verified(&project("plain"), node).await;

    let proxy = Proxy::before(tenant, RELEASE_421, None).await;
    let item = prechecked(
        node,
        copy(&scenario, "r421", "oms", proxy.port),
        KEY,
        Side::Destination,
    )
    .await;
    let named = [
        "FULLTEXT index",
        "multi-valued index",
        "expression default",
        "`r421`.`posts`",
        "`r421`.`tagged`",
    ];
    assert_item(&item, PrecheckStatus::Warning, &named);
    verified(&project("r421"), node).await;
    let posts = definition(tenant, "r421.posts").await;
    assert!(
        !posts.contains("FULLTEXT") && posts.contains("DEFAULT 'new'"),
        "{posts}"
    );
    assert_no_scratch_table(tenant).await;

    // The same tenant after an upgrade.
    let proxy = Proxy::before(tenant, RELEASE_432, None).await;
    let item = prechecked(
        node,
        copy(&scenario, "r432", "oms", proxy.port),
        KEY,
        Side::Destination,
    )
    .await;
    assert_item(&item, PrecheckStatus::Warning, &["postponed FULLTEXT index"]);
    assert!(!item.message.contains("`tagged`"), "{item:#?}");
    verified(&project("r432"), node).await;
    let posts = definition(tenant, "r432.posts").await;
    assert!(posts.contains("FULLTEXT"), "{posts}");

    let checked = [
        "DROP TABLE shop.posts, shop.tagged",
        "CREATE TABLE shop.codes (id INT PRIMARY KEY, code VARCHAR(9), CONSTRAINT shaped CHECK (REGEXP_LIKE(code, 'a')))",
    ];
    sql(source, &checked).await;
    let proxy = Proxy::before(tenant, WITHOUT_A_FUNCTION, None).await;
    let mut spec = copy(&scenario, "late", "oms", proxy.port);
    spec.steps = None;
    spec.schema = Some(SchemaOptions {
        checks: ConstraintMoment::Switchover as i32,
        ..Default::default()
    });
    let item = prechecked(node, spec, KEY, Side::Destination).await;
    assert_item(
        &item,
        PrecheckStatus::Failed,
        &["OMS-SCHEMA-0011", "`shaped`", "`late`.`codes`"],
    );
    assert!(item.skippable);

    let typed = [
        "DROP TABLE shop.codes",
        "CREATE TABLE shop.typed (id BIGINT UNSIGNED PRIMARY KEY, took TIME, due DATE, state VARCHAR(9) DEFAULT 'open', \
         price DECIMAL(65,30), ratio DOUBLE, at TIMESTAMP(6) NULL DEFAULT CURRENT_TIMESTAMP(6), body TEXT, doc JSON)",
    ];
    sql(source, &typed).await;
    let spec = copy(&scenario, "kept", "oms", tenant.port());
    let item = prechecked(node, spec, KEY, Side::Destination).await;
    assert_item(&item, PrecheckStatus::Passed, &[]);
    let proxy = Proxy::before(tenant, WITH_OTHER_VALUES, None).await;
    let spec = copy(&scenario, "edge", "oms", proxy.port);
    let item = prechecked(node, spec, KEY, Side::Destination).await;
    let named = [
        "OMS-SCHEMA-0012",
        "`edge`.`typed`.`took`",
        "`due`",
        "`state`",
        "shut",
    ];
    assert_item(&item, PrecheckStatus::Failed, &named);
    assert!(!item.message.contains("`price`"), "{item:#?}");
    verified(&project("kept"), node).await;
    assert_no_scratch_table(tenant).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_release_lacks_is_known_before_ddl_brings_it_long() {
    let scenario = Scenario::start(ServerKind::Mysql80, ServerKind::SeekDb)
        .await
        .unwrap();
    let Scenario {
        source,
        destination: tenant,
        node,
        ..
    } = &scenario;
    let shop = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.kinds (id INT PRIMARY KEY, code INT, KEY (code))",
        "CREATE TABLE shop.posts (id INT PRIMARY KEY, code INT, body TEXT, tags JSON)",
        "INSERT INTO shop.kinds VALUES (1, 7)",
    ];
    sql(source, &shop).await;
    let account = [
        &format!("CREATE USER plain IDENTIFIED BY '{}'", tenant.password()),
        "GRANT ALL ON plain.* TO plain",
        "GRANT SELECT ON oceanbase.* TO plain",
        "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, DROP ON omsnode_meta.* TO plain",
    ];
    sql(tenant, &account).await;
    let proxy = Proxy::before(tenant, RELEASE_421, None).await;
    let following = |name: &str, user: &str| ProjectSpec {
        steps: None,
        schema: None,
        incremental: Some(IncrementalOptions {
            ddl: DdlSynchronization::Follow as i32,
            ..Default::default()
        }),
        ..copy(&scenario, name, user, proxy.port)
    };

    // Without a rehearsal the project stops, and says at what.
    let item = prechecked(node, following("plain", "plain"), KEY, Side::Destination).await;
    assert_item(&item, PrecheckStatus::Warning, &[NOT_CHECKED, "FULLTEXT index"]);
    verified(&project("plain"), node).await;
    sql(source, &["ALTER TABLE shop.posts ADD FULLTEXT KEY early (body)"]).await;
    let (_, message) = project("plain").wait_failed(node).await.unwrap();
    assert!(
        message.contains("FULLTEXT index") && message.contains("omsnode project recopy"),
        "{message}"
    );
    sql(source, &["ALTER TABLE shop.posts DROP KEY early"]).await;

    let item = prechecked(node, following("later", "oms"), KEY, Side::Destination).await;
    let lacking = ["FULLTEXT index (", "multi-valued index (", "non-unique key ("];
    assert_item(&item, PrecheckStatus::Passed, &lacking);
    verified(&project("later"), node).await;
    let changes = [
        "ALTER TABLE shop.posts ADD FULLTEXT KEY words (body)",
        "CREATE INDEX by_tag ON shop.posts ((CAST(tags AS UNSIGNED ARRAY)))",
        "ALTER TABLE shop.posts ADD CONSTRAINT of_kind FOREIGN KEY (code) REFERENCES shop.kinds (code)",
        "INSERT INTO shop.posts VALUES (1, 7, 'words', '[1]')",
    ];
    sql(source, &changes).await;
    project("later").wait_caught_up(node).await.unwrap();
    let posts = definition(tenant, "later.posts").await;
    assert!(
        ["words", "by_tag", "FOREIGN KEY"]
            .iter()
            .all(|part| !posts.contains(part)),
        "{posts}"
    );
    let mut client = tenant.client().await.unwrap();
    assert_eq!(
        client
            .query_count("SELECT COUNT(*) FROM later.posts")
            .await
            .unwrap(),
        1
    );

    let view = "CREATE VIEW shop.found AS SELECT id FROM shop.posts WHERE MATCH (body) AGAINST ('words')";
    sql(source, &[view]).await;
    let (_, message) = project("later").wait_failed(node).await.unwrap();
    assert!(message.contains("FULLTEXT"), "{message}");

    let spec = copy(&scenario, "first", "oms", proxy.port);
    let item = prechecked(node, spec, "DB_SCHEMA_CONVERSION", Side::Both).await;
    assert_item(
        &item,
        PrecheckStatus::Warning,
        &["of_kind", "non-unique key", "found", "MATCH"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_is_rehearsed_while_another_project_reads_its_log() {
    let options = || ServerOptions::source().gtid(true);
    let scenario = Scenario::start_with(ServerKind::MariaDb, options(), ServerKind::Mysql57, options());
    let scenario = Box::pin(scenario).await.unwrap();
    let Scenario {
        source,
        destination,
        node,
        ..
    } = &scenario;
    let all = "GRANT ALL ON *.* TO 'oms'@'%'";
    let shop = [
        all,
        "CREATE DATABASE shop",
        "CREATE TABLE shop.stock (id INT PRIMARY KEY, n INT CHECK (n > 0), code VARCHAR(36) DEFAULT (UUID()), \
         note TEXT DEFAULT 'none', FULLTEXT KEY words (note), KEY newest (n DESC))",
        "INSERT INTO shop.stock (id, n) VALUES (1, 1)",
    ];
    sql(source, &shop).await;
    let other = [
        all,
        "CREATE DATABASE other",
        "CREATE TABLE other.t (id INT PRIMARY KEY)",
    ];
    sql(destination, &other).await;
    let reader = project("reader");
    let mut spec = reader.spec(&["other"]);
    (spec.source, spec.destination) = ("dst".to_owned(), "src".to_owned());
    spec.incremental = Some(IncrementalOptions {
        ddl: DdlSynchronization::Follow as i32,
        ..Default::default()
    });
    node.launch(spec).await.unwrap();
    verified(&reader, node).await;

    let item = prechecked(node, scenario.spec(&["shop"]), KEY, Side::Destination).await;
    let named = [
        "CHECK constraint",
        "descending index",
        "expression default",
        "default of TEXT",
        "`shop`.`stock`",
    ];
    assert_item(&item, PrecheckStatus::Warning, &named);
    assert!(!item.message.contains("FULLTEXT"), "{item:#?}");
    verified(&scenario.project, node).await;
    assert_no_scratch_table(destination).await;

    sql(destination, &["INSERT INTO other.t VALUES (1)"]).await;
    reader.wait_caught_up(node).await.unwrap();
    assert_eq!(scenario.assert_equal("other", &["t"]).await.unwrap(), 1);
    let mut client = source.client().await.unwrap();
    let copied = "SELECT COUNT(*) FROM information_schema.tables WHERE table_name = 'refused_construct_v1'";
    assert_eq!(client.query_count(copied).await.unwrap(), 0);
}
