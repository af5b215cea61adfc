//! Access tokens by the client credentials grant of OAuth 2.0 (RFC 6749, section 4.4).

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use oms_core::{ErrorCode, Failure, codes};
use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use reqwest::{StatusCode, Url, header::CONTENT_TYPE, redirect::Policy};
use serde_json::Value;

use super::http;
use crate::OAuth;

/// The lifetime of a token whose endpoint gives none, and the longest that is accepted.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
const MAX_LIFETIME: Duration = Duration::from_secs(86_400);
/// How long a failure is repeated without asking again: all clients of a claim come at about the same time.
const FAILURE_KEPT: Duration = Duration::from_secs(2);
/// A larger answer holds no token.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The address of a token endpoint.
pub(crate) fn endpoint(text: &str) -> Result<Url, Failure> {
    http::address(text, "https://login.example.com/oauth2/token")
}

/// The OAuth token cache that all clients of a cluster share.
#[derive(derive_more::Debug)]
#[debug("TokenCache({})", self.oauth.client_id)]
pub(crate) struct TokenCache {
    oauth: OAuth,
    authorities: Option<String>,
    state: Mutex<TokenState>,
}

#[derive(Default)]
struct TokenState {
    token: Option<AccessToken>,
    failed: Option<(Instant, ErrorCode, String)>,
}

struct AccessToken {
    text: String,
    /// By the wall clock, which is librdkafka's for tokens.
    asked: SystemTime,
    lifetime: Duration,
}

impl AccessToken {
    fn is_younger(&self, than: Duration) -> bool {
        self.asked.elapsed().is_ok_and(|age| age < than)
    }
}

impl TokenCache {
    pub(crate) fn new(oauth: OAuth, authorities: Option<String>) -> Self {
        Self {
            oauth,
            authorities,
            state: Mutex::default(),
        }
    }

    /// A token with half of its life before it; while the endpoint is away, one that is still valid. Blocks.
    pub(crate) fn current(&self) -> Result<OAuthToken, Failure> {
        let mut state = self.state.lock();
        let is_fresh = state.token.as_ref().is_some_and(|t| t.is_younger(t.lifetime / 2));
        let has_just_failed = state
            .failed
            .as_ref()
            .is_some_and(|(at, ..)| at.elapsed() < FAILURE_KEPT);
        if !is_fresh && !has_just_failed {
            match self.fetch_on_own_thread() {
                Ok(token) => (state.token, state.failed) = (Some(token), None),
                Err(failure) => {
                    tracing::warn!("no new token for Kafka: {failure}");
                    if !failure.is_transient() {
                        state.token = None;
                    }
                    state.failed = Some((Instant::now(), failure.code(), failure.text()));
                }
            }
        }
        match (
            state.token.as_ref().filter(|t| t.is_younger(t.lifetime)),
            &state.failed,
        ) {
            (Some(token), _) => {
                let end = (token.asked + token.lifetime)
                    .duration_since(UNIX_EPOCH)
                    .unwrap_or_default();
                Ok(OAuthToken {
                    token: token.text.clone(),
                    principal_name: self.oauth.client_id.clone(),
                    lifetime_ms: i64::try_from(end.as_millis()).unwrap_or(i64::MAX),
                })
            }
            (None, Some((_, code, message))) => Err(Failure::new(*code, message.clone())),
            (None, None) => Err(Failure::new(
                codes::dst::TRANSIENT,
                "the token had expired when it came",
            )),
        }
    }

    /// On a thread and a runtime of its own: librdkafka asks from threads with and without one.
    fn fetch_on_own_thread(&self) -> Result<AccessToken, Failure> {
        let internal = || Failure::new(codes::apply::INTERNAL, "asking for a token");
        let fetch = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime
                .map_err(|e| internal().with_source(e))?
                .block_on(self.fetch())
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, fetch);
            thread
                .map_err(|e| internal().with_source(e))?
                .join()
                .map_err(|_| internal())?
        })
    }

    async fn fetch(&self) -> Result<AccessToken, Failure> {
        let OAuth {
            token_url,
            scope,
            client_id,
            client_secret,
        } = &self.oauth;
        let url = endpoint(token_url)?;
        let mut body = "grant_type=client_credentials".to_owned();
        if !scope.is_empty() {
            body = format!("{body}&scope={}", form_encoded(scope));
        }
        let silent = |error: reqwest::Error| match http::is_untrusted(&error) {
            true => Failure::new(
                codes::dst::TLS_REQUIRED,
                format!(
                    "token endpoint {token_url}: {}",
                    http::UNTRUSTED_CERTIFICATE_ADVICE
                ),
            ),
            false => Failure::new(codes::dst::UNREACHABLE, format!("token endpoint {token_url}"))
                .with_source(error.without_url()),
        };
        let client = http::client(self.authorities.as_deref(), |b| b.redirect(Policy::none()))?;
        let asked = SystemTime::now();
        let mut answer = client
            .post(url)
            .basic_auth(
                form_encoded(client_id),
                Some(form_encoded(client_secret.expose())),
            )
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(body)
            .send()
            .await
            .map_err(silent)?;
        let mut body = Vec::new();
        while body.len() < MAX_RESPONSE_BYTES
            && let Some(chunk) = answer.chunk().await.map_err(silent)?
        {
            body.extend(chunk);
        }
        let (text, lifetime) = read_answer(token_url, answer.status(), &body)?;
        Ok(AccessToken {
            text,
            asked,
            lifetime,
        })
    }
}

/// As `application/x-www-form-urlencoded`, in which client id and secret are written, too.
fn form_encoded(text: &str) -> String {
    let byte = |b: u8| match b.is_ascii_alphanumeric() || b"-._".contains(&b) {
        true => char::from(b).to_string(),
        false => format!("%{b:02X}"),
    };
    text.bytes().map(byte).collect()
}

/// The token and its lifetime. Only the error name of a refusal is reported: other text might repeat the request.
fn read_answer(url: &str, status: StatusCode, body: &[u8]) -> Result<(String, Duration), Failure> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let token = json["access_token"].as_str().filter(|t| !t.is_empty());
    if let (true, Some(token)) = (status.is_success(), token) {
        let told = &json["expires_in"];
        let seconds = told.as_u64().or_else(|| told.as_str()?.parse().ok());
        let lifetime = seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs);
        return Ok((token.to_owned(), lifetime.min(MAX_LIFETIME)));
    }
    let error: String = json["error"]
        .as_str()
        .unwrap_or("no access_token")
        .chars()
        .take(64)
        .collect();
    let said = format!("token endpoint {url} answers {status}, {error}");
    let passes = [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT];
    Err(match status.is_server_error() || passes.contains(&status) {
        true => Failure::new(codes::dst::UNREACHABLE, said),
        false => Failure::new(
            codes::dst::ACCESS_DENIED,
            format!(
                "{said}: check the address, the client id (user), the client secret (password) and the scope"
            ),
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_read_as_endpoints_write_them() {
        let read =
            |status, body: &str| read_answer("u", StatusCode::from_u16(status).unwrap(), body.as_bytes());
        for (body, seconds) in [
            (r#"{"access_token":"t","expires_in":300}"#, 300),
            (r#"{"access_token":"t","expires_in":"3599"}"#, 3599),
            (r#"{"access_token":"t"}"#, 60),
            (
                r#"{"access_token":"t","expires_in":18446744073709551615}"#,
                86_400,
            ),
        ] {
            assert_eq!(
                read(200, body).unwrap(),
                ("t".to_owned(), Duration::from_secs(seconds))
            );
        }
        let refused = read(401, r#"{"error":"invalid_client","error_description":"hunter2"}"#).unwrap_err();
        assert_eq!(refused.code(), codes::dst::ACCESS_DENIED);
        assert!(refused.text().contains("invalid_client") && !refused.text().contains("hunter2"));
        assert!(!read(200, "[1]").unwrap_err().is_transient());
        assert!(read(503, "<html>").unwrap_err().is_transient());
    }
}
