//! The OMS-compatible HTTP API. Actions call the gRPC services, which check roles and write the audit log.

mod actions;
mod api;
mod components;
mod data_sources;
mod fields;
mod json;
mod results;
mod spec;
mod views;

use std::{collections::BTreeMap, time::Instant};

use axum::{
    Json, Router,
    extract::{Path, Query, Request, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::{StatusCode, header, request::Parts};
use oms_core::{ErrorCode, codes};
use oms_proto::{error_of, status_of};
use serde_json::{Value, json};
use tonic::{Code, Status};

use self::{
    api::LocalApiClient,
    fields::{ActionReply, RequestFields},
    json::JsonValue,
};
use super::{browser::refuse_foreign_host, with_auth_challenge};
use crate::{
    api::{Backend, status},
    daemon::request_body,
    security::trust::ConnectionOrigin,
};

const MAX_BODY: usize = 16 << 20;

pub(super) fn routes(backend: Backend, api: Router) -> Router {
    Router::new()
        .route("/api/v2", post(action))
        .route("/api/omsp/v2/{kind}/{project}/progress", get(progress))
        .with_state((backend, api))
}

async fn action(
    State((backend, services)): State<(Backend, Router)>,
    Query(query): Query<BTreeMap<String, String>>,
    request: Request,
) -> Response {
    let (begun, (head, body)) = (Instant::now(), request.into_parts());
    let acting = async {
        let api = admit(&backend, services, &head).await?;
        let (bytes, _slot) = request_body::read(body, MAX_BODY).await.map_err(status)?;
        request_body::check_json(&bytes).map_err(status)?;
        let body: JsonValue<'_> = match bytes.trim_ascii() {
            [] => JsonValue::Null,
            text => serde_json::from_slice(text)
                .map_err(|e| fields::invalid(format!("the body is not JSON: {e}")))?,
        };
        Box::pin(actions::act(
            &api,
            query.get("Action").map_or("", String::as_str),
            RequestFields(&body),
        ))
        .await
    };
    envelope(acting.await, begun)
}

async fn progress(
    State((backend, services)): State<(Backend, Router)>,
    Path((kind, project)): Path<(String, String)>,
    request: Request,
) -> Response {
    let (begun, (head, _)) = (Instant::now(), request.into_parts());
    let message = match kind.as_str() {
        "migrations" => "Migration",
        "sync" => "Sync",
        _ => return StatusCode::NOT_FOUND.into_response(),
    };
    let asking = async {
        Ok(views::legacy_progress(
            &admit(&backend, services, &head).await?.snapshot(&project).await?,
            message,
        )
        .into())
    };
    envelope(asking.await, begun)
}

/// Refuses who has no identity before a body is read, and the pages of a browser, which reach a node on the same machine.
async fn admit(backend: &Backend, services: Router, head: &Parts) -> Result<LocalApiClient, Status> {
    let opened = head.extensions.get::<ConnectionOrigin>().copied();
    let denied = |message: &str| Err(status_of(codes::api::PERMISSION_DENIED, message));
    if head.headers.contains_key(header::ORIGIN) {
        return denied("this API is for scripts, and refuses requests with the header Origin");
    }
    let caller = backend
        .authentication
        .identify(&head.headers, opened.as_ref(), true)
        .await
        .map_err(status)?;
    if caller.is_anonymous() {
        refuse_foreign_host(head).map_err(status)?;
    }
    Ok(LocalApiClient::new(services, caller, head))
}

/// As OMS does, it has the status 200 also where the action has failed.
fn envelope(outcome: Result<ActionReply, Status>, begun: Instant) -> Response {
    let (reply, failed) = outcome.map_or_else(
        |status| (ActionReply::from(Value::Null), Some(status)),
        |reply| (reply, None),
    );
    let error = failed.as_ref().map(error_of);
    let advice = error
        .as_ref()
        .and_then(|error| ErrorCode::find(&error.code))
        .map(ErrorCode::action);
    let body = json!({
        "success": error.is_none(),
        "errorDetail": error.as_ref().map(views::error_detail),
        "code": error.as_ref().map(|error| &error.code),
        "message": error.as_ref().map(|error| &error.message),
        "advice": advice,
        "requestId": uuid::Uuid::new_v4().to_string(),
        "pageNumber": reply.page.map(|page| page.0),
        "pageSize": reply.page.map(|page| page.1),
        "totalCount": reply.page.map(|page| page.2),
        "cost": format!("{} ms", begun.elapsed().as_millis()),
        "data": reply.data,
    });
    let status = match failed.map(|status| status.code()) {
        Some(Code::Unauthenticated) => StatusCode::UNAUTHORIZED,
        Some(Code::PermissionDenied) => StatusCode::FORBIDDEN,
        _ => StatusCode::OK,
    };
    with_auth_challenge((status, Json(body)).into_response())
}
