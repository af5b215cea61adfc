//! Middleware for browser requests: origin and host checks, the login cookie and gRPC-Web.

use std::net::IpAddr;

use axum::{
    body::Body,
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use http::{HeaderValue, header, request::Parts, uri::Authority};
use oms_core::{Failure, codes};
use tonic_web::GrpcWebLayer;
use tower::{Layer as _, ServiceExt as _};

use super::{LoginCookie, is_grpc, refusal};
use crate::{
    api::{Backend, status},
    security::trust::ConnectionOrigin,
};

/// Middleware of every route. A browser names the page's origin in each POST, also in those that it sends for another site.
pub(crate) async fn admit_browsers(State(backend): State<Backend>, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    // OMS's API refuses every origin, in its own format.
    if head.headers.contains_key(header::ORIGIN) && !head.uri.path().starts_with("/api/") {
        match check_origin(&head) {
            Ok(is_encrypted) => {
                present_cookie(&mut head, LoginCookie::new(&backend.cluster_id, is_encrypted))
            }
            Err(failure) if is_grpc(&head.headers) => return status(failure).into_http(),
            Err(failure) => return refusal(&failure),
        }
    }
    let kind = head.headers.get(header::CONTENT_TYPE);
    let is_web = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc-web"));
    let request = Request::from_parts(head, body);
    if !is_web {
        return next.run(request).await;
    }
    let services = next.map_request(|request: Request<tonic::body::Body>| request.map(Body::new));
    let Ok(response) = GrpcWebLayer::new().layer(services).oneshot(request).await;
    response.map(Body::new)
}

fn present_cookie(head: &mut Parts, cookie: LoginCookie) {
    let bearer = cookie
        .token(&head.headers)
        .and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok());
    if let Some(bearer) = bearer {
        head.headers.entry(header::AUTHORIZATION).or_insert(bearer);
    }
    head.extensions.insert(cookie);
}

fn denied(message: &str) -> Failure {
    Failure::new(codes::api::PERMISSION_DENIED, message)
}

/// Whether a page of the node's own origin calls under TLS.
fn check_origin(head: &Parts) -> Result<bool, Failure> {
    let (host, is_encrypted) = check_host(head)?;
    let own = format!("{}://{host}", if is_encrypted { "https" } else { "http" });
    let origin = head.headers.get(header::ORIGIN);
    match origin.is_some_and(|origin| origin.as_bytes().eq_ignore_ascii_case(own.as_bytes())) {
        true => Ok(is_encrypted),
        false => Err(denied("a page of another origin may not call this node")),
    }
}

/// The name by which a browser may know this node, and whether the connection has TLS.
pub(super) fn check_host(head: &Parts) -> Result<(Authority, bool), Failure> {
    let host = named_host(head).ok_or_else(|| denied("the request names no host"))?;
    let opened = head.extensions.get::<ConnectionOrigin>();
    if opened.is_some_and(|opened| opened.is_encrypted) {
        return Ok((host, true));
    }
    if !opened.is_some_and(ConnectionOrigin::is_local) {
        return Err(denied(
            "browsers on other machines need TLS: set console.certificate and console.key, and use https",
        ));
    }
    refuse_foreign_host(head)?;
    Ok((host, false))
}

/// Refuses a request that a page of another site may have sent under that site's own name. TLS would have shown the wrong name.
pub(super) fn refuse_foreign_host(head: &Parts) -> Result<(), Failure> {
    let opened = head.extensions.get::<ConnectionOrigin>();
    if opened.is_some_and(|opened| opened.is_encrypted) {
        return Ok(());
    }

    // Browsers accept some names that are no valid authority.
    let is_own = match named_host(head) {
        Some(host) => !is_foreign(&host),
        None => !head.headers.contains_key(header::HOST),
    };
    match is_own {
        true => Ok(()),
        false => Err(denied(
            "without TLS, name the node by its IP address or as localhost",
        )),
    }
}

fn named_host(head: &Parts) -> Option<Authority> {
    let in_header = head
        .headers
        .get(header::HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    head.uri.authority().cloned().or(in_header)
}

/// Whether the name may be a site's, which can have it resolved to this machine.
fn is_foreign(host: &Authority) -> bool {
    host.host() != "localhost" && host.host().trim_matches(['[', ']']).parse::<IpAddr>().is_err()
}
