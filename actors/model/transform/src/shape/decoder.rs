//! A log decoder that applies table transforms to changes.

use std::sync::Arc;

use oms_core::{CapturedRecord, DecodeProgress, Failure, LogDecoder, LogEvent, Row, RowBuilder, codes};

use super::{CompiledTransform, FilterCounters, FilterCounts};

/// Filters and converts the output of a log decoder. Begin and commit events always pass, so that transactions keep
/// their numbers.
pub(super) struct TransformedDecoder {
    inner: Box<dyn LogDecoder>,
    /// By number of the table.
    shapes: Vec<Option<Arc<CompiledTransform>>>,
    any_shaped: bool,
    builder: RowBuilder,
    /// This builder's blocks hold only rows that are seen.
    kept: RowBuilder,
    left_out: Arc<FilterCounters>,
}

impl TransformedDecoder {
    pub(super) fn new(
        inner: Box<dyn LogDecoder>,
        shapes: Vec<Option<Arc<CompiledTransform>>>,
        left_out: Arc<FilterCounters>,
    ) -> Self {
        Self {
            inner,
            any_shaped: shapes.iter().any(Option::is_some),
            shapes,
            kept: RowBuilder::new(),
            builder: RowBuilder::new(),
            left_out,
        }
    }

    /// Rows share blocks of memory. One that waits for an apply worker would keep those alive that are left out, which no bound counts.
    fn unshare_memory(&mut self, row: &mut Row) -> Result<(), Failure> {
        /// A larger row fills most of its block, so copying it frees little.
        const MAX_COPIED_ROW_BYTES: usize = 32 << 10;
        if row.size() <= MAX_COPIED_ROW_BYTES {
            self.kept.begin(u16::try_from(row.len()).unwrap_or(u16::MAX));
            (0..row.len()).for_each(|column| self.kept.push_cell(row.cell(column)));
            *row = self
                .kept
                .finish()
                .map_err(|e| Failure::new(codes::apply::INTERNAL, format!("copying a row: {e}")))?;
        }
        Ok(())
    }

    /// Goes over the events after the first `known`.
    fn transform_events(&mut self, out: &mut Vec<LogEvent>, known: usize) -> Result<(), Failure> {
        if !self.any_shaped {
            return Ok(());
        }
        let mut counts = FilterCounts::default();
        let decoded = out.split_off(known);
        for event in decoded {
            let LogEvent::Row(change) = event else {
                out.push(event);
                continue;
            };
            let seen = match self.shapes.get(change.table as usize) {
                Some(Some(shape)) => shape.change(change, &mut self.builder, &mut counts)?,
                _ => Some(change),
            };
            if let Some(mut change) = seen {
                for row in [&mut change.before, &mut change.after].into_iter().flatten() {
                    self.unshare_memory(row)?;
                }
                out.push(LogEvent::Row(change));
            }
        }
        self.left_out.add(counts);
        Ok(())
    }
}

impl LogDecoder for TransformedDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let known = out.len();
        self.inner.decode(record, out)?;
        self.transform_events(out, known)
    }

    fn decode_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        let known = out.len();
        let progress = self.inner.decode_part(record, out, max_bytes)?;
        self.transform_events(out, known)?;
        Ok(progress)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use oms_core::{RowChange, TableName, TableSchema, Value};

    use super::*;
    use oms_charset::{Charsets, Utf8Charsets};

    use crate::{ChangeKinds, TableTransform};

    struct NoopDecoder;

    impl LogDecoder for NoopDecoder {
        fn decode(&mut self, _: &CapturedRecord, _: &mut Vec<LogEvent>) -> Result<(), Failure> {
            Ok(())
        }
    }

    #[test]
    fn rows_that_are_seen_do_not_lie_among_those_left_out() {
        let table = TableSchema {
            name: TableName::new("d", "t"),
            engine: String::new(),
            columns: vec![oms_core::Column {
                name: "a".into(),
                ty: oms_core::ColumnType::Integer {
                    bytes: 8,
                    unsigned: false,
                },
                nullable: false,
                generated: None,
                invisible: false,
                declared: Default::default(),
            }]
            .into(),
            keys: Vec::new(),
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        };
        let no_inserts = TableTransform {
            changes: ChangeKinds {
                insert: false,
                ..ChangeKinds::default()
            },
            ..TableTransform::default()
        };
        let texts: Arc<dyn Charsets> = Arc::new(Utf8Charsets);
        let shape = CompiledTransform::without_filter(&no_inserts, Arc::new(table), &texts).unwrap();
        let mut decoder = TransformedDecoder::new(
            Box::new(NoopDecoder),
            vec![Some(Arc::new(shape)), None],
            Arc::default(),
        );
        let mut builder = RowBuilder::new();
        let insert = |n| {
            builder.begin(1);
            builder.push(Value::Int(n));
            LogEvent::Row(RowChange {
                table: u32::from(n % 1_000 == 0),
                before: None,
                after: builder.finish().ok(),
                cascades: false,
            })
        };
        let mut events = (0..100_000).map(insert).collect();
        decoder.transform_events(&mut events, 0).unwrap();
        assert_eq!(events.len(), 100);
        let mut pages = BTreeSet::new();
        for (n, event) in (0..).zip(&events) {
            let LogEvent::Row(RowChange { after: Some(row), .. }) = event else {
                panic!("{event:?}")
            };
            assert_eq!(row.get(0), Value::Int(n * 1_000));
            pages.insert(row.cell(0).as_ptr().addr() / 4_096);
        }
        assert!(pages.len() < 20, "{}", pages.len());
    }
}
