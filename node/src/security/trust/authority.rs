//! The cluster's own certificate authority.

use std::{sync::Arc, time::Duration};

use oms_core::{Failure, codes};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, date_time_ymd,
};
use ring::hkdf;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer},
    server::WebPkiClientVerifier,
    version::TLS13,
};

use crate::security::secrets::KEY_LEN;

/// The name in the certificate of every node. It is the same for all: which node it is, messages say.
pub(crate) const NODE: &str = "node.omsnode";
/// The name in the certificate of every client.
pub(crate) const CLIENT: &str = "client.omsnode";
/// The PKCS #8 prefix of an Ed25519 key (RFC 8410, section 7), which precedes its 32 bytes.
const PKCS8_ED25519: &[u8] = &[
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];
const HTTP2: &[u8] = b"h2";

/// The certificate authority that signs the certificates of one cluster's nodes and clients.
///
/// The authority's key is derived from the cluster's key and id, so every member has the same authority without
/// coordination, and a cluster restored under another id has a different one.
pub(crate) struct ClusterAuthority {
    pub(super) issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
}

/// A newly issued certificate with its private key.
pub(super) struct IssuedCertificate {
    pub(super) certificate: Certificate,
    pub(super) key: KeyPair,
}

/// A node's TLS server and client configurations.
pub(crate) struct NodeTls {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
}

impl ClusterAuthority {
    /// The authority of the cluster with this id and key.
    pub(crate) fn new(cluster: &str, key: &[u8; KEY_LEN]) -> Result<Self, Failure> {
        let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, cluster.as_bytes());
        let info: &[&[u8]] = &[b"omsnode: certificate authority"];
        let mut seed = [0u8; KEY_LEN];
        salt.extract(key)
            .expand(info, hkdf::HKDF_SHA256)
            .and_then(|derived| derived.fill(&mut seed))
            .map_err(|_| Failure::new(codes::api::INTERNAL, "no key can be derived"))?;
        let pkcs8 = PrivatePkcs8KeyDer::from([PKCS8_ED25519, &seed].concat());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ED25519).map_err(internal)?;
        let mut params = params("omsnode cluster", &[])?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let certificate = params.self_signed(&key).map_err(internal)?;
        Ok(Self {
            certificate,
            issuer: Issuer::new(params, key),
        })
    }

    /// The authority's certificate, by which the others are checked.
    pub(super) fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Issues a certificate for a client of this name, valid between two times since 1970.
    pub(super) fn client(
        &self,
        name: &str,
        from: Duration,
        until: Duration,
    ) -> Result<IssuedCertificate, Failure> {
        let mut params = params(name, &[CLIENT])?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.not_before = date_time_ymd(1970, 1, 1) + from;
        params.not_after = date_time_ymd(1970, 1, 1) + until;
        self.issue(&params)
    }

    /// Builds a node's TLS 1.3 configurations: client certificates are optional, servers must present a node
    /// certificate.
    pub(crate) fn node(&self) -> Result<NodeTls, Failure> {
        let mut params = params("omsnode node", &[NODE])?;
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let own = self.issue(&params)?;
        let chain = vec![own.certificate.der().clone()];
        let key = || PrivateKeyDer::from(PrivatePkcs8KeyDer::from(own.key.serialize_der()));
        let provider = oms_connector::install_crypto_provider();
        let roots = Arc::new(self.roots()?);
        let callers = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(internal)?;
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(internal)?
            .with_client_cert_verifier(callers)
            .with_single_cert(chain.clone(), key())
            .map_err(internal)?;
        server.alpn_protocols = vec![HTTP2.to_vec(), b"http/1.1".to_vec()];
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(internal)?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key())
            .map_err(internal)?;
        client.alpn_protocols = vec![HTTP2.to_vec()];
        Ok(NodeTls {
            server: Arc::new(server),
            client: Arc::new(client),
        })
    }

    fn roots(&self) -> Result<RootCertStore, Failure> {
        let mut roots = RootCertStore::empty();
        let own: CertificateDer<'static> = self.certificate.der().clone();
        roots.add(own).map_err(internal)?;
        Ok(roots)
    }

    fn issue(&self, params: &CertificateParams) -> Result<IssuedCertificate, Failure> {
        // BoringSSL, which most gRPC libraries use, does not shake hands with Ed25519 keys. It does accept them in a CA.
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(internal)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(internal)?;
        Ok(IssuedCertificate { certificate, key })
    }
}

/// Valid for ever unless it is said otherwise: a node whose clock is wrong still finds the others.
fn params(name: &str, hosts: &[&str]) -> Result<CertificateParams, Failure> {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).map_err(internal)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::new(codes::api::INTERNAL, format!("certificates: {error}"))
}
