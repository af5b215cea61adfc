//! Turns the keys of differing rows into changes for the destination.

use async_trait::async_trait;
use oms_core::{Failure, Row, RowBuilder, Value};

use crate::{
    DifferenceKey, Side, VerifyError, VerifyOptions,
    compare::{ComparisonForm, KeyRule, TableRule, is_utf8_family},
    scan::{FetchedRow, LookupKey, ReadThrottle, ReaderPair, RowFetcher},
};

/// Bytes of rows that all workers look up at a time, by their mean size.
const LOOKUP_BYTES: u64 = 8 << 20;

/// A change for the destination, in the columns of the source. It may be given twice.
#[derive(Clone, Debug)]
pub enum RowCorrection {
    /// Write this row in place of those that have its key or another of its unique values.
    Replace(Row),
    /// Delete the row with this one's key.
    Delete(Row),
    /// Delete this row, which is in the destination's columns, because the source's cannot hold its key.
    DeleteUnconverted(Row),
}

/// Writes the corrections of one table.
#[async_trait]
pub trait CorrectionWriter: Send {
    /// Returns once all of them are committed, because a checkpoint may follow. After an error or a dropped call any of them may
    /// be committed, and the writer is not used again.
    async fn write(&mut self, corrections: Vec<RowCorrection>) -> Result<(), Failure>;
}

/// Looks up the differing rows of a table.
pub(super) struct CorrectionFinder<'t> {
    pub(super) rule: &'t TableRule,
    pub(super) options: &'t VerifyOptions,
    pub(super) pace: &'t ReadThrottle,
}

impl CorrectionFinder<'_> {
    /// The number of rows that are looked up together.
    pub(super) fn lookup_size(&self) -> usize {
        let table = &self.rule.pair.source;
        let size = (table.estimated_bytes / table.estimated_rows.max(1)).max(1);
        let fit = usize::try_from(LOOKUP_BYTES / size).unwrap_or(usize::MAX) / self.options.workers.max(1);
        fit.clamp(1, self.options.lookup_keys.max(1))
    }

    /// Reads rows that differ on both sides and returns their corrections.
    pub(super) async fn find(
        &self,
        key: &KeyRule,
        differing: &[DifferenceKey],
        readers: &mut ReaderPair,
    ) -> Result<Vec<RowCorrection>, VerifyError> {
        let wanted = |at: Side| -> Result<Vec<LookupKey>, VerifyError> {
            let each = differing.iter().map(|key_of_side| match key_of_side {
                DifferenceKey::Key { side, key: row } => LookupKey::new(self.rule, key, *side, row, at),
                DifferenceKey::Digest(_) => Err(VerifyError::Internal("a checksum in a table with a key")),
            });
            each.collect()
        };
        let at_source = wanted(Side::Source)?;
        let at_destination = wanted(Side::Destination)?;
        let fetch = self.fetch(key);
        let source = fetch
            .rows(readers.get(Side::Source), Side::Source, &at_source)
            .await?;
        let destination = fetch
            .rows(readers.get(Side::Destination), Side::Destination, &at_destination)
            .await?;

        let mut corrections = Vec::new();
        for ((of, source), destination) in differing.iter().zip(source).zip(destination) {
            let of_source = matches!(of, DifferenceKey::Key { side, .. } if *side == Side::Source);
            match (of_source, source, destination) {
                (true, Some(s), _) => corrections.push(RowCorrection::Replace(row_of(&s)?.clone())),
                (false, source, Some(d)) => {
                    // A row that the destination finds under the key of another row is changed with that row.
                    let is_pair = match &source {
                        Some(s) => self.is_pair(key, s, &d, readers).await?,
                        None => false,
                    };
                    if !is_pair {
                        corrections.push(self.deletion(row_of(&d)?)?);
                    }
                }
                _ => {}
            }
        }
        Ok(corrections)
    }

    fn fetch<'f>(&'f self, key: &'f KeyRule) -> RowFetcher<'f> {
        RowFetcher {
            rule: self.rule,
            key,
            pace: self.pace,
            batch_bytes: self.options.batch_bytes(),
            with_rows: true,
        }
    }

    /// Whether the destination finds this row of its own under the key of the source's row.
    async fn is_pair(
        &self,
        key: &KeyRule,
        source: &FetchedRow,
        destination: &FetchedRow,
        readers: &mut ReaderPair,
    ) -> Result<bool, VerifyError> {
        if source.identity == destination.identity {
            return Ok(true);
        }
        let wanted = LookupKey::new(self.rule, key, Side::Source, &source.key, Side::Destination)?;
        let reader = readers.get(Side::Destination);
        let found = self.fetch(key).rows(reader, Side::Destination, &[wanted]).await?;
        Ok(found
            .into_iter()
            .flatten()
            .any(|f| f.identity == destination.identity))
    }

    /// The deletion of the destination's row. What the source cannot hold is absent.
    fn deletion(&self, row: &Row) -> Result<RowCorrection, VerifyError> {
        let rule = self.rule;
        let columns = rule.pair.source.columns.len();
        let key = rule.pair.source_key().unwrap_or_default();
        let mut builder = RowBuilder::new();
        builder.begin(u16::try_from(columns).map_err(|_| VerifyError::Internal("too many columns"))?);
        for index in 0..columns {
            let column = rule.columns.iter().find(|c| c.source == index && !c.computed);
            let converted = column.is_some_and(|c| {
                // Texts are converted to UTF-8, which is not what such a column holds.
                let foreign =
                    c.form == ComparisonForm::Text && !c.source_type.charset().is_none_or(is_utf8_family);
                let value = row.get(c.destination);
                !foreign && c.convert(Side::Destination, value, rule.charsets.as_ref(), &mut builder)
            });
            if converted {
                continue;
            }
            if key.contains(&index) {
                return Ok(RowCorrection::DeleteUnconverted(row.clone()));
            }
            builder.push(Value::Absent);
        }
        Ok(RowCorrection::Delete(builder.finish()?))
    }
}

fn row_of(found: &FetchedRow) -> Result<&Row, VerifyError> {
    let missing = VerifyError::Internal("a row was read without its values");
    found.row.as_ref().ok_or(missing)
}
