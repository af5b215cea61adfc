//! The cryptography of rustls, which serves gRPC, HTTP and SMTP.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Makes ring the process's provider, as clients of HTTP require, and returns it.
pub fn install_crypto_provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but its replacement is a large C library"
    )]
    let provider = rustls::crypto::ring::default_provider();

    // An error means that an earlier call has installed it.
    let _ = provider.clone().install_default();
    Arc::new(provider)
}
