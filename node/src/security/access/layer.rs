//! Middleware for every public API call: tracing, authentication, authorization and auditing.

use axum::{
    body::{Body, to_bytes},
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use oms_core::{Failure, TRACES, codes};
use oms_proto::v1::Role;
use oms_telemetry::{TRACEPARENT, continue_trace};
use tonic::Status;
use tracing::{Instrument as _, field::Empty};

use super::{
    CallAudit, Principal, audit,
    permissions::{AllowedRoles, CallEffect, permission},
};
use crate::{
    api::{Backend, MAX_MESSAGE, status},
    daemon::request_body,
    security::trust::ConnectionOrigin,
};

/// Metadata key with the user whose call another node passes on.
pub(crate) const USER_KEY: &str = "omsnode-user";

/// Middleware of the services of `oms.v1`.
pub(crate) async fn guard(State(backend): State<Backend>, request: Request, next: Next) -> Response {
    let path = request.uri().path().to_owned();
    let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
    let Some(line @ (method, ..)) = permission(method) else {
        return Status::unimplemented("this node does not know the call").into_http();
    };
    let span = tracing::trace_span!(target: TRACES, "call", otel.name = method, otel.kind = "server", rpc.service = service, result = Empty);
    if let Some(parent) = request
        .headers()
        .get(TRACEPARENT)
        .and_then(|value| value.to_str().ok())
    {
        continue_trace(&span, parent);
    }
    let answer = Box::pin(admit(&backend, service, line, request, next))
        .instrument(span.clone())
        .await;
    let response = answer.unwrap_or_else(|failure| status(failure).into_http());
    span.record("result", result(&response));
    backend
        .monitor
        .calls
        .with_label_values(&[method, result(&response)])
        .inc();
    response
}

/// `ok`, or the code of the error with which a call has ended at once.
fn result(response: &Response) -> &str {
    let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
    match header("grpc-status") {
        None | Some("0") => "ok",
        Some(_) => header("oms-code").unwrap_or(codes::api::INVALID_ARGUMENT.as_str()),
    }
}

async fn admit(
    backend: &Backend,
    service: &str,
    (method, who, effect): (&str, AllowedRoles, CallEffect),
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let opened = head.extensions.get::<ConnectionOrigin>().copied();
    let address = opened.and_then(|opened| opened.from);
    // The node that was called first has judged and audited it.
    if opened.is_some_and(|opened| opened.is_node()) {
        let user = head
            .headers
            .get(USER_KEY)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default();
        return Ok(Principal::named(user, Role::Root, address)
            .calls(next.run(Request::from_parts(head, body)))
            .await);
    }
    if who == AllowedRoles::Anybody {
        return Ok(Principal::named(Principal::ANONYMOUS, Role::Unspecified, address)
            .calls(next.run(Request::from_parts(head, body)))
            .await);
    }
    let principal = match head.extensions.get::<Principal>() {
        // A call from within the process, for somebody who has been identified.
        Some(principal) => principal.clone(),
        None => {
            backend
                .authentication
                .identify(&head.headers, opened.as_ref(), effect != CallEffect::ReadsLocally)
                .await?
        }
    };
    let (bytes, _slot) = match head.extensions.get::<Principal>() {
        // The request that this call serves holds a slot already, and must not wait for a second one.
        Some(_) => {
            let bytes = to_bytes(body, MAX_MESSAGE + 5).await.map_err(|e| {
                Failure::new(
                    codes::api::INVALID_ARGUMENT,
                    format!("the request cannot be read: {e}"),
                )
            })?;
            (bytes, None)
        }
        None => request_body::read(body, MAX_MESSAGE + 5).await?,
    };
    if let Some(input) = audit::input_of(service, method) {
        request_body::check_grpc(&input, &bytes)?;
    }
    let described = match effect {
        CallEffect::Changes => audit::describe(service, method, &bytes),
        CallEffect::Reads | CallEffect::ReadsLocally => None,
    };
    let body = Body::from(bytes);
    let entry = described.map(|request| CallAudit::new(&backend.metadata, &principal, method, request));
    let role = principal.user.role();
    let response = if who.roles().contains(&role) {
        if let Some(entry) = &entry {
            entry.begin().await;
        }
        principal.calls(next.run(Request::from_parts(head, body))).await
    } else {
        let roles: Vec<&str> = who.roles().iter().map(|role| role.name()).collect();
        let message = format!(
            "{method} is for {}; {:?} is {}",
            roles.join(", "),
            principal.user.name,
            role.name()
        );
        status(Failure::new(codes::api::PERMISSION_DENIED, message)).into_http()
    };
    if let Some(entry) = entry {
        let result = result(&response).to_owned();
        entry.end(&result).await;
    }
    Ok(response)
}
