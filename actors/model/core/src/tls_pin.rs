//! Remembers that a data source has used TLS.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Once set, the TLS mode `prefer` no longer falls back to plain text. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct TlsPin {
    is_set: Arc<AtomicBool>,
    is_read_only: bool,
}

impl TlsPin {
    /// Whether the data source has used TLS.
    pub fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// Sets or clears the pin, unless this is a [read-only](Self::read_only) clone.
    pub fn set(&self, is_set: bool) {
        if !self.is_read_only {
            self.is_set.store(is_set, Ordering::Relaxed);
        }
    }

    /// A pin of its own, in the same state.
    #[must_use]
    pub fn detached(&self) -> Self {
        let pin = Self::default();
        pin.set(self.is_set());
        pin
    }

    /// A clone for the data source's replicas. That one of them has TLS says nothing about the primary.
    #[must_use]
    pub fn read_only(&self) -> Self {
        Self {
            is_read_only: true,
            ..self.clone()
        }
    }
}
