//! Orders correction statements into one transaction.
//!
//! Every unique value that a row gives up is freed before any row takes one. So a statement fails only at a row that is
//! not known to differ, and no such row is changed.

use std::collections::HashSet;

use oms_core::{Failure, SqlDialect, codes};

use super::Correction;

/// The script is held in memory.
const MAX_BYTES: usize = 64 << 20;
/// The deletes of replaced rows are sent as one message.
const MAX_FREEING_BYTES: usize = 2 << 20;

/// The parts of a script, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Remark,
    Delete,
    /// An update takes a unique value only if its row could not be replaced, so it may need those that are freed.
    Write,
}

/// Collects the corrections of differences of type `D`.
#[derive(Debug)]
pub struct CorrectionScript<D> {
    entries: Vec<(Phase, D, String)>,
    /// The deletes of the rows that are replaced. They precede the first write.
    freeing: String,
    replaced: HashSet<String>,
    bytes: usize,
}

impl<D> Default for CorrectionScript<D> {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            freeing: String::new(),
            replaced: HashSet::new(),
            bytes: 0,
        }
    }
}

impl<D> CorrectionScript<D> {
    /// Adds a difference with its correction, or with the remark that stands in for one. `size` is the memory that it takes.
    ///
    /// # Errors
    /// Once the script is too large.
    pub fn add(
        &mut self,
        difference: D,
        size: usize,
        correction: Result<Correction, String>,
    ) -> Result<(), Failure> {
        let (phase, text) = match correction {
            Ok(Correction::Delete(statement)) => (Phase::Delete, statement),
            Ok(Correction::Update(statement) | Correction::Insert(statement)) => (Phase::Write, statement),
            // Keys that only a collation equates are recorded as two differences of one row.
            Ok(Correction::Replace { delete, .. }) if self.replaced.contains(&delete) => {
                (Phase::Remark, "-- corrected with another difference".to_owned())
            }
            Ok(Correction::Replace { delete, insert }) => {
                self.freeing.push_str(&delete);
                self.freeing.push('\n');
                self.replaced.insert(delete);
                (Phase::Write, insert)
            }
            Err(remark) => (
                Phase::Remark,
                format!("-- {}", remark.replace(char::is_control, " ")),
            ),
        };

        self.bytes += size + text.len();
        if self.bytes > MAX_BYTES || self.freeing.len() > MAX_FREEING_BYTES {
            let message = "too many rows differ for one transaction; use `omsnode project repair`, or ask for fewer with --table or --limit";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        }
        self.entries.push((phase, difference, text));
        Ok(())
    }

    /// The differences, each with its part of the script. Without any statement there is no transaction.
    pub fn finish(mut self, dialect: &dyn SqlDialect) -> Vec<(D, String)> {
        self.entries.sort_by_key(|(phase, ..)| *phase);

        let first_write = self.entries.iter_mut().find(|(phase, ..)| *phase == Phase::Write);
        if let Some((.., text)) = first_write {
            text.insert_str(0, &self.freeing);
        }

        let first_statement = self
            .entries
            .iter_mut()
            .find(|(phase, ..)| *phase != Phase::Remark);
        if let Some((.., text)) = first_statement {
            *text = format!("{}\n{text}", dialect.begin());
        }

        let last_statement = self
            .entries
            .last_mut()
            .filter(|(phase, ..)| *phase != Phase::Remark);
        if let Some((.., text)) = last_statement {
            *text = format!("{text}\n{}", dialect.commit());
        }

        let entries = self.entries.into_iter();
        entries.map(|(_, difference, text)| (difference, text)).collect()
    }
}
