//! Chunk boundaries for a key of one integer column, computed from the key density.

use super::{CONFIRMATIONS_TO_TRUST, DISTRUST_FACTOR, ESTIMATE_SLACK_ROWS, MAX_OVERSIZE_FACTOR, MAX_PROBES};
use crate::{ChunkRange, ColumnType, Failure, Row, RowBuilder, TableSchema, Value};

/// The observed range and density of a key that is one integer column.
#[derive(Debug)]
pub(super) struct IntegerKeyModel {
    unsigned: bool,
    /// Least and greatest key when it was last asked for.
    pub(super) span: Option<(i128, i128)>,
    /// Rows per number.
    pub(super) density: Option<f64>,
    /// Empty chunks seen since the last one with rows.
    pub(super) empty: u32,
    /// The rows last wanted in a chunk.
    pub(super) wanted: u64,
    /// Chunks of more numbers than rows that held about as many rows as estimated.
    proofs: u32,
    /// The server's estimates are wrong: keys are read instead.
    pub(super) reads: bool,
}

impl IntegerKeyModel {
    /// The key of such a table; `None`: it is something else.
    pub(super) fn new(table: &TableSchema) -> Option<Self> {
        key_is_unsigned(table).map(Self::with_signedness)
    }

    pub(super) fn with_signedness(unsigned: bool) -> Self {
        Self {
            unsigned,
            span: None,
            density: None,
            empty: 0,
            wanted: 0,
            proofs: 0,
            reads: false,
        }
    }

    /// The number of keys that disproves an estimate of `taken` key values for one chunk. `None`: it is trusted. An
    /// estimate near the server's maximum never is.
    pub(super) fn keys_to_disprove(&self, rows: u64, taken: i128, greatest: bool) -> Option<u64> {
        let told = taken > i128::from(rows) * i128::from(MAX_OVERSIZE_FACTOR);
        let proven = self.proofs >= CONFIRMATIONS_TO_TRUST && !greatest;
        (told && !proven).then(|| {
            rows.saturating_mul(2 * MAX_OVERSIZE_FACTOR)
                .saturating_add(2 * ESTIMATE_SLACK_ROWS)
        })
    }

    pub(super) fn key(&self, n: i128) -> Result<Row, Failure> {
        let value = match self.unsigned {
            true => Value::UInt(u64::try_from(n).unwrap_or(if n < 0 { 0 } else { u64::MAX })),
            false => Value::Int(i64::try_from(n).unwrap_or(if n < 0 { i64::MIN } else { i64::MAX })),
        };
        RowBuilder::build([value].into_iter()).map_err(|e| {
            Failure::new(crate::codes::import::KEY_NOT_USABLE, "a key cannot be held").with_source(e)
        })
    }

    pub(super) fn record_chunk(&mut self, range: &ChunkRange, rows: u64) {
        let least = self.span.map(|(least, _)| least - 1);
        let after = range.after.as_ref().map_or(least, number);
        let (Some(after), Some(through)) = (after, range.through.as_ref().and_then(number)) else {
            return;
        };
        if through <= after {
            return;
        }
        self.empty = if rows == 0 { self.empty + 1 } else { 0 };
        if rows
            > self
                .wanted
                .saturating_mul(DISTRUST_FACTOR)
                .saturating_add(ESTIMATE_SLACK_ROWS)
        {
            self.reads |= self.wanted > 0;
        } else if rows >= self.wanted / 4
            && through - after > i128::from(self.wanted) * i128::from(MAX_OVERSIZE_FACTOR)
        {
            self.proofs = self.proofs.saturating_add(1);
        }
        let seen = match rows {
            // Nothing says how empty it is.
            0 => self.density.unwrap_or(1.0) / 8.0,
            _ => ratio(rows, through - after),
        };
        self.density = Some(match self.density {
            // A rising density may persist in the keys that follow.
            Some(density) if seen > density => (density + seen) / 2.0,
            Some(density) => (density * seen).sqrt(),
            None => seen,
        });
    }
}

/// A search for the width of a key range that holds about the requested number of rows. Pure.
#[derive(Debug)]
pub(super) struct ChunkWidthSearch {
    /// The width to probe next.
    pub(super) width: i128,
    /// The greatest width that held too few rows, the least that held too many.
    few: Option<i128>,
    many: Option<i128>,
    looks: u32,
}

impl ChunkWidthSearch {
    pub(super) fn new(width: i128) -> Self {
        Self {
            width,
            few: None,
            many: None,
            looks: 0,
        }
    }

    /// Whether the search has ended, so that the current width is final.
    pub(super) fn is_finished(&mut self) -> bool {
        if self.looks < MAX_PROBES {
            return false;
        }
        // Too few rows at once is better than too many.
        self.width = self.few.unwrap_or(self.width);
        true
    }

    /// Whether a range of `taken` keys with about `estimate` rows is close enough to `rows`. If not, adjusts the width.
    pub(super) fn accept_estimate(&mut self, rows: u64, taken: i128, estimate: u64, is_all: bool) -> bool {
        self.looks += 1;
        let by_density = (taken as f64 * (rows as f64 / estimate.max(1) as f64)) as i128;
        if estimate > rows.saturating_mul(MAX_OVERSIZE_FACTOR) + ESTIMATE_SLACK_ROWS {
            self.many = Some(taken);
            // Faster and faster, for most rows may lie at the very beginning.
            self.width = by_density.min(taken - taken / 8).min(taken >> (self.looks / 2));
        } else if estimate < rows.div_ceil(2) && !is_all {
            self.few = Some(taken);
            self.width = by_density.clamp(taken * 2, taken * 1024);
        } else {
            return true;
        }
        if let (Some(few), Some(many)) = (self.few, self.many) {
            self.width = match many / few.max(1) {
                0..4 => few + (many - few) / 2,
                _ => (few as f64 * many as f64).sqrt() as i128,
            };
            // A server that contradicts itself leaves nothing between.
            if many - few <= 1 {
                return true;
            }
        }
        // A range of this width holds at most `rows` rows.
        self.width = self.width.max(rows.into());
        false
    }
}

/// Rows per number, never more than one.
pub(super) fn ratio(rows: u64, numbers: i128) -> f64 {
    (rows as f64 / numbers.max(1) as f64).clamp(f64::MIN_POSITIVE, 1.0)
}

pub(super) fn density_of(estimated_rows: u64, least: i128, greatest: i128) -> f64 {
    match estimated_rows {
        0 => 1.0,
        rows => ratio(rows, greatest - least + 1),
    }
}

/// Numbers that hold so many rows, of 64-bit numbers at most.
pub(super) fn width_of(rows: u64, density: f64) -> i128 {
    // A conversion of a float saturates.
    let width = (rows as f64 / density).ceil().min(2f64.powi(65)) as i128;
    width.max(1)
}

pub(super) fn number(key: &Row) -> Option<i128> {
    if key.len() != 1 {
        return None;
    }
    match key.get(0) {
        Value::Int(n) => Some(n.into()),
        Value::UInt(n) => Some(n.into()),
        _ => None,
    }
}

/// Whether the integer column that is the key has no negative numbers; `None`: the key is something else.
fn key_is_unsigned(table: &TableSchema) -> Option<bool> {
    let columns = table.row_key_columns()?;
    let [column] = columns.as_slice() else {
        return None;
    };
    match table.columns.get(*column)?.ty {
        ColumnType::Integer { unsigned, .. } => Some(unsigned),
        _ => None,
    }
}
