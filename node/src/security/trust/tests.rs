//! Tests TLS connections and access control between trusted and untrusted peers.

use std::time::Duration;

use bytes::Bytes;
use oms_core::codes;
use oms_proto::{
    error_of,
    raft::{PeerRequest, raft_service_client::RaftServiceClient},
    v1::{ListProjectsRequest, project_service_client::ProjectServiceClient},
};
use oms_raft::{NodeInfo, PeerConnector, TcpConnect};
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{
    Code, Status,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server},
};

use super::{AccessGate, ClusterAuthority, ConnectionAcceptor, ForeignNodeError, NodeConnect};

const KEY: [u8; 32] = [7; 32];
const HOUR: Duration = Duration::from_secs(3_600);

/// A port with the access gate and no services: admitted calls get `UNIMPLEMENTED`.
struct GatedPort {
    address: String,
    _running: DropGuard,
}

async fn port(authority: &ClusterAuthority) -> GatedPort {
    let tls = authority.node().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let incoming = ConnectionAcceptor {
        tls: tls.server,
        console_tls: None,
    };
    let gate = AccessGate::new(true);
    let (_, health) = tonic_health::server::health_reporter();
    let server = Server::builder().layer(gate).add_service(health);
    let stop = CancellationToken::new();
    let running =
        server.serve_with_incoming_shutdown(incoming.accept(listener), stop.clone().cancelled_owned());
    tokio::spawn(running);
    GatedPort {
        address,
        _running: stop.drop_guard(),
    }
}

fn node(authority: &ClusterAuthority) -> NodeConnect {
    NodeConnect::new(authority.node().unwrap().client)
}

fn channel(connect: &dyn PeerConnector, port: &GatedPort) -> Channel {
    let node = NodeInfo {
        address: port.address.clone(),
        ..NodeInfo::default()
    };
    connect.channel(&node).unwrap()
}

async fn votes(channel: Channel) -> Status {
    let request = PeerRequest {
        payload: Bytes::new(),
        ..PeerRequest::default()
    };
    RaftServiceClient::new(channel).vote(request).await.unwrap_err()
}

async fn lists(channel: Channel) -> Status {
    let request = ListProjectsRequest::default();
    ProjectServiceClient::new(channel)
        .list_projects(request)
        .await
        .unwrap_err()
}

#[tokio::test]
async fn nodes_prove_who_they_are() {
    let ours = ClusterAuthority::new("c1", &KEY).unwrap();
    let port = port(&ours).await;
    // Another node of the cluster has made the same authority from the same key.
    let other = ClusterAuthority::new("c1", &KEY).unwrap();
    assert_eq!(
        votes(channel(&node(&other), &port)).await.code(),
        Code::Unimplemented
    );
    let plain = error_of(&votes(channel(&TcpConnect, &port)).await);
    assert_eq!(plain.code, codes::cluster::NOT_A_NODE.as_str());
    // On the same machine the API is open.
    assert_eq!(
        lists(channel(&TcpConnect, &port)).await.code(),
        Code::Unimplemented
    );
}

#[tokio::test]
async fn clusters_do_not_mix() {
    let ours = ClusterAuthority::new("c1", &KEY).unwrap();
    let port = port(&ours).await;
    for (cluster, key) in [("c2", KEY), ("c1", [8; 32])] {
        let theirs = ClusterAuthority::new(cluster, &key).unwrap();
        let refused = votes(channel(&node(&theirs), &port)).await;
        let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(&refused);
        while let Some(error) = cause.filter(|e| !e.is::<ForeignNodeError>()) {
            cause = error.source();
        }
        assert!(cause.is_some(), "{refused:?}");
    }
}

#[tokio::test]
async fn clients_are_known_for_a_while() {
    let ours = ClusterAuthority::new("c1", &KEY).unwrap();
    let port = port(&ours).await;
    let connect = async |from: Duration, until: Duration| {
        let issued = ours.client("alice", from, until).unwrap();
        let tls = ClientTlsConfig::new()
            .domain_name("node.omsnode")
            .ca_certificate(Certificate::from_pem(ours.certificate().pem()))
            .identity(Identity::from_pem(
                issued.certificate.pem(),
                issued.key.serialize_pem(),
            ));
        let endpoint = Endpoint::from_shared(format!("https://{}", port.address)).unwrap();
        endpoint.tls_config(tls).unwrap().connect_lazy()
    };
    let now = std::time::SystemTime::now();
    let now = now.duration_since(std::time::UNIX_EPOCH).unwrap();
    let valid = connect(now - HOUR, now + HOUR).await;
    assert_eq!(lists(valid.clone()).await.code(), Code::Unimplemented);
    assert_eq!(
        error_of(&votes(valid).await).code,
        codes::cluster::NOT_A_NODE.as_str()
    );
    let expired = lists(connect(now - 2 * HOUR, now - HOUR).await).await;
    assert_ne!(expired.code(), Code::Unimplemented, "{expired:?}");
}

/// Releases up to 0.4.0 issued Ed25519 keys.
#[tokio::test]
async fn credentials_of_earlier_releases_stay_valid() {
    let ours = ClusterAuthority::new("c1", &KEY).unwrap();
    let port = port(&ours).await;
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let params = rcgen::CertificateParams::new([super::authority::CLIENT.to_owned()]).unwrap();
    let certificate = params.signed_by(&key, &ours.issuer).unwrap();

    let tls = ClientTlsConfig::new()
        .domain_name("node.omsnode")
        .ca_certificate(Certificate::from_pem(ours.certificate().pem()))
        .identity(Identity::from_pem(certificate.pem(), key.serialize_pem()));
    let endpoint = Endpoint::from_shared(format!("https://{}", port.address)).unwrap();
    let channel = endpoint.tls_config(tls).unwrap().connect_lazy();

    assert_eq!(lists(channel).await.code(), Code::Unimplemented);
}
