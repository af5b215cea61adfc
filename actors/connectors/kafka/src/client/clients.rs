//! Clients of one cluster.

use std::{error::Error, sync::Arc};

use oms_core::Failure;
use rdkafka::{
    ClientConfig, ClientContext,
    client::{Client, OAuthToken},
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::KafkaError,
    producer::Producer as _,
};

use super::{
    connect,
    failure::failure,
    native::set_token,
    oauth::Tokens,
    producer::{Deliveries, Lane},
};
use crate::KafkaSettings;

/// Makes the clients of one cluster, which share its tokens. Cheap to share. All calls block.
#[derive(Clone, Debug)]
pub(crate) struct Clients {
    pub(crate) settings: Arc<KafkaSettings>,
    tokens: Option<Arc<Tokens>>,
}

impl Clients {
    pub(crate) fn new(settings: KafkaSettings) -> Self {
        let tokens = settings
            .oauth
            .clone()
            .map(|oauth| Tokens::new(oauth, settings.https_ca_pem.clone()));
        Self {
            settings: Arc::new(settings),
            tokens: tokens.map(Arc::new),
        }
    }

    /// Gives a client the current token, where there are tokens. librdkafka would ask only clients that are polled, and
    /// tell a failure only as a time-out.
    pub(crate) fn authorize<C: ClientContext>(&self, client: &Client<C>) -> Result<(), Failure> {
        match &self.tokens {
            Some(tokens) => set_token(client, &tokens.current()?),
            None => Ok(()),
        }
    }

    /// The answer when librdkafka asks for a new token.
    pub(crate) fn refresh(&self) -> Result<OAuthToken, Box<dyn Error>> {
        let tokens = self.tokens.as_ref().ok_or("no token endpoint is set")?;
        Ok(tokens.current()?)
    }

    /// A producer. Nothing is fenced yet.
    pub(crate) fn producer(&self, config: &ClientConfig) -> Result<Lane, Failure> {
        let lane: Lane = config
            .create_with_context(Deliveries::new(self.clone()))
            .map_err(|e| failure("opening a producer", e))?;
        self.authorize(lane.client())?;
        Ok(lane)
    }

    /// A reader of committed messages.
    pub(crate) fn reader(&self) -> Result<BaseConsumer<Quiet>, Failure> {
        let reader: BaseConsumer<Quiet> = connect::reader(&self.settings)
            .create_with_context(Quiet(self.clone()))
            .map_err(|e| failure("opening a reader", e))?;
        self.authorize(reader.client())?;
        Ok(reader)
    }
}

/// What a reader is told beside its messages it is told again instead of one: the end of a partition, which is no error, among them.
pub(crate) struct Quiet(pub(super) Clients);

impl ClientContext for Quiet {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn error(&self, _: KafkaError, _: &str) {}

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.0.refresh()
    }
}

impl ConsumerContext for Quiet {}
