//! The HTTP routes on the node's port, and the client for outgoing HTTP requests.

mod browser;
mod client;
mod console;
mod cookie;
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

pub use self::console::has_console;
pub(crate) use self::{browser::admit_browsers, client::post, cookie::LoginCookie};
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

/// Answers what no route has. Every view of the console has a path of its own.
pub(crate) async fn unknown(request: Request) -> Response {
    let (head, _) = request.into_parts();
    if is_grpc(&head.headers) {
        return Status::unimplemented("").into_http();
    }
    let message = "omsnode serves gRPC, its web console, /metrics, /livez, /readyz and /api/v2\n";
    console::serve(&head).unwrap_or_else(|| (StatusCode::NOT_FOUND, message).into_response())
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
    with_auth_challenge((status, format!("{failure}\n{}\n", code.action())).into_response())
}

/// Some clients send a password only when a 401 asks for it.
fn with_auth_challenge(mut response: Response) -> Response {
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(
            header::WWW_AUTHENTICATE,
            header::HeaderValue::from_static("Basic realm=\"omsnode\""),
        );
    }
    response
}
