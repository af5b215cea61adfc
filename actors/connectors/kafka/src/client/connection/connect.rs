//! Builds librdkafka configurations for producers and consumers.

use oms_proto::v1::MessageCompression;
use rdkafka::ClientConfig;

use crate::{KafkaSettings, Mechanism, OldBrokers};

/// The configuration that all clients of a cluster share.
pub(crate) fn base(settings: &KafkaSettings) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &settings.bootstrap);
    config.set("client.id", "omsnode");
    // Brokers with default settings create a topic that a producer or an admin client asks about, without its settings.
    config.set("allow.auto.create.topics", "false");
    // A broker that comes back is found again soon.
    config.set("reconnect.backoff.max.ms", "2000");
    // A request without an answer closes its connection after a minute; this finds an idle one that is lost.
    config.set("socket.keepalive.enable", "true");
    let protocol = match (&settings.tls, settings.sasl.is_some() || settings.oauth.is_some()) {
        (None, false) => "plaintext",
        (Some(_), false) => "ssl",
        (None, true) => "sasl_plaintext",
        (Some(_), true) => "sasl_ssl",
    };
    config.set("security.protocol", protocol);
    if let Some(tls) = &settings.tls {
        if let Some(pem) = &tls.ca_pem {
            config.set("ssl.ca.pem", pem);
        }
        if tls.any_host {
            config.set("ssl.endpoint.identification.algorithm", "none");
        }
        if tls.unchecked {
            config.set("enable.ssl.certificate.verification", "false");
        }
    }
    if let Some(certificate) = &settings.certificate {
        config.set("ssl.certificate.pem", &certificate.chain_pem);
        config.set("ssl.key.pem", certificate.key_pem.expose());
    }
    if settings.old_brokers == Some(OldBrokers::V0_9) {
        config.set("api.version.request", "false");
        config.set("broker.version.fallback", "0.9.0.1");
        // librdkafka unpacks metadata into four times its size, too little for 0.9's short answers about a topic with a short name.
        // With a rack it takes five times; the rack is never sent to 0.9.
        config.set("client.rack", "none");
    }
    if settings.oauth.is_some() {
        config.set("sasl.mechanisms", "OAUTHBEARER");
    } else if let Some(sasl) = &settings.sasl {
        let mechanism = match sasl.mechanism {
            Mechanism::Plain => "PLAIN",
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::ScramSha512 => "SCRAM-SHA-512",
        };
        config.set("sasl.mechanisms", mechanism);
        config.set("sasl.username", &sasl.user);
        config.set("sasl.password", &sasl.password);
    }
    config
}

/// A producer of one transactional id. Idempotent and with `acks=all`, as transactions demand; librdkafka then keeps the
/// order of a partition through retries.
pub(crate) fn producer(settings: &KafkaSettings, transactional_id: &str, batch_bytes: u64) -> ClientConfig {
    let mut config = sender(settings);
    config.set("transactional.id", transactional_id);
    config.set("batch.size", batch_bytes.to_string());
    config.set(
        "transaction.timeout.ms",
        settings.transaction_timeout_ms.to_string(),
    );
    // Below the transaction's own bound, so that a message's error is reported before the brokers give the transaction up.
    let bound = settings.transaction_timeout_ms.min(60_000);
    config.set("delivery.timeout.ms", bound.to_string());
    config
}

/// A producer for brokers without idempotence, where a second request under way could overtake a retry of the first.
pub(crate) fn plain_producer(settings: &KafkaSettings) -> ClientConfig {
    let mut config = sender(settings);
    config.set("acks", "all");
    config.set("max.in.flight", "1");
    config.set("delivery.timeout.ms", "30000");
    config
}

/// The configuration that all producers share.
pub(crate) fn sender(settings: &KafkaSettings) -> ClientConfig {
    let mut config = base(settings);
    if settings.compression != MessageCompression::Unspecified {
        config.set("compression.type", settings.compression.name());
    }
    // Larger requests cost brokers less. The end of a transaction does not wait for it (`native::flush_and_wait`).
    config.set("linger.ms", "20");
    // Enough small messages for all partitions to fill their requests: more take memory and make nothing faster.
    config.set("queue.buffering.max.messages", "32768");
    config.set("queue.buffering.max.kbytes", "65536");
    // How large a message may be is said by the topic, not here; only the queue bounds it.
    config.set("message.max.bytes", "60000000");
    config
}

/// A reader of one topic's committed messages.
pub(crate) fn reader(settings: &KafkaSettings) -> ClientConfig {
    let mut config = base(settings);
    config.set("group.id", "omsnode-positions");
    config.set("enable.auto.commit", "false");
    config.set("isolation.level", "read_committed");
    config.set("enable.partition.eof", "true");
    config.set("auto.offset.reset", "earliest");
    // The end of a topic is only reported with an answer, and a broker that has nothing waits so long with it.
    config.set("fetch.wait.max.ms", "10");
    config
}
