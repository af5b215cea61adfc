//! The optional interfaces of a [`Source`].

use std::{collections::BTreeSet, time::Duration};

use async_trait::async_trait;

use crate::{Comparisons, Failure, Position, Source, TableName, codes};

/// The optional interfaces of a source. A field is `None` if the source lacks the feature.
#[derive(Clone, Copy, Default)]
pub struct SourceExtensions<'s> {
    /// Set if the source retains changes only for a registered reader.
    pub slot: Option<&'s dyn LogSlot>,
    /// Set if its log can be searched by time.
    pub time_search: Option<&'s dyn TimeSearch>,
    /// Set if users can name a start position.
    pub named_positions: Option<&'s dyn NamedPositions>,
    /// Set if it reports when it purges its log.
    pub retention: Option<&'s dyn RetentionReport>,
    /// Set if its decoders need more than table schemas.
    pub decoder_states: Option<&'s dyn DecoderStates>,
    /// Set if its positions hold only for one set of tables and definitions.
    pub layout_history: Option<&'s dyn LayoutHistory>,
    /// Set if row filters can be evaluated as its own WHERE would.
    pub comparisons: Option<&'s dyn Comparisons>,
}

/// Lets a polled source continue across DDL, without the tables that the DDL has changed.
#[async_trait]
pub trait LayoutHistory: Send + Sync {
    /// Returns the captured tables that existed at a position and have not been redefined, emptied or dropped since, and the same
    /// point in time as a position of a source that captures exactly these. The given position may be one of other tables.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when the history does not reach back that far.
    async fn unchanged_since(&self, position: &Position) -> Result<(BTreeSet<TableName>, Position), Failure>;
}

/// The registration of a reader at the source, such as a replication slot. The source retains its log while one exists.
#[async_trait]
pub trait LogSlot: Send + Sync {
    /// Creates what the source needs to retain its changes for this reader, such as a replication slot. The Store calls
    /// it before it takes the start position, and before every later capture. Idempotent.
    async fn prepare(&self) -> Result<(), Failure>;

    /// Removes what [`LogSlot::prepare`] created, when the project is released. Idempotent, even if nothing was
    /// prepared. The caller retries until it succeeds or the release is forced.
    async fn release(&self) -> Result<(), Failure>;

    /// Describes for the user what [`LogSlot::release`] would remove, or returns `None` if it would remove nothing.
    fn keeps(&self) -> Option<String>;

    /// Returns the bytes of log that the source retains because of what [`LogSlot::prepare`] created, or `None` if it
    /// retains none for this reader.
    async fn retained_bytes(&self) -> Result<Option<u64>, Failure>;
}

/// Finds log positions by time.
#[async_trait]
pub trait TimeSearch: Send + Sync {
    /// Returns the position before the first transaction, in log order, whose timestamp is `time_us` (microseconds
    /// since 1970) or later, or the end of the log if there is none. Every transaction with such a timestamp is
    /// therefore after the position.
    ///
    /// # Errors
    /// `OMS-SRC-0008`, with the earliest available time, when the log does not reach back that far.
    async fn position_at(&self, time_us: i64) -> Result<Position, Failure>;
}

/// Resolves the start positions that users name.
#[async_trait]
pub trait NamedPositions: Send + Sync {
    /// Returns the position that a user has named in the source's own terms, exactly.
    ///
    /// # Errors
    /// `OMS-SRC-0008` when the log does not reach back that far; `OMS-API-0001` if the text names no position between two of its
    /// transactions.
    async fn position_named(&self, text: &str) -> Result<Position, Failure>;

    /// Returns a position of another server without the transactions that this server lacks, as a promoted replica may. It has no
    /// proof. `None` for this server's own position, and if the two share no history.
    async fn shared_position(&self, _read: &Position) -> Result<Option<Position>, Failure> {
        Ok(None)
    }
}

/// Reports how much log the source retains. Changes nothing at the source.
#[async_trait]
pub trait RetentionReport: Send + Sync {
    /// Returns the minimum time, from now, for which the source retains the log after a position: reading may pause for
    /// that long. `None` if the source does not report it.
    async fn kept_for(&self, position: &Position) -> Result<Option<Duration>, Failure>;

    /// Returns the configured limits at which the source purges its log, whether or not it has been read.
    async fn log_retention(&self) -> Result<LogRetention, Failure>;
}

/// Saves and restores the state with which a table is decoded. No I/O.
pub trait DecoderStates: Send + Sync {
    /// Returns, serialized, what decoders need to know about a loaded table in addition to its [`TableSchema`](crate::TableSchema), or
    /// `None` if they need nothing.
    fn decoder_state(&self, table: &TableName) -> Option<String>;

    /// Restores a [`DecoderStates::decoder_state`], so that the table can be decoded without [`Source::load_tables`]. If the state
    /// cannot be read, [`Source::decoder`] fails with a transient error until the table is loaded.
    fn restore_decoder_state(&self, table: &TableName, state: &str);
}

/// The retention limits of a source's log. A field is `None` if there is no such limit or it is not reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogRetention {
    /// Older log may be removed.
    pub age: Option<Duration>,
    /// The bound of [`LogSlot::retained_bytes`].
    pub bytes: Option<u64>,
}

/// Calls an optional interface, and defines the result for a source without it.
impl dyn Source + '_ {
    /// Calls [`LogSlot::prepare`]. Does nothing without a slot.
    pub async fn prepare(&self) -> Result<(), Failure> {
        match self.extensions().slot {
            Some(slot) => slot.prepare().await,
            None => Ok(()),
        }
    }

    /// Calls [`LogSlot::release`]. Does nothing without a slot.
    pub async fn release(&self) -> Result<(), Failure> {
        match self.extensions().slot {
            Some(slot) => slot.release().await,
            None => Ok(()),
        }
    }

    /// Calls [`LogSlot::retained_bytes`]. `None` without a slot.
    pub async fn retained_bytes(&self) -> Result<Option<u64>, Failure> {
        match self.extensions().slot {
            Some(slot) => slot.retained_bytes().await,
            None => Ok(None),
        }
    }

    /// Calls [`TimeSearch::position_at`]. Fails with `OMS-API-0001` if the log cannot be searched by time.
    pub async fn position_at(&self, time_us: i64) -> Result<Position, Failure> {
        match self.extensions().time_search {
            Some(search) => search.position_at(time_us).await,
            None => {
                let message = "the log of this source cannot be searched by time";
                Err(Failure::new(codes::api::INVALID_ARGUMENT, message))
            }
        }
    }

    /// Calls [`NamedPositions::position_named`]. Fails with `OMS-API-0001` if the source has no named positions.
    pub async fn position_named(&self, text: &str) -> Result<Position, Failure> {
        match self.extensions().named_positions {
            Some(positions) => positions.position_named(text).await,
            None => {
                let message = format!("capture from this source cannot begin at {text:?}");
                Err(Failure::new(codes::api::INVALID_ARGUMENT, message))
            }
        }
    }

    /// Calls [`RetentionReport::kept_for`]. `None` without a report.
    pub async fn kept_for(&self, position: &Position) -> Result<Option<Duration>, Failure> {
        match self.extensions().retention {
            Some(report) => report.kept_for(position).await,
            None => Ok(None),
        }
    }

    /// Calls [`RetentionReport::log_retention`]. No limits without a report.
    pub async fn log_retention(&self) -> Result<LogRetention, Failure> {
        match self.extensions().retention {
            Some(report) => report.log_retention().await,
            None => Ok(LogRetention::default()),
        }
    }

    /// Calls [`LogSlot::keeps`]. `None` without a slot.
    pub fn keeps(&self) -> Option<String> {
        self.extensions().slot?.keeps()
    }

    /// Calls [`DecoderStates::decoder_state`]. `None` if decoders need no state.
    pub fn decoder_state(&self, table: &TableName) -> Option<String> {
        self.extensions().decoder_states?.decoder_state(table)
    }

    /// Calls [`DecoderStates::restore_decoder_state`]. Does nothing if decoders need no state.
    pub fn restore_decoder_state(&self, table: &TableName, state: &str) {
        if let Some(states) = self.extensions().decoder_states {
            states.restore_decoder_state(table, state);
        }
    }
}
