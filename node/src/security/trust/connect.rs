//! Opens connections to other nodes, with mutual TLS once all nodes support it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use http::Uri;
use hyper_util::rt::TokioIo;
use oms_meta::MetaState;
use oms_proto::Feature;
use oms_raft::{NodeInfo, PeerConnector};
use rustls::{ClientConfig, pki_types::ServerName};
use thiserror::Error;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;
use tonic::transport::Channel;

use super::authority::NODE;
use crate::metadata::Metadata;

/// How long a node may take to accept a connection and to prove who it is.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The remote end is not a node of this cluster.
#[derive(Debug, Error)]
#[error("whoever answers there is no node of this cluster: {0}")]
pub(crate) struct ForeignNodeError(rustls::Error);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Connects to nodes: under TLS, where both sides prove that they have the cluster's key, or in plain text while a node
/// of an older version may be a member. Which of the two is decided for each connection.
#[derive(Clone)]
pub(crate) struct NodeConnect {
    tls: Arc<ClientConfig>,
    secured: Arc<AtomicBool>,
}

impl NodeConnect {
    pub(crate) fn new(tls: Arc<ClientConfig>, secured: bool) -> Self {
        Self {
            tls,
            secured: Arc::new(AtomicBool::new(secured)),
        }
    }

    /// Whether all nodes can prove who they are.
    pub(crate) fn is_secured(&self) -> bool {
        self.secured.load(Ordering::Acquire)
    }

    /// All nodes can prove who they are, and must from now on. This cannot be undone.
    pub(crate) fn secure(&self) {
        if !self.secured.swap(true, Ordering::AcqRel) {
            tracing::info!("nodes talk to each other under TLS");
        }
    }

    /// Secures connections as soon as all nodes of the cluster can do it; returns then, or when nothing changes any more.
    pub(crate) async fn secure_when_possible(self, metadata: Metadata) {
        let mut changes = metadata.watch();
        loop {
            if metadata.state().is_ok_and(|state| all_support_tls(&state)) {
                return self.secure();
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    async fn open(&self, to: &Uri) -> Result<Either<TcpStream, TlsStream<TcpStream>>, BoxError> {
        let address = to.authority().ok_or("there is no address")?.as_str();
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        if !self.is_secured() {
            return Ok(Either::Left(stream));
        }
        let name = ServerName::try_from(NODE)?;
        let connector = TlsConnector::from(self.tls.clone());
        match connector.connect(name, stream).await {
            Ok(stream) => Ok(Either::Right(stream)),
            Err(error) => match error.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>()) {
                Some(rustls::Error::InvalidCertificate(_)) => {
                    let why = error
                        .into_inner()
                        .and_then(|e| e.downcast::<rustls::Error>().ok());
                    Err(why.map_or_else(
                        || "its certificate is invalid".into(),
                        |why| ForeignNodeError(*why).into(),
                    ))
                }
                _ => Err(error.into()),
            },
        }
    }
}

/// Whether every node of the cluster can prove who it is. Nobody knows that of a cluster that has no nodes yet.
pub(crate) fn all_support_tls(state: &MetaState) -> bool {
    state.nodes().next().is_some() && state.supports(Feature::PeerTls)
}

impl PeerConnector for NodeConnect {
    fn channel(&self, node: &NodeInfo) -> Result<Channel, String> {
        let this = self.clone();
        let connector = tower::service_fn(move |to: Uri| {
            let this = this.clone();
            // Within the connector, so that callers learn that nothing was sent.
            async move {
                match tokio::time::timeout(CONNECT_TIMEOUT, this.open(&to)).await {
                    Ok(opened) => opened.map(TokioIo::new),
                    Err(_) => Err(BoxError::from("it does not answer")),
                }
            }
        });
        Ok(oms_raft::endpoint(&node.address)?.connect_with_connector_lazy(connector))
    }
}
