//! The HTTP client for OCP's open API.

use std::{error::Error, time::Duration};

use oms_core::{Failure, Secret, codes};
use oms_proto::v1::{Ocp, OcpCluster, OcpTenant};
use reqwest::{Certificate, Client, StatusCode, Url, header::ACCEPT_LANGUAGE, redirect::Policy};
use serde::de::DeserializeOwned;

use super::{
    answers::{Cluster, InfoResponse, ListResponse, ProxyCluster, ResponseStatus, Tenant},
    directory,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const PAGE_SIZE: u32 = 200;
const MAX_PAGES: u32 = 50;
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The address of an OCP as it is stored: scheme, host, port and path, without a slash at the end.
///
/// The scheme has no default, because `http://` sends the password in plain text.
///
/// # Errors
/// `OMS-API-0001`, without the text, which may hold a password.
pub(crate) fn base_url(text: &str) -> Result<String, Failure> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    };
    let message = "the address of OCP is https://HOST:PORT, or http://HOST:PORT to send the password in plain text; \
                   it has no user, password or query";

    let url = Url::parse(text).ok().filter(is_plain);
    let url = url.ok_or_else(|| Failure::new(codes::api::INVALID_ARGUMENT, message))?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

/// Reads from one OCP. Follows no redirection, so the password goes to no other address.
pub(crate) struct OcpClient {
    http: Client,
    ocp: Ocp,
    password: Secret,
}

impl OcpClient {
    /// Connects to nothing yet.
    pub(crate) fn new(ocp: Ocp, password: Secret) -> Result<Self, Failure> {
        let invalid = |message: String| Failure::new(codes::api::INVALID_ARGUMENT, message);
        if ocp.user.is_empty() || ocp.user.contains(':') {
            return Err(invalid("the user of OCP is missing, or has a colon".to_owned()));
        }
        oms_connector::install_crypto_provider();
        let mut http = Client::builder()
            .timeout(REQUEST_TIMEOUT)
            .redirect(Policy::none());
        let roots = Certificate::from_pem_bundle(ocp.tls_ca_pem.as_bytes()).unwrap_or_default();
        let is_plain = ocp.url.starts_with("http:");
        if !ocp.tls_ca_pem.is_empty() && (is_plain || roots.is_empty()) {
            return Err(invalid(
                "tls_ca_pem: needs a PEM certificate and an address with https://".to_owned(),
            ));
        }
        // For plain HTTP too: a machine may have no authorities.
        if is_plain || !roots.is_empty() {
            http = http.tls_certs_only(roots);
        }
        let http = http
            .build()
            .map_err(|e| invalid(format!("TLS: {}", root_cause(e))))?;
        Ok(Self { http, ocp, password })
    }

    /// OCP's release.
    pub(crate) async fn version(&self) -> Result<String, Failure> {
        Ok(self.get::<InfoResponse>("info").await?.build_version)
    }

    /// The clusters that the account may view, standby clusters included.
    pub(crate) async fn clusters(&self) -> Result<Vec<OcpCluster>, Failure> {
        let clusters: Vec<Cluster> = self.list("ob/clusters").await?;
        let proxies: Vec<ProxyCluster> = self.list("obproxy/clusters").await?;
        Ok(directory::clusters(&clusters, &proxies))
    }

    /// The tenants of a cluster.
    pub(crate) async fn tenants(&self, cluster: &OcpCluster) -> Result<Vec<OcpTenant>, Failure> {
        let tenants: Vec<Tenant> = self.list(&format!("ob/clusters/{}/tenants", cluster.id)).await?;
        Ok(tenants.into_iter().map(directory::tenant).collect())
    }

    async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, Failure> {
        let mut all = Vec::new();
        for number in 1..=MAX_PAGES {
            let listing: ListResponse<T> = self
                .get(&format!("{path}?page={number}&size={PAGE_SIZE}"))
                .await?;
            all.extend(listing.data.contents);
            if listing.data.page.is_none_or(|page| number >= page.total_pages) {
                return Ok(all);
            }
        }
        let message = format!("{}: {path} has more than {MAX_PAGES} pages", self.ocp.url);
        Err(Failure::new(codes::ocp::BAD_ANSWER, message))
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        let url = format!("{}/api/v2/{path}", self.ocp.url);
        let failed = |code, why: String| Failure::new(code, format!("{url}: {why}"));
        let unreachable = |e| failed(codes::ocp::UNREACHABLE, root_cause(e));
        let request = self.http.get(&url).header(ACCEPT_LANGUAGE, "en-US");
        let request = request.basic_auth(&self.ocp.user, Some(self.password.expose()));
        let mut response = request.send().await.map_err(unreachable)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(failed(
                    codes::ocp::BAD_ANSWER,
                    "the answer is too long".to_owned(),
                ));
            }
        }
        let (status, outcome) = (
            response.status(),
            serde_json::from_slice::<ResponseStatus>(&body).unwrap_or_default(),
        );
        if status.is_success() && outcome.successful != Some(false) {
            // The parser's own words would quote what some other server has answered.
            let foreign = |_| failed(codes::ocp::BAD_ANSWER, "the answer is not one of OCP".to_owned());
            return serde_json::from_slice(&body).map_err(foreign);
        }
        let code = match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => codes::ocp::REFUSED,
            _ => codes::ocp::BAD_ANSWER,
        };
        let part = |name: &str, text: Option<String>| {
            let text: String = text.unwrap_or_default().chars().take(300).collect();
            if text.is_empty() {
                text
            } else {
                format!(", {name} {text:?}")
            }
        };
        let message = part("message", outcome.error.and_then(|problem| problem.message));
        let trace = part("trace id", outcome.trace_id);
        Err(failed(code, format!("status {status}{message}{trace}")))
    }
}

fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_name_their_scheme_and_hold_no_secret() {
        for bare in ["ocp.local:8080", "10.0.0.1:8080", "ocp.local"] {
            assert!(base_url(bare).unwrap_err().text().contains("https://"), "{bare}");
        }

        assert_eq!(
            base_url("http://ocp.local:8080").unwrap(),
            "http://ocp.local:8080"
        );
        assert_eq!(
            base_url("https://ocp.local/east/").unwrap(),
            "https://ocp.local/east"
        );
        for wrong in [
            "",
            "ftp://h",
            "admin:hunter2@h:8080",
            "http://admin:hunter2@h:8080",
            "http://h/?token=hunter2",
        ] {
            assert!(
                !base_url(wrong).unwrap_err().text().contains("hunter2"),
                "{wrong}"
            );
        }
    }
}
