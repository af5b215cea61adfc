//! Creates the producers and consumers of one cluster.

use std::{error::Error, sync::Arc};

use oms_core::Failure;
use rdkafka::{
    ClientConfig, ClientContext,
    client::{Client, OAuthToken},
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::KafkaError,
    producer::Producer as _,
};

use super::{connect, failure::failure, native::set_token, oauth::TokenCache};
use crate::{
    KafkaSettings,
    client::sink::producer::{DeliveryTracker, RdkafkaProducer},
};

/// Creates the clients of one cluster, which share its OAuth tokens. Cheap to share. All calls block.
#[derive(Clone, Debug)]
pub(crate) struct ClientFactory {
    pub(crate) settings: Arc<KafkaSettings>,
    tokens: Option<Arc<TokenCache>>,
}

impl ClientFactory {
    pub(crate) fn new(settings: KafkaSettings) -> Self {
        let tokens = settings
            .oauth
            .clone()
            .map(|oauth| TokenCache::new(oauth, settings.https_ca_pem.clone()));
        Self {
            settings: Arc::new(settings),
            tokens: tokens.map(Arc::new),
        }
    }

    /// Gives a client the current token, where there are tokens. librdkafka would ask only clients that are polled, and
    /// report a failure only as a time-out.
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
    pub(crate) fn producer(&self, config: &ClientConfig) -> Result<RdkafkaProducer, Failure> {
        let lane: RdkafkaProducer = config
            .create_with_context(DeliveryTracker::new(self.clone()))
            .map_err(|e| failure("opening a producer", e))?;
        self.authorize(lane.client())?;
        Ok(lane)
    }

    /// A reader of committed messages.
    pub(crate) fn reader(&self) -> Result<BaseConsumer<QuietConsumerContext>, Failure> {
        let reader: BaseConsumer<QuietConsumerContext> = connect::reader(&self.settings)
            .create_with_context(QuietConsumerContext(self.clone()))
            .map_err(|e| failure("opening a reader", e))?;
        self.authorize(reader.client())?;
        Ok(reader)
    }
}

/// A consumer context that ignores the error callback, because polling returns the same events. One of them is the
/// end of a partition, which is not an error.
pub(crate) struct QuietConsumerContext(pub(crate) ClientFactory);

impl ClientContext for QuietConsumerContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn error(&self, _: KafkaError, _: &str) {}

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.0.refresh()
    }
}

impl ConsumerContext for QuietConsumerContext {}
