//! HTTP on the node's port, and to other servers.

mod client;
mod oms;
mod probes;

use axum::{
    Router,
    extract::Request,
    response::{IntoResponse as _, Response},
};
use http::{HeaderMap, StatusCode, header};
use oms_core::{Failure, codes};
use tonic::Status;

pub(crate) use self::client::post;
use crate::api::Backend;

/// The routes that are not gRPC's. `api` has the public services, which OMS's actions call.
pub(crate) fn routes(backend: &Backend, api: Router) -> Router {
    probes::routes(backend.clone()).merge(oms::routes(backend.clone(), api))
}

pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// Answers what no route has.
pub(crate) async fn unknown(request: Request) -> Response {
    match is_grpc(request.headers()) {
        true => Status::unimplemented("").into_http(),
        false => (
            StatusCode::NOT_FOUND,
            "omsnode serves gRPC, /metrics, /livez, /readyz and /api/v2\n",
        )
            .into_response(),
    }
}

/// A failure as text, with the status that says most about it.
pub(crate) fn refusal(failure: &Failure) -> Response {
    let code = failure.code();
    let status = if code == codes::api::UNAUTHENTICATED {
        StatusCode::UNAUTHORIZED
    } else if failure.is_transient() {
        StatusCode::SERVICE_UNAVAILABLE
    } else if code == codes::api::INTERNAL {
        StatusCode::INTERNAL_SERVER_ERROR
    } else {
        StatusCode::FORBIDDEN
    };
    challenging((status, format!("{failure}\n{}\n", code.action())).into_response())
}

/// Some clients send a password only when a 401 asks for it.
fn challenging(mut response: Response) -> Response {
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(
            header::WWW_AUTHENTICATE,
            header::HeaderValue::from_static("Basic realm=\"omsnode\""),
        );
    }
    response
}
