//! A webhook, which also stands in for DingTalk.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
};

use axum::{Json, Router, extract::Query, routing::post};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::until;

/// The parameters of a URL, and the body.
pub(crate) type WebhookRequest = (BTreeMap<String, String>, Value);

pub(crate) struct WebhookReceiver {
    pub(crate) url: String,
    posts: Arc<Mutex<Vec<WebhookRequest>>>,
}

impl WebhookReceiver {
    pub(crate) async fn start(host: Ipv4Addr) -> Self {
        let listener = TcpListener::bind((host, 0)).await.unwrap();
        let receiver = Self {
            url: format!("http://{}/", listener.local_addr().unwrap()),
            posts: Arc::default(),
        };
        let posts = receiver.posts.clone();
        let take = move |Query(query), Json(body)| async move {
            posts.lock().unwrap().push((query, body));
            Json(json!({ "errcode": 0 }))
        };
        tokio::spawn(async { axum::serve(listener, Router::new().route("/", post(take))).await });
        receiver
    }

    pub(crate) fn posts(&self) -> Vec<WebhookRequest> {
        self.posts.lock().unwrap().clone()
    }

    /// The messages about an event in a state.
    pub(crate) fn heard(&self, event: &str, state: &str) -> Vec<Value> {
        let all = self
            .posts()
            .into_iter()
            .flat_map(|(_, body)| body["alerts"].as_array().cloned().unwrap_or_default());
        all.filter(|alert| alert["event"] == event && alert["state"] == state)
            .collect()
    }

    /// Waits for the first of them.
    pub(crate) async fn hears(&self, event: &str, state: &str) -> Value {
        until(&format!("{event} to be {state}"), async || {
            self.heard(event, state).into_iter().next()
        })
        .await
    }
}
