//! Serves the embedded static files of the web console.

use axum::response::{IntoResponse as _, Response};
use http::{Method, StatusCode, header, request::Parts};

use super::{browser::check_host, refusal};

/// Path and content of each file, which `build.rs` has listed; `PATH.gz` is the same file compressed.
static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console_files.rs"));

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Whether this build has the web console.
pub fn has_console() -> bool {
    !FILES.is_empty()
}

fn file(path: &str) -> Option<&'static [u8]> {
    FILES.iter().find(|file| file.0 == path).map(|file| file.1)
}

/// The answer to a request for a file or a view of the console; `None` if it asks for neither.
pub(super) fn serve(head: &Parts) -> Option<Response> {
    let accepts = |name: header::HeaderName, what: &str| {
        head.headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .is_some_and(|value| value.contains(what))
    };
    let is_asset = head.uri.path().starts_with("/assets/");
    let is_view = head.uri.path() == "/" || accepts(header::ACCEPT, "text/html");
    if !matches!(head.method, Method::GET | Method::HEAD) || !(is_asset || is_view) {
        return None;
    }
    if let Err(failure) = check_host(head) {
        return Some(refusal(&failure));
    }
    if !has_console() {
        let message = "This omsnode was built without the web console. Build it where Node.js 26 or newer and npm are installed.\n";
        return Some((StatusCode::NOT_FOUND, message).into_response());
    }
    // The names of assets have their checksum.
    let (path, caching) = match is_asset {
        true => (head.uri.path(), "public, max-age=31536000, immutable"),
        false => ("/index.html", "no-cache"),
    };
    let kind = match path.rsplit('.').next()? {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "txt" => "text/plain; charset=utf-8",
        _ => return None,
    };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, caching),
        (header::VARY, "accept, accept-encoding"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
    ];
    Some(
        match file(&format!("{path}.gz")).filter(|_| accepts(header::ACCEPT_ENCODING, "gzip")) {
            Some(compressed) => (headers, [(header::CONTENT_ENCODING, "gzip")], compressed).into_response(),
            None => (headers, file(path)?).into_response(),
        },
    )
}
