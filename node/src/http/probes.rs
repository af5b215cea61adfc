//! Serves the HTTP probes `/metrics`, `/livez` and `/readyz`.

use axum::{
    Router,
    extract::{Request, State},
    response::{IntoResponse as _, Response},
    routing::get,
};
use http::{StatusCode, header};
use oms_core::{Failure, codes};

use super::refusal;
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

async fn metrics(State(backend): State<Backend>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    let text = async {
        let caller = backend
            .authentication
            .identify(&head.headers, head.extensions.get::<ConnectionOrigin>(), false)
            .await?;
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

fn verdict(is_well: bool, otherwise: &'static str) -> (StatusCode, &'static str) {
    if is_well {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, otherwise)
    }
}

async fn livez(State(backend): State<Backend>) -> (StatusCode, &'static str) {
    verdict(
        readiness::is_live(&backend.metadata),
        "consensus has stopped on this node\n",
    )
}

async fn readyz(State(backend): State<Backend>) -> (StatusCode, &'static str) {
    verdict(
        readiness::is_ready(&backend.metadata).await,
        "this node reaches no leader with a majority\n",
    )
}
