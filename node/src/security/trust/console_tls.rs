//! Loads the operator's TLS certificate for the web console, which browsers trust.

use std::{fmt::Display, path::Path, sync::Arc};

use oms_config::ConsoleConfig;
use oms_core::{Failure, codes};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

fn unusable(setting: &str, path: &Path, why: impl Display) -> Failure {
    Failure::new(
        codes::config::INVALID,
        format!("console.{setting} = {}: {why}", path.display()),
    )
}

/// TLS for callers that do not ask for a node by its name in the cluster; `None` if no certificate is set.
pub(crate) fn console_tls(config: &ConsoleConfig) -> Result<Option<Arc<ServerConfig>>, Failure> {
    if config.certificate.as_os_str().is_empty() {
        return Ok(None);
    }
    let chain = CertificateDer::pem_file_iter(&config.certificate)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .map_err(|e| unusable("certificate", &config.certificate, e))?;
    let key = PrivateKeyDer::from_pem_file(&config.key).map_err(|e| unusable("key", &config.key, e))?;
    let mut server = ServerConfig::builder_with_provider(oms_connector::install_crypto_provider())
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
        .map_err(|e| {
            unusable(
                "certificate",
                &config.certificate,
                format_args!("it cannot be used with console.key: {e}"),
            )
        })?;
    server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Some(Arc::new(server)))
}
