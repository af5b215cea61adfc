//! A minimal HTTP client for POST requests to other servers.

use std::{error::Error, time::Duration};

use reqwest::{Client, RequestBuilder, Url, redirect::Policy};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// One POST that `complete` gives its body; the first part of the answer's body if its status is one of success.
///
/// # Errors
/// A message without the URL, which may be a secret.
pub(crate) async fn post(
    url: Url,
    complete: impl FnOnce(RequestBuilder) -> RequestBuilder,
) -> Result<Vec<u8>, String> {
    oms_connector::install_crypto_provider();
    let failed = |error: reqwest::Error| {
        let error = error.without_url();
        std::iter::successors(Some(&error as &dyn Error), |error| (*error).source())
            .last()
            .map(ToString::to_string)
            .unwrap_or_default()
    };
    let mut client = Client::builder()
        .timeout(REQUEST_TIMEOUT)
        .redirect(Policy::none());
    if url.scheme() == "http" {
        // A machine without authorities can send these all the same, and none are read.
        client = client.tls_certs_only([]);
    }
    let mut response = complete(client.build().map_err(failed)?.post(url))
        .send()
        .await
        .map_err(failed)?;
    match response.status().is_success() {
        true => Ok(response
            .chunk()
            .await
            .map_err(failed)?
            .unwrap_or_default()
            .to_vec()),
        false => Err(format!("it answers with the status {}", response.status())),
    }
}
