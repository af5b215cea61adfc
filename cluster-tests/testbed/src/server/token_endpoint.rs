//! A stand-in for an OAuth 2.0 token endpoint.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use axum::{
    Form, Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::json;

use super::{Authority, HttpsServer, https::logs_in};

/// Gives the client `oms` unsigned JWTs for the scope it asks for. Brokers check their scope and expiry. Dropping it ends it.
#[derive(Debug)]
pub struct TokenEndpoint {
    server: HttpsServer,
    state: Arc<IssuedTokens>,
}

#[derive(Debug, Default)]
struct IssuedTokens {
    issued: AtomicU32,
    revoked: AtomicBool,
}

impl TokenEndpoint {
    /// The client's secret, with characters that must be encoded.
    pub const SECRET: &'static str = "client+secret/of:oms";

    /// Starts one whose tokens are valid for so many seconds.
    pub async fn start(authority: &Authority, seconds: u64) -> anyhow::Result<Self> {
        let state = Arc::new(IssuedTokens::default());
        let shared = state.clone();
        let answer = move |headers: HeaderMap, Form(form): Form<BTreeMap<String, String>>| async move {
            if shared.revoked.load(Ordering::SeqCst) || !logs_in(&headers, "oms:client%2Bsecret%2Fof%3Aoms") {
                return (StatusCode::UNAUTHORIZED, Json(json!({"error": "invalid_client"})));
            }
            if form
                .get("grant_type")
                .is_none_or(|grant| grant != "client_credentials")
            {
                return (
                    StatusCode::BAD_REQUEST,
                    Json(json!({"error": "unsupported_grant_type"})),
                );
            }
            let now = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_secs_f64();
            let scope: Vec<_> = form.get("scope").iter().flat_map(|s| s.split(' ')).collect();
            let claims = json!({"sub": "oms", "iat": now - 1.0, "exp": now + seconds as f64, "scope": scope});
            let [header, claims] =
                [json!({"alg": "none"}), claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
            shared.issued.fetch_add(1, Ordering::SeqCst);
            let token = json!({"access_token": format!("{header}.{claims}."), "token_type": "Bearer", "expires_in": seconds});
            (StatusCode::OK, Json(token))
        };
        let server = HttpsServer::start(authority, Router::new().route("/token", post(answer))).await?;
        Ok(Self { server, state })
    }

    /// The endpoint's address.
    pub fn url(&self) -> String {
        format!("{}/token", self.server.address())
    }

    /// How many tokens it has given out.
    pub fn issued(&self) -> u32 {
        self.state.issued.load(Ordering::SeqCst)
    }

    /// Refuses the client from now on, or no longer.
    pub fn revoke(&self, revoked: bool) {
        self.state.revoked.store(revoked, Ordering::SeqCst);
    }
}
