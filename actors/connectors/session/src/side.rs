//! Tells the two ends of a project apart.

/// The end of a project that a connection is for. It decides the area of the error codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// Reads.
    Source,
    /// Writes.
    Destination,
}

impl Side {
    /// Returns the one of two values that is for this side.
    pub(crate) fn choose<T>(self, of_source: T, of_destination: T) -> T {
        match self {
            Self::Source => of_source,
            Self::Destination => of_destination,
        }
    }
}
