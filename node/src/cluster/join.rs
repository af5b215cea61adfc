//! The client side of the join handshake: asks seed nodes to admit this node to their cluster.

use std::time::Duration;

use oms_core::{ErrorCode, Failure, codes};
use oms_proto::{
    error_of,
    peer::{HeartbeatRequest, JoinRequest},
};
use tokio::time::Instant;
use tonic::Status;

use super::peer::{JOIN_VERSION, PeerChannels, TokenSecret, fresh_nonce};
use crate::{
    daemon::identity::Identity,
    security::{secrets::KEY_LEN, trust::ForeignNodeError},
};

/// How long unresponsive seeds are retried.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Deadline of one request: the asked node may have to wait for its leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Deadline of asking whether a node belongs to our cluster.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// Options for joining a cluster.
#[derive(Clone, derive_more::Debug)]
// Tokens are secrets.
#[debug("JoinOptions(seeds: {seeds:?}, witness: {witness:?})")]
pub struct JoinOptions {
    /// Nodes of the cluster, `HOST:PORT`; one that answers is enough.
    pub seeds: Vec<String>,
    /// A join token; not needed by a node that has joined before.
    pub token: String,
    /// Only vote: run no components.
    pub witness: bool,
}

/// The ids and the key that the cluster gives a node that it has admitted.
pub(crate) struct JoinAdmission {
    pub(crate) cluster: String,
    pub(crate) node: u64,
    /// Opens sealed passwords.
    pub(crate) key: [u8; KEY_LEN],
}

/// The identity, address and location of a node that asks to join.
pub(crate) struct JoiningNode<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) address: &'a str,
    pub(crate) region: &'a str,
    pub(crate) zone: &'a str,
}

/// Asks the seeds in turn until one lets the node in. May be repeated with the same identity: the answer is
/// the same.
///
/// # Errors
/// The cluster's refusal, at once; `OMS-CLUSTER-0032` when no seed could answer for ten seconds.
pub(crate) async fn ask(
    options: &JoinOptions,
    newcomer: &JoiningNode<'_>,
    peers: &PeerChannels,
) -> Result<JoinAdmission, Failure> {
    let (token_id, secret) = TokenSecret::parse(&options.token)?;
    let mut request = JoinRequest {
        version: JOIN_VERSION,
        token_id,
        nonce: fresh_nonce()?,
        folder_id: newcomer.identity.folder.clone(),
        address: newcomer.address.to_owned(),
        region: newcomer.region.to_owned(),
        zone: newcomer.zone.to_owned(),
        witness: newcomer.identity.witness,
        software_version: env!("CARGO_PKG_VERSION").to_owned(),
        feature_level: oms_meta::FEATURE_LEVEL,
        ..JoinRequest::default()
    };
    request.proof = secret.prove_request(&request);
    if options.seeds.is_empty() {
        return Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            "no node of the cluster was named",
        ));
    }
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let mut last = String::new();
    while Instant::now() < deadline {
        for seed in &options.seeds {
            match ask_one(seed, &request, &secret, peers).await {
                Ok(admission) => return Ok(admission),
                // Another seed, or the same one later, may be able to.
                Err(failure) if failure.is_transient() => {
                    last = format!("{seed}: {}", failure.detail());
                    tracing::info!("not let in yet by {last}");
                }
                Err(failure) => {
                    return Err(Failure::new(
                        failure.code(),
                        format!("{} (said {seed})", failure.detail()),
                    ));
                }
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    let message = format!(
        "nobody could let this node in within {} s; {last}",
        JOIN_TIMEOUT.as_secs()
    );
    Err(Failure::new(codes::cluster::SEED_UNREACHABLE, message))
}

async fn ask_one(
    seed: &str,
    request: &JoinRequest,
    secret: &TokenSecret,
    peers: &PeerChannels,
) -> Result<JoinAdmission, Failure> {
    let mut client = peers.client(seed)?;
    let mut message = tonic::Request::new(request.clone());
    message.set_timeout(REQUEST_TIMEOUT);
    let asked = tokio::time::timeout(REQUEST_TIMEOUT, client.join(message)).await;
    let response = match asked {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) => {
            let refusal = error_of(&status);
            let code = ErrorCode::find(&refusal.code).unwrap_or(codes::api::INTERNAL);
            return Err(Failure::new(code, refusal.message));
        }
        Err(_) => {
            peers.forget(seed);
            return Err(Failure::new(codes::api::UNAVAILABLE, "it does not answer"));
        }
    };
    if response.version != JOIN_VERSION {
        let message = format!("its answer has version {}", response.version);
        return Err(Failure::new(codes::cluster::VERSION_MISMATCH, message));
    }
    // A node that cannot prove the secret is not of the cluster that made the token.
    if !secret.verify_response(request, &response) || response.node_id == 0 || response.cluster_id.is_empty()
    {
        return Err(Failure::new(
            codes::cluster::WRONG_CLUSTER,
            "it does not know the token's secret",
        ));
    }
    Ok(JoinAdmission {
        key: secret.open_key(request, &response)?,
        cluster: response.cluster_id,
        node: response.node_id,
    })
}

/// Fails when a seed says that this node was removed, or when a cluster's founder is to join another one. Seeds that do not
/// answer say nothing: a node that has joined starts without them.
pub(crate) async fn check_cluster(
    seeds: &[String],
    identity: &Identity,
    peers: &PeerChannels,
) -> Result<(), Failure> {
    let probes = seeds.iter().map(|seed| async move {
        let Ok(mut client) = peers.client(seed) else {
            return Ok(());
        };
        let mut request = tonic::Request::new(HeartbeatRequest {
            cluster_id: identity.cluster.clone(),
            node: identity.node,
            ..HeartbeatRequest::default()
        });
        request.set_timeout(PROBE_TIMEOUT);
        let refusal = match tokio::time::timeout(PROBE_TIMEOUT, client.heartbeat(request)).await {
            Ok(Err(status)) if is_foreign(&status) => {
                let message = format!("whoever answers at {seed} is no node of this directory's cluster");
                return Err(Failure::new(codes::cluster::WRONG_CLUSTER, message));
            }
            Ok(Err(status)) => error_of(&status),
            Ok(Ok(_)) | Err(_) => return Ok(()),
        };
        let fatal = [codes::cluster::WRONG_CLUSTER, codes::cluster::NODE_REMOVED];
        match fatal.into_iter().find(|code| code.as_str() == refusal.code) {
            Some(code) => Err(Failure::new(code, format!("{} (said {seed})", refusal.message))),
            None => Ok(()),
        }
    });

    for outcome in futures::future::join_all(probes).await {
        match outcome {
            // The seed may have lost its disk and founded an empty cluster, and the majority may depend on this node.
            Err(failure) if identity.joined && failure.code() == codes::cluster::WRONG_CLUSTER => {
                tracing::warn!(
                    "{failure}; this node stays in its cluster. To join that one, use an empty data directory"
                );
            }
            other => other?,
        }
    }
    Ok(())
}

/// Whether the connection failed because the other side could not prove that it belongs to the cluster.
fn is_foreign(status: &Status) -> bool {
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(status);
    while let Some(error) = cause {
        if error.is::<ForeignNodeError>() {
            return true;
        }
        cause = error.source();
    }
    false
}
