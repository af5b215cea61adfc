//! The transactional producer of one apply worker.

use std::{
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{Failure, LaneId, LaneState, Message, MessageProducer, codes};
use parking_lot::Mutex;
use rdkafka::{
    ClientContext,
    client::OAuthToken,
    error::{KafkaError, RDKafkaErrorCode},
    message::{DeliveryResult, Message as _},
    producer::{NoCustomPartitioner, Producer, ProducerContext, ThreadedProducer},
};

use super::{
    claim::ClaimContext,
    delivery_order::DeliveryOrder,
    handover::{hand_over, send},
    positions::note_key,
};
use crate::client::connection::{
    clients::ClientFactory,
    failure::{failure, is_fence, refused},
    native::flush_and_wait,
};

/// How long one call to the brokers may take.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the messages of a transaction that is given up may take to arrive.
const HEARD_WITHIN: Duration = Duration::from_secs(5);

/// The producer context that receives delivery reports. Keeps the first message error, which is more specific than
/// the transaction's error.
#[derive(Debug)]
pub(crate) struct DeliveryTracker {
    clients: ClientFactory,
    /// The number of the next message that is handed over.
    next: AtomicUsize,
    /// Where brokers do not keep the order themselves.
    order: Option<Mutex<DeliveryOrder>>,
    /// Whether a message was ever lost, or stored after a later one.
    spoiled: AtomicBool,
    first: Mutex<Option<(RDKafkaErrorCode, String)>>,
    /// The partition to which messages are placed, and where the first of them is.
    placing: Mutex<Option<PlacementWatch>>,
}

#[derive(Debug)]
struct PlacementWatch {
    topic: Arc<str>,
    partition: i32,
    first: Option<i64>,
}

impl DeliveryTracker {
    pub(crate) fn new(clients: ClientFactory) -> Self {
        Self {
            order: clients.settings.old_brokers.map(|_| Mutex::default()),
            clients,
            next: AtomicUsize::default(),
            spoiled: AtomicBool::default(),
            first: Mutex::default(),
            placing: Mutex::default(),
        }
    }

    /// The first of so many numbers for messages that are handed over.
    pub(crate) fn take_numbers(&self, count: usize) -> usize {
        self.next.fetch_add(count, Ordering::Relaxed)
    }

    /// Fails unless all messages that are answered for were stored, and in order.
    pub(crate) fn all_stored(&self, doing: &str) -> Result<(), Failure> {
        match &*self.first.lock() {
            Some((code, topic)) => Err(refused(&format!("{doing}, to topic `{topic}`"), *code)),
            None if self.spoiled.load(Ordering::SeqCst) => Err(Failure::new(
                codes::dst::TRANSIENT,
                format!("{doing}: some were given up or stored out of order, and are sent again"),
            )),
            None => Ok(()),
        }
    }
}

impl ClientContext for DeliveryTracker {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.clients.refresh()
    }
}

impl ProducerContext<NoCustomPartitioner> for DeliveryTracker {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        let is_stored = match (result, &self.order) {
            (Ok(message), Some(order)) => {
                order
                    .lock()
                    .is_kept_by(message.topic(), message.partition(), number)
            }
            (result, _) => result.is_ok(),
        };
        if !is_stored {
            self.spoiled.store(true, Ordering::SeqCst);
        }
        if let Ok(message) = result
            && let Some(placing) = self.placing.lock().as_mut()
            && placing.partition == message.partition()
            && *placing.topic == *message.topic()
        {
            let before = placing.first.unwrap_or(i64::MAX);
            placing.first = Some(before.min(message.offset()));
        }
        if let Err((error, message)) = result
            && let Some(code) = error.rdkafka_error_code()
            // Swept away with a transaction that has failed for another reason.
            && !matches!(code, RDKafkaErrorCode::PurgeQueue | RDKafkaErrorCode::PurgeInflight)
        {
            let mut first = self.first.lock();
            first.get_or_insert_with(|| (code, message.topic().to_owned()));
        }
    }
}

/// Why a message is not taken. A transaction that has failed takes none and does not say why, but says it when it is to be committed, which
/// cannot be done any more.
fn rejection_cause(lane: &RdkafkaProducer, error: KafkaError) -> KafkaError {
    match &error {
        KafkaError::MessageProduction(RDKafkaErrorCode::State) => {
            lane.commit_transaction(CALL_TIMEOUT).err().unwrap_or(error)
        }
        _ => error,
    }
}

/// A librdkafka producer. With transactions, there is one per transactional id.
pub(crate) type RdkafkaProducer = ThreadedProducer<DeliveryTracker>;

/// Sends messages to one partition, to which nothing else is under way, and waits until they are there. Answers with the offset
/// of the first. Blocks.
pub(crate) fn place(lane: &RdkafkaProducer, messages: &[Message]) -> Result<u64, KafkaError> {
    let Some(first) = messages.first() else {
        return Ok(0);
    };
    *lane.context().placing.lock() = Some(PlacementWatch {
        topic: first.topic.clone(),
        partition: i32::try_from(first.partition).unwrap_or(i32::MAX),
        first: None,
    });
    for m in messages {
        let value = m.value.as_deref();
        send(lane, &m.topic, m.partition, &m.key, value, &m.headers)?;
    }
    lane.flush(flush_and_wait(lane, CALL_TIMEOUT))?;
    let placed = lane.context().placing.lock().take().and_then(|p| p.first);
    // Else a delivery failed, which is reported with the error.
    let lost = KafkaError::MessageProduction(RDKafkaErrorCode::MessageTimedOut);
    placed.and_then(|at| u64::try_from(at).ok()).ok_or(lost)
}

/// Ends what earlier producers of the id have under way and fences them. `topic` is one that they write to. Blocks.
pub(crate) fn initialize(lane: &RdkafkaProducer, topic: &str) -> Result<(), Failure> {
    // Without a connection librdkafka looks for the coordinator again only after half a second. The first question connects, and
    // its answer replaces that connection by those to the brokers it names; the second one waits for one of them.
    let ask = || lane.client().fetch_metadata(Some(topic), CALL_TIMEOUT);
    ask()
        .and_then(|_| ask())
        .and_then(|_| lane.init_transactions(CALL_TIMEOUT))
        .map_err(|e| failure("beginning to write transactions", e))
}

/// The producer of one apply worker. It can write until a later claim fences it.
pub(crate) struct LaneProducer {
    shared: Arc<ClaimContext>,
    lane: Option<Arc<RdkafkaProducer>>,
    id: LaneId,
}

impl LaneProducer {
    pub(crate) fn new(shared: Arc<ClaimContext>, lane: Arc<RdkafkaProducer>, id: LaneId) -> Self {
        Self {
            shared,
            lane: Some(lane),
            id,
        }
    }

    fn lane(&self) -> Result<Arc<RdkafkaProducer>, Failure> {
        self.lane.clone().ok_or_else(|| {
            Failure::new(
                codes::apply::INTERNAL,
                format!("lane {} was used after an error", self.id.0),
            )
        })
    }

    /// Runs a call that blocks. After an error the producer is unusable.
    async fn call<T: Send + 'static>(
        &mut self,
        doing: &'static str,
        work: impl FnOnce(&RdkafkaProducer, &ClaimContext) -> Result<T, KafkaError> + Send + 'static,
    ) -> Result<T, Failure> {
        let lane = self.lane()?;
        let (shared, deliveries) = (self.shared.clone(), Arc::clone(lane.context()));
        let done = tokio::task::spawn_blocking(move || {
            let error = match work(&lane, &shared) {
                Ok(value) => return Ok(value),
                Err(error) => rejection_cause(&lane, error),
            };
            if is_fence(&error) {
                return Err(shared.fencing_cause());
            }
            Err(match &*lane.context().first.lock() {
                Some((code, topic)) => refused(&format!("{doing}, to topic `{topic}`"), *code),
                None => failure(doing, error),
            })
        })
        .await
        .map_err(|e| Failure::new(codes::apply::INTERNAL, doing).with_source(e))
        .flatten();
        let Err(failure) = done else { return done };
        self.lane = None;
        let first = deliveries.first.lock().take();
        Err(match first {
            Some((_, topic)) if failure.code() == codes::message::TOO_LARGE => {
                let ClaimContext {
                    sink, batch_bytes, ..
                } = &*self.shared;
                sink.shrink_batches(&topic, *batch_bytes, failure).await
            }
            _ => failure,
        })
    }

    async fn end(&mut self) -> Result<(), Failure> {
        self.call("committing a transaction", |lane, _| {
            lane.commit_transaction(flush_and_wait(lane, CALL_TIMEOUT))
        })
        .await
        .map_err(|failure| {
            // A request that timed out may have taken effect.
            if failure.code() == codes::dst::TRANSIENT || failure.code() == codes::dst::UNREACHABLE {
                Failure::new(codes::apply::COMMIT_UNKNOWN, failure.detail().to_owned()).with_source(failure)
            } else {
                failure
            }
        })
    }
}

#[async_trait]
impl MessageProducer for LaneProducer {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.call("beginning a transaction", |lane, _| lane.begin_transaction())
            .await
    }

    async fn write(&mut self, messages: Vec<Message>) -> Result<(), Failure> {
        let lane = self.lane()?;
        match hand_over(&lane, &messages).await {
            Ok(()) => Ok(()),
            // Finding out why may block.
            Err(error) => self.call("writing messages", move |_, _| Err(error)).await,
        }
    }

    /// Nothing else is under way to the partition: what was placed before is there.
    async fn place(&mut self, messages: &[Message]) -> Result<u64, Failure> {
        let messages = messages.to_vec();
        self.call("placing messages", move |lane, _| place(lane, &messages))
            .await
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        let state = serde_json::to_vec(state)
            .map_err(|e| Failure::new(codes::apply::INTERNAL, "writing a lane's state").with_source(e))?;
        let key = self.id.0.to_string();
        self.call("writing a lane's state", move |lane, shared| {
            send(lane, &shared.topic, 0, key.as_bytes(), Some(&state), &[])
        })
        .await?;
        self.end().await
    }

    async fn commit_notes(&mut self, notes: &[(String, Option<Bytes>)]) -> Result<(), Failure> {
        let notes = notes.to_vec();
        self.call("writing notes", move |lane, shared| {
            notes.iter().try_for_each(|(name, note)| {
                let key = note_key(name);
                send(lane, &shared.topic, 0, key.as_bytes(), note.as_deref(), &[])
            })
        })
        .await?;
        self.end().await
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.call("giving a transaction up", |lane, _| {
            // Brokers refuse to end a transaction that they have not heard of yet, and librdkafka does not wait for that
            // (its issue 4849). Once its messages are there they have. That they do not arrive is no reason to keep it.
            flush_and_wait(lane, HEARD_WITHIN);
            lane.abort_transaction(CALL_TIMEOUT)
        })
        .await
    }
}
