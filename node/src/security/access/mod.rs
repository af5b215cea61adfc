//! Authentication, authorization and auditing of the public API (`node/docs/design/access.md`).

mod audit;
mod authentication;
mod layer;
mod passwords;
mod permissions;
mod principal;
mod tokens;

pub(crate) use audit::CallAudit;
pub(crate) use authentication::Authenticator;
pub(crate) use layer::{USER_KEY, guard};
pub(crate) use passwords::hash_password;
pub(crate) use principal::Principal;
pub(crate) use tokens::{digest, new_token, random};
