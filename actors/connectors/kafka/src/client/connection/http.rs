//! The HTTP client for schema registries and token endpoints.

use std::{error::Error, time::Duration};

use oms_core::{Failure, codes};
use reqwest::{Certificate, Client, ClientBuilder, Url};

/// How long an answer may take.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// The advice for an untrusted server certificate.
pub(super) const UNTRUSTED_CERTIFICATE_ADVICE: &str = "its certificate is not trusted: give the data source the CA that signed it with --tls-ca FILE, and use a host name that the certificate has";

/// An address of HTTP or HTTPS. `example` is one for the error.
pub(crate) fn address(text: &str, example: &str) -> Result<Url, Failure> {
    let invalid = |what: String| Failure::new(codes::api::INVALID_ARGUMENT, what);
    let url = Url::parse(text).ok();
    // Addresses are stored and shown, so this one is not even repeated.
    let is_bare = |u: &Url| u.has_host() && u.username().is_empty() && u.password().is_none();
    if text.contains('@') && !url.as_ref().is_some_and(is_bare) {
        return Err(invalid(format!(
            "an address with an account is not taken; write it as {example}"
        )));
    }
    url.filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host())
        .ok_or_else(|| invalid(format!("{text:?} is no address such as {example}")))
}

/// A client that trusts `authorities` (PEM) beside the system's, with what `more` sets.
pub(crate) fn client(
    authorities: Option<&str>,
    more: impl FnOnce(ClientBuilder) -> ClientBuilder,
) -> Result<Client, Failure> {
    oms_connector::install_crypto_provider();
    let mut builder = Client::builder().timeout(ANSWER_WITHIN);
    if let Some(pem) = authorities {
        let certificates = Certificate::from_pem_bundle(pem.as_bytes()).map_err(|e| {
            Failure::new(
                codes::api::INVALID_ARGUMENT,
                format!("the certificates of the data source: {e}"),
            )
        })?;
        builder = builder.tls_certs_merge(certificates);
    }
    more(builder)
        .build()
        .map_err(|e| Failure::new(codes::apply::INTERNAL, "opening a client").with_source(e))
}

/// Whether a request failed for the server's certificate.
pub(super) fn is_untrusted(error: &reqwest::Error) -> bool {
    // rustls's error lies inside of `io::Error`s, which do not give it as their source.
    std::iter::successors(error.source(), |&e| e.source())
        .any(|e| e.to_string().contains("invalid peer certificate"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_in_an_address_is_refused_and_not_repeated() {
        for text in [
            "https://me:hunter2@login/token",
            "me:hunter2@login",
            "https://me:hunter2@",
        ] {
            let failure = address(text, "https://login/token").unwrap_err();
            assert!(!failure.text().contains("hunter2"), "{failure}");
        }
        assert!(address("https://login/a@b/token", "").is_ok());
    }
}
