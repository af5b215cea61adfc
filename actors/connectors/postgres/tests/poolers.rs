//! Tests that PgBouncer works in session mode, and that no setting reaches its other clients in transaction mode.

use oms_core::{ErrorCode, codes::src};
use oms_proto::v1::Connection;
use oms_testbed::{PgBouncer, Postgres};
use tokio_postgres::{NoTls, SimpleQueryMessage};

async fn queries(server: &Postgres, pooler: &PgBouncer) -> Result<(), ErrorCode> {
    let connection = Connection {
        port: pooler.port().into(),
        ..server.connection()
    };
    let source = crate::source(&connection, server.password(), crate::options("p_pooled", []));
    source
        .log_retention()
        .await
        .map(drop)
        .map_err(|failure| failure.code())
}

/// The search path that an application gets from the pool.
async fn search_path(server: &Postgres, pooler: &PgBouncer) -> String {
    let settings = format!(
        "host=127.0.0.1 port={} user=oms password={} dbname=shop",
        pooler.port(),
        server.password()
    );
    let (client, connection) = tokio_postgres::connect(&settings, NoTls).await.unwrap();
    tokio::spawn(connection);

    let answers = client.simple_query("SHOW search_path").await.unwrap();
    let path = answers.iter().find_map(|answer| match answer {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    path.unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_pool_in_session_mode_is_used() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();

    for (mode, expected) in [("transaction", Err(src::SHARED_SESSION)), ("session", Ok(()))] {
        for setting in [
            "",
            "ignore_startup_parameters = options",
            "server_round_robin = 1\nmin_pool_size = 3",
        ] {
            let pooler = PgBouncer::start(&server, &[&format!("pool_mode = {mode}"), setting])
                .await
                .unwrap();
            assert_eq!(queries(&server, &pooler).await, expected, "{mode}, {setting}");
            assert_eq!(
                search_path(&server, &pooler).await,
                "\"$user\", public",
                "{mode}, {setting}"
            );
        }
    }

    let single = PgBouncer::start(&server, &["pool_mode = session", "default_pool_size = 1"])
        .await
        .unwrap();
    assert_eq!(queries(&server, &single).await, Ok(()));
}
