//! The RocketMQ client: requests to name servers and brokers.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use oms_core::{Failure, codes};
use parking_lot::Mutex;
use serde::Deserialize;

use super::{
    failure::{refused, require_success},
    message::{OutgoingMessage, StoredMessage, batch, parse_stored},
    remoting::{ConnectionPool, Request, Response, code, standard_json},
    route::{BrokerGroup, Queue, Route},
};
use crate::RocketmqSettings;

/// How long an answer to a question may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long is tried again what a broker refused because it had too much to do, and how often.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const BUSY_PAUSE: Duration = Duration::from_millis(20);
/// Readers and writers.
const READ_WRITE_PERMISSION: u32 = 6;
/// A group that every broker knows.
const CONSUMER_GROUP: &str = "TOOLS_CONSUMER";
/// The request says itself what it wants to read.
const SUBSCRIPTION_FLAG: u32 = 4;
/// Messages asked for at a time. Brokers give fewer.
const MESSAGES_PER_PULL: u32 = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClusterInfo {
    #[serde(default)]
    broker_addr_table: BTreeMap<String, BrokerGroup>,
}

/// A cluster: name servers, and the brokers that they know.
#[derive(Debug)]
pub(crate) struct Cluster {
    network: ConnectionPool,
    producer_group: String,
    send_timeout: Duration,
    /// Addresses of masters by the brokers' names.
    masters: Mutex<HashMap<String, String>>,
}

impl Cluster {
    pub(crate) fn new(settings: &RocketmqSettings) -> Self {
        Self {
            network: ConnectionPool::new(settings.name_servers.clone(), settings.account.clone()),
            producer_group: settings.producer_group.clone(),
            send_timeout: settings.send_timeout,
            masters: Mutex::default(),
        }
    }

    /// The brokers that take messages, by name. At least one.
    pub(crate) async fn masters(&self) -> Result<BTreeMap<String, String>, Failure> {
        let doing = "looking at the cluster";
        let answer = self
            .network
            .ask_name_server(Request::new(code::GET_CLUSTER), CALL_TIMEOUT)
            .await?;
        let info: ClusterInfo = read_json(doing, &require_success(doing, answer)?)?;
        let masters: BTreeMap<_, _> = info
            .broker_addr_table
            .values()
            .filter_map(|b| Some((b.name().to_owned(), b.master()?.to_owned())))
            .collect();
        if masters.is_empty() {
            let what = "the name server knows no broker that takes messages";
            return Err(Failure::new(codes::dst::UNREACHABLE, what));
        }
        *self.masters.lock() = masters.clone().into_iter().collect();
        Ok(masters)
    }

    async fn address(&self, broker: &str) -> Result<String, Failure> {
        let known = self.masters.lock().get(broker).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        self.masters().await?.remove(broker).ok_or_else(|| {
            Failure::new(
                codes::dst::UNREACHABLE,
                format!("broker `{broker}` is not known to the name server"),
            )
        })
    }

    /// Asks the master of a broker's name.
    async fn call_master(
        &self,
        broker: &str,
        request: Request,
        bound: Duration,
    ) -> Result<Response, Failure> {
        let address = self.address(broker).await?;
        let answer = self.network.call(&address, request, bound).await;
        // Another may have become the master.
        if answer.as_ref().map_or(true, |a| a.code != code::SUCCESS) {
            self.masters.lock().remove(broker);
        }
        answer
    }

    /// Where a topic is; `None` if no broker that runs has it.
    pub(crate) async fn route(&self, topic: &str) -> Result<Option<Route>, Failure> {
        let doing = format!("looking for topic `{topic}`");
        let request = Request::new(code::GET_ROUTE)
            .with("topic", topic)
            .with("acceptStandardJsonOnly", true);
        let answer = self.network.ask_name_server(request, CALL_TIMEOUT).await?;
        if answer.code == code::TOPIC_MISSING {
            return Ok(None);
        }
        read_json(&doing, &require_success(&doing, answer)?).map(Some)
    }

    /// Creates a topic on one broker.
    pub(crate) async fn create_topic(&self, broker: &str, topic: &str, queues: u32) -> Result<(), Failure> {
        let doing = format!("creating topic `{topic}` on broker `{broker}`");
        let request = Request::new(code::UPDATE_AND_CREATE_TOPIC)
            .with("topic", topic)
            .with("defaultTopic", "TBW102")
            .with("readQueueNums", queues)
            .with("writeQueueNums", queues)
            .with("perm", READ_WRITE_PERMISSION)
            .with("topicFilterType", "SINGLE_TAG")
            .with("topicSysFlag", 0)
            .with("order", false);
        require_success(&doing, self.call_master(broker, request, CALL_TIMEOUT).await?)?;
        Ok(())
    }

    /// Removes a topic from all brokers and name servers. It need not be there.
    pub(crate) async fn delete_topic(&self, topic: &str) -> Result<(), Failure> {
        let doing = format!("removing topic `{topic}`");
        for broker in self.masters().await?.keys() {
            let request = Request::new(code::DELETE_TOPIC_IN_BROKER).with("topic", topic);
            let answer = self.call_master(broker, request, CALL_TIMEOUT).await?;
            if answer.code != code::TOPIC_MISSING {
                require_success(&doing, answer)?;
            }
        }
        for server in self.network.name_servers() {
            let request = Request::new(code::DELETE_TOPIC_IN_NAME_SERVER).with("topic", topic);
            require_success(&doing, self.network.call(server, request, CALL_TIMEOUT).await?)?;
        }
        Ok(())
    }

    /// Sends messages to one queue, in order and all or none. Returns the place of the first.
    ///
    /// # Errors
    /// `OMS-MESSAGE-0005` when they are too large together. After `OMS-DST-0001` and `OMS-DST-0007` they may be there.
    pub(crate) async fn send(
        &self,
        topic: &str,
        queue: &Queue,
        messages: &[OutgoingMessage],
    ) -> Result<i64, Failure> {
        let doing = || {
            format!(
                "sending to queue {} of topic `{topic}` on broker `{}`",
                queue.id, queue.broker
            )
        };
        let (number, body, properties) = match messages {
            [one] => (code::SEND_MESSAGE, one.body.clone(), one.properties.clone()),
            many => (code::SEND_BATCH_MESSAGE, batch(many), String::new()),
        };
        // Names of one letter: group, topic, the topic that new ones are made after, its queues, queue, bits, time, flag, properties,
        // times consumed again, unit mode, batch.
        let request = Request::new(number)
            .with("a", &self.producer_group)
            .with("b", topic)
            .with("c", "TBW102")
            .with("d", 4)
            .with("e", queue.id)
            .with("f", 0)
            .with("g", now_ms())
            .with("h", 0)
            .with("i", properties)
            .with("j", 0)
            .with("k", false)
            .with("m", number == code::SEND_BATCH_MESSAGE)
            .body(body);
        let end = tokio::time::Instant::now() + BUSY_TIMEOUT;
        loop {
            let answer = self
                .call_master(&queue.broker, request.clone(), self.send_timeout)
                .await
                .map_err(|f| f.context(doing()))?;
            // A broker that says so has not taken the messages.
            let busy = matches!(answer.code, code::SYSTEM_BUSY | code::FLOW_CONTROL);
            if busy && tokio::time::Instant::now() < end {
                tokio::time::sleep(BUSY_PAUSE).await;
                continue;
            }
            let answer = require_success(&doing(), answer)?;
            return answer.number("queueOffset").ok_or_else(|| {
                Failure::new(
                    codes::message::BROKER_REFUSED,
                    format!("{}: no place is told", doing()),
                )
            });
        }
    }

    /// The places where a queue begins and ends, as far as readers see it.
    pub(crate) async fn bounds(&self, topic: &str, queue: &Queue) -> Result<(i64, i64), Failure> {
        Ok((
            self.offset(code::GET_MIN_OFFSET, topic, queue).await?,
            self.end(topic, queue).await?,
        ))
    }

    /// The offset after the last message that readers see.
    pub(crate) async fn end(&self, topic: &str, queue: &Queue) -> Result<i64, Failure> {
        self.offset(code::GET_MAX_OFFSET, topic, queue).await
    }

    async fn offset(&self, number: i32, topic: &str, queue: &Queue) -> Result<i64, Failure> {
        let doing = format!("looking at topic `{topic}` on broker `{}`", queue.broker);
        let request = Request::new(number)
            .with("topic", topic)
            .with("queueId", queue.id);
        let answer = require_success(
            &doing,
            self.call_master(&queue.broker, request, CALL_TIMEOUT).await?,
        )?;
        answer.number("offset").ok_or_else(|| {
            Failure::new(
                codes::message::BROKER_REFUSED,
                format!("{doing}: no place is told"),
            )
        })
    }

    /// Some messages of a queue from an offset on, and the next offset. `None`: its end is reached.
    pub(crate) async fn read(
        &self,
        topic: &str,
        queue: &Queue,
        from: i64,
    ) -> Result<Option<(Vec<StoredMessage>, i64)>, Failure> {
        let doing = format!("reading topic `{topic}` on broker `{}`", queue.broker);
        let request = Request::new(code::PULL_MESSAGE)
            .with("consumerGroup", CONSUMER_GROUP)
            .with("topic", topic)
            .with("queueId", queue.id)
            .with("queueOffset", from)
            .with("maxMsgNums", MESSAGES_PER_PULL)
            .with("sysFlag", SUBSCRIPTION_FLAG)
            .with("commitOffset", 0)
            .with("suspendTimeoutMillis", 0)
            .with("subscription", "*")
            .with("expressionType", "TAG")
            .with("subVersion", 0);
        let answer = self.call_master(&queue.broker, request, CALL_TIMEOUT).await?;
        let next = answer.number("nextBeginOffset").unwrap_or(from);
        match answer.code {
            code::SUCCESS => {
                let found = parse_stored(answer.body).map_err(|what| {
                    Failure::new(codes::message::BROKER_REFUSED, format!("{doing}: {what}"))
                })?;
                Ok(Some((found, next)))
            }
            // The requested messages were removed or never existed: the queue continues at another offset.
            code::PULL_RETRY | code::PULL_OFFSET_MOVED if next > from => Ok(Some((Vec::new(), next))),
            code::PULL_NOT_FOUND | code::PULL_RETRY | code::PULL_OFFSET_MOVED => Ok(None),
            _ => Err(refused(&doing, &answer)),
        }
    }

    /// The version that a broker reports.
    pub(crate) async fn version(&self, broker: &str) -> Result<Option<String>, Failure> {
        #[derive(Deserialize)]
        struct Table {
            table: BTreeMap<String, String>,
        }
        let doing = format!("asking broker `{broker}` for its version");
        let request = Request::new(code::GET_BROKER_RUNTIME_INFO);
        let answer = require_success(&doing, self.call_master(broker, request, CALL_TIMEOUT).await?)?;
        let mut told: Table = read_json(&doing, &answer)?;
        Ok(told.table.remove("brokerVersionDesc"))
    }

    /// The largest message that a broker takes, in bytes.
    pub(crate) async fn largest_message(&self, broker: &str) -> Result<Option<u64>, Failure> {
        let doing = format!("reading the settings of broker `{broker}`");
        let request = Request::new(code::GET_BROKER_CONFIG);
        let answer = require_success(&doing, self.call_master(broker, request, CALL_TIMEOUT).await?)?;
        let text = String::from_utf8_lossy(&answer.body);
        Ok(text
            .lines()
            .find_map(|line| line.strip_prefix("maxMessageSize=")?.trim().parse().ok()))
    }
}

/// When a message is born, for those who look at it.
fn now_ms() -> u128 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |t| t.as_millis())
}

fn read_json<T: serde::de::DeserializeOwned>(doing: &str, answer: &Response) -> Result<T, Failure> {
    serde_json::from_slice(&standard_json(&answer.body)).map_err(|e| {
        let what = format!("{doing}: an answer that cannot be read");
        Failure::new(codes::message::BROKER_REFUSED, what).with_source(e)
    })
}
