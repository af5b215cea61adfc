//! Connection and producer settings of a RocketMQ cluster.

use std::time::Duration;

/// Where a RocketMQ cluster is and how messages are sent to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RocketmqSettings {
    /// `host:port` of each name server.
    pub name_servers: Vec<String>,
    /// The access credentials; `None`: requests are not signed.
    pub account: Option<Account>,
    /// The group that producers name.
    pub producer_group: String,
    /// The tag of messages.
    pub tag: String,
    /// How long a broker may take to answer for messages.
    pub send_timeout: Duration,
}

/// The access key and secret key that sign requests.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
// Without the secret.
#[debug("Account({})", self.access_key)]
pub struct Account {
    /// The access key: its name.
    pub access_key: String,
    /// The secret key, which signs requests and is never sent.
    pub secret_key: String,
}

impl RocketmqSettings {
    /// The group of producers where none is chosen.
    pub const USUAL_GROUP: &'static str = "OMS";
    /// The tag of messages where none is chosen.
    pub const USUAL_TAG: &'static str = "default_tag";
    /// How long a broker may take where nothing is chosen.
    pub const USUAL_TIMEOUT: Duration = Duration::from_millis(3_000);

    /// Name servers whose brokers ask nothing.
    pub fn new(name_servers: Vec<String>) -> Self {
        Self {
            name_servers,
            account: None,
            producer_group: Self::USUAL_GROUP.to_owned(),
            tag: Self::USUAL_TAG.to_owned(),
            send_timeout: Self::USUAL_TIMEOUT,
        }
    }
}
