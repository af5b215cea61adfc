//! Serves the HTTP probes `/metrics`, `/livez` and `/readyz`.

use axum::{
    Router,
    extract::State,
    response::{IntoResponse as _, Response},
    routing::get,
};
use http::{StatusCode, header, request::Parts};
use oms_core::{Failure, codes};

use super::{browser::refuse_foreign_host, refusal};
use crate::{
    api::{Backend, visible_to},
    daemon::readiness,
    observability::monitoring,
    security::trust::ConnectionOrigin,
};

pub(super) fn routes(backend: Backend) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .with_state(backend)
}

async fn metrics(State(backend): State<Backend>, head: Parts) -> Response {
    let text = async {
        let caller = backend
            .authentication
            .identify_scraper(&head.headers, head.extensions.get::<ConnectionOrigin>())
            .await?;
        // A page of another site has no token.
        if caller.is_anonymous() {
            check_name(&backend, &head)?;
        }

        let state = visible_to(&caller, backend.metadata.state()?);
        monitoring::metrics(&backend, &state)
            .await
            .map_err(|e| Failure::new(codes::api::INTERNAL, e.to_string()))
    };
    match text.await {
        Ok(text) => (
            [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
            text,
        )
            .into_response(),
        Err(failure) => refusal(&failure),
    }
}

/// Anyone to whom the settings open the probes may know the node by any name.
fn check_name(backend: &Backend, head: &Parts) -> Result<(), Failure> {
    match backend.authentication.has_open_metrics() {
        true => Ok(()),
        false => refuse_foreign_host(head),
    }
}

fn verdict(is_well: bool, otherwise: &'static str) -> Response {
    if is_well {
        (StatusCode::OK, "ok\n").into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, otherwise).into_response()
    }
}

async fn livez(State(backend): State<Backend>, head: Parts) -> Response {
    if let Err(failure) = check_name(&backend, &head) {
        return refusal(&failure);
    }
    verdict(
        readiness::is_live(&backend.metadata),
        "consensus has stopped on this node\n",
    )
}

async fn readyz(State(backend): State<Backend>, head: Parts) -> Response {
    if let Err(failure) = check_name(&backend, &head) {
        return refusal(&failure);
    }
    verdict(
        readiness::is_ready(&backend.metadata).await,
        "this node reaches no leader with a majority\n",
    )
}
