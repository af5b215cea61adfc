//! Hashes and verifies users' passwords with Argon2id, using the library's default parameters: 19 MiB, two passes.

use argon2::{
    Argon2,
    password_hash::{PasswordHasher as _, PasswordVerifier as _, phc::PasswordHash},
};
use oms_core::{Failure, codes};
use tokio::sync::Semaphore;

use super::random;

const LENGTH: std::ops::RangeInclusive<usize> = 8..=256;
/// Bounds the memory of hashing.
static HASHING: Semaphore = Semaphore::const_new(1);

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::new(codes::api::INTERNAL, format!("hashing a password: {error}"))
}

async fn hashing<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    let permit = HASHING.acquire().await.map_err(internal)?;
    let done = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.map_err(internal)
}

/// # Errors
/// `OMS-API-0001` for one that is too short or too long.
pub(crate) async fn hash_password(password: String) -> Result<String, Failure> {
    if !LENGTH.contains(&password.chars().count()) {
        return Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            format!("a password has {} to {} characters", LENGTH.start(), LENGTH.end()),
        ));
    }
    let salt = random::<16>()?;
    let hashed = hashing(move || {
        Argon2::default()
            .hash_password_with_salt(password.as_bytes(), &salt)
            .map(|hash| hash.to_string())
    });
    hashed.await?.map_err(internal)
}

/// Whether the password matches the hash. Without a hash it takes as long, and fails.
pub(super) async fn verify(password: &str, hash: Option<String>) -> Result<bool, Failure> {
    let Some(hash) = hash else {
        return hash_password("nobody's password".to_owned()).await.map(|_| false);
    };
    let password = password.to_owned();
    hashing(move || {
        PasswordHash::new(&hash).is_ok_and(|hash| {
            Argon2::default()
                .verify_password(password.as_bytes(), &hash)
                .is_ok()
        })
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As release 0.5.0 stored it.
    const RELEASED_HASH: &str =
        "$argon2id$v=19$m=19456,t=2,p=1$aLFlaLZRvaTwgA3felEIxQ$5B34WyVNTAhucGCptw/TgjoVjzlzZQ6X7ZjcTUZN/t8";

    #[tokio::test]
    async fn a_released_hash_is_verified() {
        let stored = || Some(RELEASED_HASH.to_owned());

        assert!(verify("released password", stored()).await.unwrap());
        assert!(!verify("another password", stored()).await.unwrap());
    }
}
