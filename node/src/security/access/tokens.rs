//! Generates and hashes API tokens, including the node's local root token.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use oms_config::LOCAL_TOKEN_FILE;
use oms_core::{Failure, codes};
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::daemon::durable_file;

pub(crate) fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| Failure::new(codes::api::INTERNAL, "the system gives no random numbers"))?;
    Ok(bytes)
}

/// `omsnode-api.ID.SECRET`; the prefix lets scanners find one where it should not be.
pub(crate) fn new_token(id: &str) -> Result<String, Failure> {
    Ok(format!(
        "omsnode-api.{id}.{}",
        URL_SAFE_NO_PAD.encode(random::<32>()?)
    ))
}

/// The stored hash of a token or a certificate. Comparing these in variable time reveals nothing about a secret.
pub(crate) fn digest(secret: &[u8]) -> Vec<u8> {
    ring::digest::digest(&ring::digest::SHA256, secret)
        .as_ref()
        .to_vec()
}

/// The digest of the node's own token, which is made if there is none.
pub(super) fn local_digest(dir: &Path) -> Result<Vec<u8>, Failure> {
    let path = dir.join(LOCAL_TOKEN_FILE);
    let token = match std::fs::read_to_string(&path) {
        Ok(text) if text.starts_with("omsnode-api.local.") => text.trim().to_owned(),
        _ => {
            let token = new_token("local")?;
            durable_file::replace(&path, token.as_bytes(), true)
                .map_err(|e| Failure::new(codes::cluster::METADATA_IO, format!("{}: {e}", path.display())))?;
            token
        }
    };
    Ok(digest(token.as_bytes()))
}
