//! Applies the TLS settings to the driver, and names the stream of the connections that do without it.

use std::collections::BTreeMap;

use mysql_async::{ClientIdentity, OptsBuilder, SslOpts};
use oms_session::tls::{ClientCertificate, ConnectorKey, SetupError, TlsMode, TlsSettings};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_native_tls::TlsStream;
use tokio_util::either::Either;

/// A connection to a server: plain on the left, encrypted on the right.
pub(crate) type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// The driver keeps its connector in its options, and building one parses all of the system's certificates.
static DRIVER_OPTIONS: Mutex<BTreeMap<ConnectorKey, OptsBuilder>> = Mutex::new(BTreeMap::new());

/// The driver's options with nothing but these settings. All copies share one connector.
pub(crate) fn driver_options(settings: TlsSettings<'_>) -> Result<OptsBuilder, SetupError> {
    if settings.mode == TlsMode::Disable {
        return Ok(OptsBuilder::default());
    }
    if let Some(known) = DRIVER_OPTIONS.lock().get(&settings.key()) {
        return Ok(known.clone());
    }

    let roots = settings.roots()?.into_iter().map(Into::into).collect();
    let archive = settings.certificate.map(ClientCertificate::archive).transpose()?;
    let tls = SslOpts::default()
        .with_danger_accept_invalid_certs(!settings.checks_chain())
        .with_danger_skip_domain_validation(!settings.checks_host())
        .with_disable_built_in_roots(!settings.checked_ca().is_empty())
        .with_root_certs(roots)
        .with_client_identity(archive.map(|archive| ClientIdentity::new(archive.into())));

    let options = OptsBuilder::default().ssl_opts(tls);
    Ok(DRIVER_OPTIONS
        .lock()
        .entry(settings.key())
        .or_insert(options)
        .clone())
}
