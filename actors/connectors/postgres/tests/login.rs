//! Tests password authentication and TLS, on query and replication connections.

use oms_connector::{Connector as _, Credentials};
use oms_core::{ErrorCode, Secret, codes::src};
use oms_postgres::PostgresConnector;
use oms_proto::v1::{Connection, TlsMode};
use oms_testbed::Postgres;

/// Opens both kinds of connections.
async fn connects(connection: &Connection, password: &str) -> Result<(), ErrorCode> {
    let source = crate::source(connection, password, crate::options("p_login", []));
    let connecting = async {
        source.prepare().await?;
        source
            .open_capture(&source.start_position().await?)
            .await?
            .next()
            .await
    };
    connecting.await.map(drop).map_err(|failure| failure.code())
}

/// Tests the connection of a data source that has used TLS or not, and says whether it has afterwards.
async fn probes(connection: &Connection, password: &str, has_used_tls: bool) -> Result<bool, ErrorCode> {
    let credentials = Credentials::from(Secret::new(password));
    credentials.tls_pin.set(has_used_tls);

    let database = PostgresConnector.open(connection, &credentials).unwrap();
    database.probe().await.map_err(|failure| failure.code())?;
    Ok(credentials.tls_pin.is_set())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_method_and_mode() {
    let mut server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let (plain, password) = (server.connection(), server.password().to_owned());
    let with = |tls: TlsMode, host: &str, ca: &str| Connection {
        tls: tls as i32,
        host: host.to_owned(),
        tls_ca_pem: ca.to_owned(),
        ..plain.clone()
    };
    assert_eq!(
        connects(&with(TlsMode::Prefer, "127.0.0.1", ""), &password).await,
        Ok(())
    );
    assert_eq!(
        connects(&with(TlsMode::Require, "127.0.0.1", ""), &password).await,
        Err(src::TLS_REQUIRED)
    );
    let prefer = with(TlsMode::Prefer, "127.0.0.1", "");
    assert_eq!(probes(&prefer, &password, false).await, Ok(false));
    assert_eq!(probes(&prefer, &password, true).await, Err(src::UNREACHABLE));
    assert_eq!(connects(&plain, "wrong").await, Err(src::ACCESS_DENIED));
    assert_eq!(
        connects(
            &Connection {
                database: "none".to_owned(),
                ..plain.clone()
            },
            &password
        )
        .await,
        Err(src::ACCESS_DENIED)
    );

    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
    server.write("data/server.crt", &own.cert.pem()).unwrap();
    server
        .write("data/server.key", &own.signing_key.serialize_pem())
        .unwrap();
    server
        .superuser()
        .await
        .unwrap()
        .execute("ALTER SYSTEM SET ssl = on")
        .await
        .unwrap();
    for (method, stored) in [
        ("scram-sha-256", "scram-sha-256"),
        ("md5", "md5"),
        ("password", "md5"),
    ] {
        server
            .superuser()
            .await
            .unwrap()
            .execute(&format!(
                "SET password_encryption = '{stored}'; ALTER ROLE oms PASSWORD '{password}'"
            ))
            .await
            .unwrap();
        server
            .write(
                "data/pg_hba.conf",
                &format!(
                    "host all postgres 127.0.0.1/32 scram-sha-256\nhostssl all oms 127.0.0.1/32 {method}"
                ),
            )
            .unwrap();
        server.restart().await.unwrap();
        assert_eq!(
            connects(&with(TlsMode::Verify, "127.0.0.1", &own.cert.pem()), &password).await,
            Ok(()),
            "{method}"
        );
    }
    assert_eq!(
        connects(&with(TlsMode::Require, "127.0.0.1", ""), &password).await,
        Ok(())
    );
    assert_eq!(probes(&prefer, &password, false).await, Ok(true));
    assert_eq!(connects(&plain, &password).await, Err(src::ACCESS_DENIED));
    for (host, ca) in [("127.0.0.1", other.cert.pem()), ("localhost", own.cert.pem())] {
        assert_eq!(
            connects(&with(TlsMode::Verify, host, &ca), &password).await,
            Err(src::CERTIFICATE_REFUSED)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_protocol_is_named() {
    let server = oms_testbed::Server::start(
        oms_testbed::ServerKind::MariaDb,
        oms_testbed::ServerOptions::destination(),
    )
    .await
    .unwrap();
    let connection = Connection {
        host: server.host().to_owned(),
        port: server.port().into(),
        user: "oms".to_owned(),
        database: "shop".to_owned(),
        tls: TlsMode::Prefer as i32,
        ..Connection::default()
    };
    assert_eq!(connects(&connection, "").await, Err(src::NOT_POSTGRES));
}
