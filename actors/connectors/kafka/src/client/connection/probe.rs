//! Probes a cluster's connectivity and features. Collects the failure reasons that librdkafka reports only through
//! its log and error callbacks.

use std::time::{Duration, Instant};

use oms_core::{Failure, codes};
use parking_lot::Mutex;
use rdkafka::{
    ClientContext,
    config::RDKafkaLogLevel,
    error::{KafkaError, RDKafkaErrorCode as Code},
    message::DeliveryResult,
    producer::{BaseProducer, Producer as _, ProducerContext},
};

use super::{clients::ClientFactory, connect, failure::failure, http::UNTRUSTED_CERTIFICATE_ADVICE};
use crate::OldBrokers;

/// How long the first attempt waits. Each further one waits twice as long.
const FIRST_WAIT: Duration = Duration::from_millis(1_500);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Far more events than a look causes.
const MAX_EVENTS: usize = 100_000;

/// The broker count and features that a probe found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaFacts {
    /// The number of live brokers.
    pub brokers: usize,
    /// Whether the brokers have transactions, as from 0.11 on.
    pub transactions: bool,
    /// Whether the brokers take zstd, as from 2.1 on. librdkafka sends others uncompressed batches instead.
    pub zstd: bool,
}

impl KafkaFacts {
    pub(crate) fn require_transactions(self) -> Result<(), Failure> {
        if self.transactions {
            return Ok(());
        }
        let what = "these brokers are older than 0.11 and have no transactions; create the data source with \
                    --broker-version 0.10 to deliver at least once";
        Err(Failure::new(codes::message::BROKER_REFUSED, what))
    }
}

#[derive(Default)]
struct ProbeObservations {
    transactions: bool,
    zstd: bool,
    /// The last refusal that will not pass, and the last other reason for which a connection ended.
    refusal: Option<Failure>,
    reason: Option<String>,
}

#[derive(Default)]
struct ProbeListener(Mutex<ProbeObservations>);

impl ClientContext for ProbeListener {
    /// librdkafka has no call for what brokers support.
    fn log(&self, _: RDKafkaLogLevel, facility: &str, line: &str) {
        let mut heard = self.0.lock();
        heard.transactions |= line.ends_with("Enabling feature IdempotentProducer");
        heard.zstd |= line.ends_with("Enabling feature ZSTD");
        if facility == "FAIL" {
            heard.reason = Some(line.split_once("]: ").map_or(line, |(_, rest)| rest).to_owned());
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        if let Some(refusal) = error.rdkafka_error_code().and_then(|code| refusal(code, reason)) {
            self.0.lock().refusal = Some(refusal);
        }
    }
}

impl ProducerContext for ProbeListener {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
}

/// The failure, if a connection ended for a reason that will not pass. The codes alone also stand for a broker that went away
/// during the handshake.
fn refusal(code: Code, reason: &str) -> Option<Failure> {
    let says = |phrases: &[&str]| phrases.iter().any(|w| reason.contains(w));
    let (code, advice) = if says(&["certificate verify failed"]) {
        let broker = reason.split_once(": ").map_or("", |(broker, _)| broker);
        return Some(Failure::new(
            codes::dst::TLS_REQUIRED,
            format!("broker {broker}: {UNTRUSTED_CERTIFICATE_ADVICE}"),
        ));
    } else if says(&["alert bad certificate", "alert certificate", "alert unknown ca"]) {
        (
            codes::dst::ACCESS_DENIED,
            "the brokers want a client certificate that they trust: give it with --tls-cert and --tls-key",
        )
    } else if code == Code::Authentication && says(&["Unsupported SASL mechanism"]) {
        (
            codes::dst::ACCESS_DENIED,
            "choose a mechanism of the brokers with --sasl (GSSAPI, which is Kerberos, is not supported)",
        )
    } else if code == Code::Authentication
        && says(&["Authentication failed", "\"status\"", "SASL authentication error"])
        && !says(&["Local: "])
    {
        (
            codes::dst::ACCESS_DENIED,
            "the brokers refuse the password or the token",
        )
    } else {
        return None;
    };
    Some(Failure::new(code, format!("{advice}: {reason}")))
}

/// Opens a new connection and asks for the brokers, for at most `bound`. Blocks.
pub(crate) fn probe_cluster(clients: &ClientFactory, bound: Duration) -> Result<KafkaFacts, Failure> {
    let mut config = connect::base(&clients.settings);
    config
        .set("debug", "feature")
        // Some brokers of 0.9 leave that request unanswered. It must time out before the probe does, to give the reason.
        .set("api.version.request.timeout.ms", "7000")
        .set_log_level(RDKafkaLogLevel::Debug);
    let client: BaseProducer<ProbeListener> = config
        .create_with_context(ProbeListener::default())
        .map_err(|e| failure("opening a client", e))?;
    clients.authorize(client.client())?;
    let (end, mut wait) = (Instant::now() + bound, FIRST_WAIT);
    loop {
        let left = end.saturating_duration_since(Instant::now());
        let found = client.client().fetch_metadata(None, wait.min(left));
        // The count is also that of the events that wait.
        for _ in (0..MAX_EVENTS).take_while(|_| client.in_flight_count() > 0) {
            client.poll(Duration::ZERO);
        }
        let mut heard = client.context().0.lock();
        let error = match found {
            Ok(found) => {
                return Ok(KafkaFacts {
                    brokers: found.brokers().len(),
                    transactions: heard.transactions,
                    zstd: heard.zstd,
                });
            }
            Err(error) => error,
        };
        if let Some(refusal) = heard.refusal.take() {
            return Err(refusal);
        }
        let mut doing = "looking at the brokers".to_owned();
        if let Some(reason) = &heard.reason {
            doing = format!("{doing} ({reason})");
            if reason.contains("ApiVersion") && clients.settings.old_brokers != Some(OldBrokers::V0_9) {
                doing.push_str("; check --tls, and give --broker-version 0.9 for brokers of that version");
            }
        }
        let failure = failure(&doing, error);
        if Instant::now() >= end || !failure.is_transient() {
            return Err(failure);
        }
        drop(heard);
        // An attempt may fail at once.
        std::thread::sleep(POLL_INTERVAL);
        wait = bound.min(wait * 2);
    }
}
