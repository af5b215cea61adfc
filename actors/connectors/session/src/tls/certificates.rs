//! Converts the PEM texts of a data source to the forms that the TLS library takes.

use oms_core::{Failure, Secret, codes};
use openssl::{
    ec::{EcGroup, EcKey},
    error::ErrorStack,
    hash::MessageDigest,
    nid::Nid,
    pkcs12::Pkcs12,
    pkey::{Id, PKey, Private},
    rsa::Rsa,
    stack::Stack,
    x509::{X509, X509VerifyResult, extension::BasicConstraints},
};

/// The certificate and key with which a client proves its identity to the server.
#[derive(Clone, Debug)]
pub struct ClientCertificate {
    chain_pem: String,
    key_pem: Secret,
}

impl ClientCertificate {
    /// `None` if there is no certificate.
    ///
    /// # Errors
    /// `OMS-API-0001` if a text cannot be read, or the key is not the certificate's.
    pub fn from_pem(chain_pem: &str, key_pem: &Secret) -> Result<Option<Self>, Failure> {
        if chain_pem.is_empty() {
            return Ok(None);
        }
        let invalid = |detail: &str| Failure::new(codes::api::INVALID_ARGUMENT, detail);
        let certificate = X509::from_pem(chain_pem.as_bytes());
        let certificate = certificate.map_err(|_| invalid("tls_cert_pem: the certificate cannot be read"))?;
        let key =
            private_key(key_pem.expose()).map_err(|_| invalid("tls_key_pem: the key cannot be read"))?;
        if !certificate
            .public_key()
            .is_ok_and(|public| public.public_eq(&key))
        {
            return Err(invalid("tls_key_pem: is not the key of the first certificate"));
        }

        Ok(Some(Self {
            chain_pem: chain_pem.to_owned(),
            key_pem: key_pem.clone(),
        }))
    }

    /// The certificates, which determine the key.
    pub fn chain_pem(&self) -> &str {
        &self.chain_pem
    }

    /// A PKCS #12 archive with an empty password, the only form that the driver takes.
    pub fn archive(&self) -> Result<Vec<u8>, ErrorStack> {
        let certificate = X509::from_pem(self.chain_pem.as_bytes())?;
        let key = private_key(self.key_pem.expose())?;
        let mut issuers = Stack::new()?;
        for issuer in X509::stack_from_pem(self.chain_pem.as_bytes())?
            .into_iter()
            .skip(1)
        {
            issuers.push(issuer)?;
        }

        let mut archive = Pkcs12::builder();
        archive.cert(&certificate).pkey(&key).ca(issuers);
        archive.build2("")?.to_der()
    }
}

/// The empty passphrase keeps OpenSSL from asking for one at the terminal.
fn private_key(pem: &str) -> Result<PKey<Private>, ErrorStack> {
    PKey::private_key_from_pem_passphrase(pem.as_bytes(), b"")
}

/// The trust anchors of a CA text, in DER. The text may also hold a key.
pub(super) fn trust_anchors(ca_pem: &str) -> Result<Vec<Vec<u8>>, ErrorStack> {
    let certificates = X509::stack_from_pem(ca_pem.as_bytes())?;
    let mut anchors = Vec::new();
    for certificate in &certificates {
        let has_issuer = certificates
            .iter()
            .any(|issuer| issuer.issued(certificate) == X509VerifyResult::OK);
        let is_self_issued = certificate
            .subject_name()
            .try_cmp(certificate.issuer_name())?
            .is_eq();
        anchors.push(match has_issuer || is_self_issued {
            true => certificate.to_der()?,
            false => as_root(certificate)?.to_der()?,
        });
    }
    Ok(anchors)
}

/// A root certificate with the name, key and validity of an intermediate one.
///
/// OpenSSL trusts an intermediate only with a flag that the driver cannot set. It does not check a root's signature, but its kind.
fn as_root(intermediate: &X509) -> Result<X509, ErrorStack> {
    let public_key = intermediate.public_key()?;
    let mut root = X509::builder()?;
    root.set_version(2)?;
    root.set_serial_number(intermediate.serial_number())?;
    root.set_subject_name(intermediate.subject_name())?;
    root.set_issuer_name(intermediate.subject_name())?;
    root.set_not_before(intermediate.not_before())?;
    root.set_not_after(intermediate.not_after())?;
    root.set_pubkey(&public_key)?;
    root.append_extension(BasicConstraints::new().critical().ca().build()?)?;

    match public_key.id() {
        Id::EC => {
            let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
            let key = PKey::from_ec_key(EcKey::generate(&curve)?)?;
            root.sign(&key, MessageDigest::sha256())?;
        }
        Id::ED25519 => {
            let key = PKey::generate_ed25519()?;
            root.sign(&key, MessageDigest::null())?;
        }
        _ => {
            let key = PKey::from_rsa(Rsa::generate(2048)?)?;
            root.sign(&key, MessageDigest::sha256())?;
        }
    }
    Ok(root.build())
}
