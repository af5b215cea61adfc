//! Tests the web console's forms for a message queue.

use oms_testbed::Listener;

use super::bed::KafkaFixture;
use crate::usage::console::browse;

#[tokio::test(flavor = "multi_thread")]
async fn a_project_to_kafka_is_made_in_the_browser_long() {
    let statements = [
        "CREATE DATABASE shop",
        "CREATE TABLE shop.items (id INT PRIMARY KEY)",
        "INSERT INTO shop.items SELECT seq FROM shop.seq_1_to_100",
    ];
    let bed = KafkaFixture::start(1, &statements).await;
    let url = format!("http://{}/", bed.node.address());
    let (certificate, key) = bed.kafka.authority().issue("oms").unwrap();
    let environment = [
        ("BROKERS", bed.kafka.bootstrap(Listener::MutualTls)),
        ("CA", std::fs::read_to_string(bed.kafka.certificate()).unwrap()),
        ("CERTIFICATE", certificate),
        ("KEY", key),
    ];
    browse(
        "kafka",
        &url,
        &environment.map(|(name, value)| (name.to_owned(), value)),
    );
}
