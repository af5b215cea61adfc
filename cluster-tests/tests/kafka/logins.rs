//! Client certificates, OAuth and logins at schema registries, through the command line. Brokers and registry are real; the token
//! endpoint and the registry's check of the login are stand-ins.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use oms_proto::v1::{KafkaOptions, MessageDialect, MessageEncoding, MessageFormat, ProjectSpec, Steps};
use oms_testbed::{Authority, Listener, OmsNode, SchemaRegistry, TokenEndpoint};

use super::bed::{KafkaFixture, spec, updates};
use crate::wording::{HOLDS_PRIVATE_KEY, NO_REGISTRY_LOGIN, NOT_TRUSTED, TOKEN_ENDPOINT};

const ALL: Steps = Steps {
    schema: true,
    full: true,
    incremental: true,
    verification: false,
};
const COUNTERS: [&str; 3] = [
    "CREATE DATABASE shop",
    "CREATE TABLE shop.counters (id INT PRIMARY KEY, n INT NOT NULL)",
    "INSERT INTO shop.counters VALUES (0,0),(1,0),(2,0),(3,0),(4,0)",
];
const REGISTRY_PASSWORD: &str = "password-of-the-registry";

/// Runs a command in the bed's directory. What it printed, as an error if it failed.
fn omsnode(bed: &KafkaFixture, line: &str) -> Result<String, String> {
    let mut command = Command::new(OmsNode::binary().unwrap());
    command
        .current_dir(bed.folder.path())
        .args(
            line.split(' ')
                .map(|word| word.trim_matches('"').replace('+', " ")),
        )
        .env("OMSNODE_SERVER", bed.node.advertised())
        .env("OMSNODE_PASSWORD", TokenEndpoint::SECRET)
        .env("OMSNODE_REGISTRY_PASSWORD", REGISTRY_PASSWORD)
        .env("WRONG", "wrong");
    let output = tokio::task::block_in_place(|| command.output()).unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() {
        Ok(printed)
    } else {
        Err(printed)
    }
}

#[track_caller]
fn refused(bed: &KafkaFixture, line: &str, words: &[&str]) {
    let printed = omsnode(bed, line).unwrap_err();
    assert!(words.iter().all(|w| printed.contains(w)), "{line}: {printed}");
}

fn write(bed: &KafkaFixture, name: &str, text: &str) {
    std::fs::write(bed.folder.path().join(name), text).unwrap();
}

/// Writes `brokers.pem`, and `all.pem` with the authority of the stand-ins, too.
fn write_authorities(bed: &KafkaFixture) {
    let brokers = std::fs::read_to_string(bed.kafka.certificate()).unwrap();
    write(bed, "brokers.pem", &brokers);
    write(bed, "all.pem", &(brokers + &bed.kafka.authority().pem()));
}

fn to(destination: &str, kafka: KafkaOptions) -> ProjectSpec {
    ProjectSpec {
        destination: destination.to_owned(),
        ..spec(destination, ALL, kafka)
    }
}

fn holds(path: &Path, secret: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| holds(&entry.path(), secret)),
        Err(_) => std::fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(secret)),
    }
}

fn assert_hidden(bed: &KafkaFixture, secret: &str) {
    for line in ["datasource list -o json", "audit -o json"] {
        let printed = omsnode(bed, line).unwrap();
        assert!(
            printed.contains("kafka") && !printed.contains(secret),
            "{printed}"
        );
    }
    assert!(!bed.node.log().contains(secret));
    assert!(holds(bed.node.data(), "BEGIN CERTIFICATE") && !holds(bed.node.data(), secret));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_certificate_and_a_registry_login_are_used_and_kept_sealed_long() {
    let mut bed = KafkaFixture::start(1, &COUNTERS).await;
    let authority = bed.kafka.authority();
    let registry = SchemaRegistry::start().await.unwrap();
    let login = "writer:password-of-the-registry";
    let front = registry.behind_login(authority, login).await.unwrap();
    write_authorities(&bed);
    let (certificate, key) = authority.issue("oms").unwrap();
    let (stranger, strangers_key) = Authority::new("another").unwrap().issue("oms").unwrap();
    for (name, text) in [
        ("oms.pem", &certificate),
        ("oms.key", &key),
        ("both.pem", &format!("{certificate}{key}")),
        ("stranger.pem", &stranger),
        ("stranger.key", &strangers_key),
    ] {
        write(&bed, name, text);
    }
    let host = bed.kafka.bootstrap(Listener::MutualTls);
    let create = format!("datasource create mutual --kind kafka --host {host} --tls verify");
    let ours = "--tls-cert oms.pem --tls-key oms.key";
    refused(
        &bed,
        &format!("{create} {ours}"),
        &["OMS-DST-0003", NOT_TRUSTED, "--tls-ca FILE"],
    );
    let create = format!("{create} --tls-ca brokers.pem");
    for (options, words) in [
        ("--remarks none", ["OMS-DST-0002", "--tls-cert"]),
        (
            "--tls-cert stranger.pem --tls-key stranger.key",
            ["OMS-DST-0002", "--tls-cert"],
        ),
        ("--tls-cert oms.pem", ["OMS-API-0001", "--tls-key"]),
        (
            "--tls-cert both.pem --tls-key oms.key",
            ["OMS-API-0001", HOLDS_PRIVATE_KEY],
        ),
        (
            "--tls-cert oms.pem --tls-key stranger.key",
            ["OMS-MESSAGE-0006", "mismatch"],
        ),
    ] {
        refused(&bed, &format!("{create} {options}"), &words);
    }
    omsnode(&bed, &format!("{create} {ours}")).unwrap();

    let login = format!(
        "datasource update mutual --registry {} --registry-user writer",
        front.address()
    );
    refused(&bed, &login, &["OMS-MESSAGE-0011", "--tls-ca FILE"]);
    let login = format!("{login} --tls-ca all.pem");
    refused(
        &bed,
        &format!("{login} --registry-password-env WRONG"),
        &["OMS-MESSAGE-0010", "401"],
    );
    omsnode(&bed, &login).unwrap();
    omsnode(&bed, "datasource copy mutual copied").unwrap();

    let avro = |registry: String| KafkaOptions {
        format: MessageFormat::Debezium as i32,
        dialect: MessageDialect::Upstream as i32,
        encoding: MessageEncoding::Avro as i32,
        registry,
        ..Default::default()
    };
    // This other registry would take the login, which is not meant for it.
    let other = registry
        .behind_login(authority, "writer:password-of-the-registry")
        .await
        .unwrap();
    let project = bed.launch(to("mutual", avro(other.address()))).await;
    let (_, message) = project.wait_failed(&bed.node).await.unwrap();
    assert!(message.contains(NO_REGISTRY_LOGIN), "{message}");

    bed.node.kill().unwrap();
    bed.node.restart().await.unwrap();
    let project = bed.launch(to("copied", avro(front.address()))).await;
    bed.following(&project).await;
    assert!(bed.written("Topic_copied_counters") >= 5);
    let subjects = registry.get("/subjects").await.unwrap();
    assert!(subjects.contains("Topic_copied_counters-value"), "{subjects}");
    assert_hidden(&bed, REGISTRY_PASSWORD);
    assert_hidden(&bed, key.lines().nth(2).unwrap());

    let plain = bed.bootstrap();
    let removal = r#"--tls disable --tls-ca "" --tls-cert "" --registry "" --registry-user """#;
    omsnode(
        &bed,
        &format!("datasource update mutual --host {plain} {removal}"),
    )
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_renewed_long() {
    count_with_tokens(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_client_stops_its_project_long() {
    count_with_tokens(true).await;
}

async fn count_with_tokens(revokes: bool) {
    let bed = KafkaFixture::start(1, &COUNTERS).await;
    let endpoint = TokenEndpoint::start(bed.kafka.authority(), 10).await.unwrap();
    write_authorities(&bed);
    let create = format!(
        "datasource create oauth --kind kafka --host {} --tls verify --user oms --sasl oauthbearer --oauth-token-url {}",
        bed.kafka.bootstrap(Listener::OAuth),
        endpoint.url()
    );
    for (options, words) in [
        ("--tls-ca brokers.pem", ["OMS-DST-0003", TOKEN_ENDPOINT]),
        (
            "--tls-ca all.pem --password-env WRONG",
            ["OMS-DST-0002", "invalid_client"],
        ),
        (
            "--tls-ca all.pem --oauth-scope mail",
            ["OMS-DST-0002", "insufficient_scope"],
        ),
    ] {
        refused(&bed, &format!("{create} {options}"), &words);
    }
    omsnode(
        &bed,
        &format!("{create} --tls-ca all.pem --oauth-scope mail+kafka"),
    )
    .unwrap();
    let project = bed.launch(to("oauth", KafkaOptions::default())).await;
    bed.following(&project).await;
    let counting = bed.count(&["counters"]).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    let errors_logged = || bed.node.log().matches("OMS-DST-").count();
    let (issued, errors, end) = (
        endpoint.issued(),
        errors_logged(),
        Instant::now() + Duration::from_secs(120),
    );
    while endpoint.issued() < issued + 2 {
        assert!(Instant::now() < end, "no new tokens are asked for");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    project.wait_caught_up(&bed.node).await.unwrap();
    assert_eq!(
        errors_logged(),
        errors,
        "renewal interrupts nothing: {}",
        bed.node.log()
    );

    if revokes {
        endpoint.revoke(true);
        let (code, message) = project.wait_failed(&bed.node).await.unwrap();
        assert!(
            code == "OMS-DST-0002" && message.contains("invalid_client"),
            "{code} {message}"
        );
        endpoint.revoke(false);
        project.resume(&bed.node).await.unwrap().unwrap();
    }
    counting.end().await;
    project.wait_caught_up(&bed.node).await.unwrap();
    assert_eq!(
        updates(&bed.bootstrap(), "Topic_oauth_counters"),
        bed.counted("counters").await
    );
    assert_hidden(&bed, TokenEndpoint::SECRET);
    // How every unsigned token begins.
    assert_hidden(&bed, "eyJhbGciOiJub25lIn0");
}
