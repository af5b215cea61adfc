//! Options that may change while a component runs.

use std::{fmt, sync::Arc};

/// Reads the current value of an option. Cheap to clone and to read, and never blocks: components read it several times
/// per second.
pub struct LiveOption<T>(Arc<dyn Fn() -> T + Send + Sync>);

impl<T> LiveOption<T> {
    /// An option that `read` reads.
    pub fn new(read: impl Fn() -> T + Send + Sync + 'static) -> Self {
        Self(Arc::new(read))
    }

    /// The option now.
    pub fn now(&self) -> T {
        (self.0)()
    }
}

impl<T> Clone for LiveOption<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: fmt::Debug> fmt::Debug for LiveOption<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Live").field(&self.now()).finish()
    }
}
