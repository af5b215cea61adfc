//! How a capture that compares snapshots finds the changed rows.

/// The method of the last polling cycle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeDetection {
    /// It read only the keys that the source's redo log names.
    RedoLog,
    /// It gave the transactions of the redo log instead of net changes.
    Transactions,
    /// It scanned some or all tables.
    Scan {
        /// Why.
        cause: ScanCause,
        /// The reason for the user, without a final period.
        detail: String,
    },
}

/// A time for which a capture of transactions has given only net changes, without the intermediate versions of rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetChangeInterval {
    /// Its start by the source's clock, in microseconds since the epoch.
    pub from_us: i64,
    /// Its end so far.
    pub to_us: i64,
    /// The last reason, for the user, without a final period.
    pub reason: String,
}

/// Why a polling cycle scans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanCause {
    /// The user has turned the log off.
    TurnedOff,
    /// The log cannot be reached or decoded.
    LogUnavailable,
    /// The log has not been compared with a scan that found changes.
    LogUnproven,
    /// The log has missed rows that a scan found.
    LogMissedRows,
    /// The log lacks the keys of this cycle, and may have those of the next.
    LogIncomplete,
}
