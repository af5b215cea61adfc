//! `tls: verify` with certificates of an authority: host names are checked, on both kinds of connection.

use std::{path::Path, process::Command};

use super::binlog_bed::BinlogFixture;
use oms_core::{ErrorCode, Secret, codes};
use oms_mysql_family::{
    capture::{BinlogCapture, CaptureOptions},
    connection::{ClientCertificate, Endpoint, Side, TlsMode, connect},
};
use oms_testbed::{ServerKind, ServerOptions};

fn openssl(folder: &Path, arguments: &str) {
    let done = Command::new("openssl")
        .args(arguments.split(' '))
        .current_dir(folder)
        .output()
        .expect("the program openssl");
    assert!(
        done.status.success(),
        "openssl {arguments}: {}",
        String::from_utf8_lossy(&done.stderr)
    );
}

const KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";

/// A certificate authority's own certificate.
fn authority(folder: &Path, name: &str) -> String {
    openssl(
        folder,
        &format!("req -x509 {KEY} -keyout {name}.key -out {name}.pem -days 30 -subj /CN={name}"),
    );
    std::fs::read_to_string(folder.join(format!("{name}.pem"))).unwrap()
}

/// A server's certificate for these names, signed by the authority.
fn signed(folder: &Path, authority: &str, name: &str, names: &str) {
    openssl(
        folder,
        &format!("req {KEY} -keyout {name}.key -out {name}.csr -subj /CN={name}"),
    );
    let extensions = format!("basicConstraints=CA:FALSE\nsubjectAltName={names}\n");
    std::fs::write(folder.join(format!("{name}.ext")), extensions).unwrap();
    openssl(
        folder,
        &format!(
            "x509 -req -in {name}.csr -CA {authority}.pem -CAkey {authority}.key -CAcreateserial -out {name}.pem \
             -days 30 -extfile {name}.ext"
        ),
    );
}

fn with_certificate(folder: &Path, name: &str) -> ServerOptions {
    let path = |file: &str| folder.join(file).to_string_lossy().into_owned();
    ServerOptions::source()
        .set("ssl_cert", &path(&format!("{name}.pem")))
        .set("ssl_key", &path(&format!("{name}.key")))
        .set("ssl_ca", &path("known.pem"))
}

/// The answer of both kinds of connection, which must agree: queries of either side, and the log.
async fn answer(bed: &BinlogFixture, endpoint: &Endpoint) -> Result<(), ErrorCode> {
    let position = bed.position().await;
    let as_source = connect(endpoint, Side::Source).await.map(drop);
    let as_destination = connect(endpoint, Side::Destination).await.map(drop);
    let options = CaptureOptions {
        server_id: 900_001,
        ..CaptureOptions::default()
    };
    let log = BinlogCapture::open(endpoint, &options, &position).await.map(drop);
    match (as_source, as_destination, log) {
        (Ok(()), Ok(()), Ok(())) => Ok(()),
        (Err(source), Err(destination), Err(log)) => {
            assert_eq!(
                destination.code(),
                codes::dst::CERTIFICATE_REFUSED,
                "{destination}"
            );
            assert_eq!(source.code(), log.code(), "{source}\n{log}");
            Err(source.code())
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_and_host_names_are_checked() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let known = authority(folder, "known");
    let stranger = authority(folder, "stranger");
    signed(folder, "known", "right", "DNS:localhost,IP:127.0.0.1");
    signed(folder, "known", "elsewhere", "DNS:db.example.com");
    let mut bed = BinlogFixture::start(ServerKind::MariaDb, with_certificate(folder, "right")).await;
    let at = |host: &str, ca: &str| Endpoint {
        host: host.to_owned(),
        tls: TlsMode::Verify,
        tls_ca_pem: ca.to_owned(),
        ..bed.endpoint.clone()
    };
    let (address, name) = (at("127.0.0.1", &known), at("localhost", &known));
    let strangers = at("127.0.0.1", &stranger);
    let public = at("127.0.0.1", "");
    assert_eq!(answer(&bed, &address).await, Ok(()));
    assert_eq!(answer(&bed, &name).await, Ok(()));
    let with_key = std::fs::read_to_string(folder.join("right.key")).unwrap() + &known;
    assert_eq!(answer(&bed, &at("127.0.0.1", &with_key)).await, Ok(()));
    for refused in [&strangers, &public] {
        assert_eq!(answer(&bed, refused).await, Err(codes::src::CERTIFICATE_REFUSED));
    }
    // Signed by the right authority, for another host.
    bed.server
        .restart_with(with_certificate(folder, "elsewhere"))
        .await
        .unwrap();
    assert_eq!(answer(&bed, &address).await, Err(codes::src::CERTIFICATE_REFUSED));
    let text = connect(&address, Side::Source).await.unwrap_err().to_string();
    assert!(text.contains("127.0.0.1"), "{text}");
    let any_host = |endpoint: &Endpoint| Endpoint {
        tls: TlsMode::VerifyCa,
        ..endpoint.clone()
    };
    assert_eq!(answer(&bed, &any_host(&address)).await, Ok(()));
    assert_eq!(
        answer(&bed, &any_host(&strangers)).await,
        Err(codes::src::CERTIFICATE_REFUSED)
    );
    // Encryption without the check still works.
    let unchecked = Endpoint {
        tls: TlsMode::Require,
        ..address
    };
    connect(&unchecked, Side::Source).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn old_certificates_work_and_only_prefer_falls_back_to_plain_text() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    // Without extensions it is a version 1 certificate.
    openssl(folder, "genrsa -traditional -out known.key 2048");
    openssl(folder, "req -new -key known.key -out known.csr -subj /CN=db");
    openssl(
        folder,
        "x509 -req -in known.csr -signkey known.key -out known.pem",
    );
    // This build of MySQL 5.7 has no TLS 1.2.
    for (kind, required) in [
        (ServerKind::MariaDb, Ok(())),
        (ServerKind::Mysql57, Err(codes::src::TLS_REQUIRED)),
    ] {
        let bed = BinlogFixture::start(kind, with_certificate(folder, "known")).await;
        let with = |tls| Endpoint {
            tls,
            ..bed.endpoint.clone()
        };
        assert_eq!(answer(&bed, &with(TlsMode::Prefer)).await, Ok(()), "{kind}");
        assert_eq!(bed.endpoint.tls_pin.is_set(), required.is_ok(), "{kind}");
        let connected = connect(&with(TlsMode::Require), Side::Source).await;
        assert_eq!(
            connected.map(drop).map_err(|failure| failure.code()),
            required,
            "{kind}"
        );
        assert!(
            connect(&with(TlsMode::Verify), Side::Source).await.is_err(),
            "{kind}"
        );

        // Once the data source has used TLS, both kinds of connection wait for it to come back.
        let pinned = with(TlsMode::Prefer).unpooled();
        pinned.tls_pin.set(true);
        let options = CaptureOptions {
            server_id: 900_002,
            ..CaptureOptions::default()
        };
        let queries = connect(&pinned, Side::Source).await.map(drop);
        let log = BinlogCapture::open(&pinned, &options, &bed.position().await).await;
        for outcome in [queries, log.map(drop)] {
            let expected = required.map_err(|_| codes::src::UNREACHABLE);
            assert_eq!(outcome.map_err(|failure| failure.code()), expected, "{kind}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_intermediate_certificate_is_enough_and_a_client_certificate_is_sent() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let read = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    authority(folder, "known");
    for (name, key) in [("issuing", "-newkey rsa:2048 -nodes"), ("sibling", KEY)] {
        let issue = "-CA known.pem -CAkey known.key -days 30 -addext basicConstraints=CA:TRUE";
        openssl(
            folder,
            &format!("req -x509 {key} -keyout {name}.key -out {name}.pem -subj /CN={name} {issue}"),
        );
    }
    signed(folder, "issuing", "server", "IP:127.0.0.1");
    signed(folder, "sibling", "client", "DNS:client");
    let bed = BinlogFixture::start(ServerKind::MariaDb, with_certificate(folder, "server")).await;

    let trusting = |ca: &str| Endpoint {
        tls: TlsMode::Verify,
        tls_ca_pem: read(ca),
        ..bed.endpoint.unpooled()
    };
    assert_eq!(answer(&bed, &trusting("issuing.pem")).await, Ok(()));
    assert_eq!(
        answer(&bed, &trusting("sibling.pem")).await,
        Err(codes::src::CERTIFICATE_REFUSED)
    );

    let mut admin = bed.server.client().await.unwrap();
    let user = &bed.endpoint.user;
    let without = trusting("issuing.pem");
    let chain = read("client.pem") + &read("sibling.pem");
    let certificate = |key: &str| ClientCertificate::from_pem(&chain, &Secret::new(read(key)));
    let with = Endpoint {
        tls_certificate: certificate("client.key").unwrap(),
        ..without.unpooled()
    };
    let position = bed.position().await;
    admin
        .query_drop(&format!("ALTER USER {user} REQUIRE X509"))
        .await
        .unwrap();

    let options = CaptureOptions {
        server_id: 900_002,
        ..CaptureOptions::default()
    };
    connect(&with, Side::Destination).await.unwrap();
    BinlogCapture::open(&with, &options, &position).await.unwrap();
    let refused = connect(&without, Side::Source).await.unwrap_err();
    assert_eq!(refused.code(), codes::src::ACCESS_DENIED);
    assert_eq!(
        certificate("server.key").unwrap_err().code(),
        codes::api::INVALID_ARGUMENT
    );
}
