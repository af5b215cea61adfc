//! Client TLS credentials, for connecting to the cluster's nodes from another machine.

use std::path::Path;

use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use crate::error::CliError;

/// The name in the certificate of every node.
const NODE: &str = "node.omsnode";
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";
const KEY: &str = "-----BEGIN PRIVATE KEY-----";

/// A file written by `omsnode admin credentials`: the client's certificate, its key, and the CA certificate that
/// verifies the nodes.
#[derive(Clone, Debug)]
pub(crate) struct Credentials(ClientTlsConfig);

impl Credentials {
    /// Reads the file.
    pub(crate) fn read(path: &Path) -> Result<Self, CliError> {
        let name = format!("--credentials {}", path.display());
        let text = std::fs::read_to_string(path).map_err(CliError::io(&name))?;
        Self::parse(&text).ok_or_else(|| {
            let message = "is not a file that `omsnode admin credentials` wrote";
            CliError::Usage(format!("{name}: {message}"))
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let (certificate, rest) = text.split_at_checked(text.find(KEY)?)?;
        let (key, nodes) = rest.split_at_checked(rest.find(CERTIFICATE)?)?;
        if !certificate.contains(CERTIFICATE) {
            return None;
        }
        let tls = ClientTlsConfig::new()
            .domain_name(NODE)
            .ca_certificate(Certificate::from_pem(nodes))
            .identity(Identity::from_pem(certificate, key));
        Some(Self(tls))
    }

    /// The TLS configuration: the client's identity and the trusted CA.
    pub(crate) fn tls(&self) -> ClientTlsConfig {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_parts_make_credentials() {
        let (certificate, key) = (format!("{CERTIFICATE}\nx\n"), format!("{KEY}\ny\n"));
        assert!(Credentials::parse(&[&*certificate, &key, &certificate].concat()).is_some());
        for wrong in [
            "",
            &certificate,
            &key,
            &[&*certificate, &key].concat(),
            &[&*key, &certificate].concat(),
        ] {
            assert!(Credentials::parse(wrong).is_none(), "{wrong}");
        }
    }
}
