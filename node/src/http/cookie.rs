//! The cookie that holds a browser's login.

use http::{HeaderMap, header};
use tonic::metadata::MetadataMap;

/// The cookie of one cluster. It is in the extensions of every call of a browser.
#[derive(Clone, Debug)]
pub(crate) struct LoginCookie {
    name: String,
    is_secure: bool,
}

impl LoginCookie {
    /// Browsers do not keep cookies apart by port, so the name has the cluster's id.
    pub(super) fn new(cluster: &str, is_secure: bool) -> Self {
        let prefix = if is_secure { "__Host-" } else { "" };
        let cluster: String = cluster.chars().filter(char::is_ascii_alphanumeric).collect();
        Self {
            name: format!("{prefix}omsnode-{cluster}"),
            is_secure,
        }
    }

    /// The token that a request carries.
    pub(super) fn token<'h>(&self, headers: &'h HeaderMap) -> Option<&'h str> {
        let lines = headers
            .get_all(header::COOKIE)
            .into_iter()
            .filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
        lines
            .flat_map(|line| line.split(';'))
            .find_map(|pair| pair.trim().strip_prefix(&self.name)?.strip_prefix('='))
    }

    /// Makes the browser keep a token until it is closed.
    pub(crate) fn set(&self, token: &str, response: &mut MetadataMap) {
        self.write(token, "", response);
    }

    /// Makes the browser forget its token.
    pub(crate) fn remove(&self, response: &mut MetadataMap) {
        self.write("", "; Max-Age=0", response);
    }

    fn write(&self, token: &str, lifetime: &str, response: &mut MetadataMap) {
        let secure = if self.is_secure { "; Secure" } else { "" };
        let line = format!(
            "{}={token}; Path=/; HttpOnly; SameSite=Strict{secure}{lifetime}",
            self.name
        );
        // Names and tokens are ASCII.
        if let Ok(line) = line.parse() {
            response.insert("set-cookie", line);
        }
    }
}
