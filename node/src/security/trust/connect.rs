//! Opens connections to other nodes, with mutual TLS.

use std::{sync::Arc, time::Duration};

use http::Uri;
use hyper_util::rt::TokioIo;
use oms_raft::{NodeInfo, PeerConnector};
use rustls::{ClientConfig, pki_types::ServerName};
use thiserror::Error;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::Channel;

use super::authority::NODE;

/// How long a node may take to accept a connection and to prove who it is.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The remote end is not a node of this cluster.
#[derive(Debug, Error)]
#[error("whoever answers there is no node of this cluster: {0}")]
pub(crate) struct ForeignNodeError(rustls::Error);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Connects to nodes under TLS, where both sides prove that they have the cluster's key.
#[derive(Clone)]
pub(crate) struct NodeConnect {
    tls: Arc<ClientConfig>,
}

impl NodeConnect {
    pub(crate) fn new(tls: Arc<ClientConfig>) -> Self {
        Self { tls }
    }

    async fn open(&self, to: &Uri) -> Result<TlsStream<TcpStream>, BoxError> {
        let address = to.authority().ok_or("there is no address")?.as_str();
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;

        let name = ServerName::try_from(NODE)?;
        let connector = TlsConnector::from(self.tls.clone());
        match connector.connect(name, stream).await {
            Ok(stream) => Ok(stream),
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
