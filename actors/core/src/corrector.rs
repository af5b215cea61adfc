//! Compare-and-set of rows at a destination, by which anti-entropy corrects a site.

use async_trait::async_trait;

use crate::{ConflictCause, Failure, Row};

/// A whole row in the source columns of one of a claim's table pairs.
#[derive(Clone, Debug)]
pub struct PairedRow {
    /// Index in [`SinkOptions::tables`](crate::SinkOptions::tables).
    pub table: u32,
    /// Its values.
    pub row: Row,
}

/// Replaces a row that is still as it was read. Both rows have the same destination table and the same key, and at least one is given.
///
/// Keys are compared exactly: a row whose key is equal only under a collation is another row.
///
/// In a table without a key exactly one row is given, and one copy of it is deleted or inserted.
#[derive(Clone, Debug)]
pub struct RowReplacement {
    /// `None`: no row has the key.
    pub expected: Option<PairedRow>,
    /// `None`: the row is deleted.
    pub new: Option<PairedRow>,
    /// Recorded with both rows in [`CONFLICTS`](crate::CONFLICTS). `None`: nothing is recorded.
    pub cause: Option<ConflictCause>,
}

/// The result of [`RowCorrector::replace`], which names replacements by their index. Only `Committed` changed anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplacementOutcome {
    /// All rows were replaced.
    Committed,
    /// These rows are not as expected, or another transaction holds them.
    Changed(Vec<usize>),
    /// A new row has the value of a unique key that another row has, or gets by the same call.
    Blocked {
        /// The replacement that was refused.
        replacement: usize,
        /// The other row, in the destination's columns. If it has a key, all other values are [`Value::Absent`](crate::Value::Absent).
        by: Row,
    },
}

/// Replaces rows by compare-and-set ([`Claim::corrector`](crate::Claim::corrector)). Must be dropped after an error.
#[async_trait]
pub trait RowCorrector: Send {
    /// Makes all replacements in one fenced transaction, which loop prevention treats like an applier's. Rows may exchange values of
    /// unique keys. Foreign keys are not checked, and their actions do not run.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when the claim is no longer the latest; `OMS-VERIFY-0010` when a conflicting row cannot be identified.
    async fn replace(&mut self, replacements: &[RowReplacement]) -> Result<ReplacementOutcome, Failure>;
}
