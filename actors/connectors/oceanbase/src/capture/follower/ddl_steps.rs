//! Takes a capture of transactions through DDL, one statement at a time and without a polling cycle.
//!
//! Transactions are decoded with the layout of the position, so a run of them ends one SCN before a statement. The layout
//! after the statement is read as of its SCN, however many statements have followed. A statement is emitted this way only if
//! a destination that executes it gets the source's rows, or if it adds columns to a table of a queue; otherwise the DDL is a
//! gap. The position records the last statement emitted, so a capture that restarts emits none twice.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{ContinuityProof, Failure, KeyPart, TableName, TableSchema};

use super::{
    Follower, PollOutcome,
    ddl_cycle::is_up_to_date,
    gap::{Gap, GapKind, StepResult},
};
use crate::capture::{
    abort::PollAbort,
    tenant::{
        ddl_history::{self, DdlOperation},
        ddl_payload::DdlPayload,
        dictionary,
        layout::{self, CapturedLayout, TableStorage},
        record_encoder::RecordEncoder,
        retained_rows::{self, RetainedRows},
    },
};

const UNKNOWN_COLUMNS: &str = "a table's columns before later DDL are not known";

/// The source's present state, as one step has read it.
#[derive(Clone, Copy)]
pub(super) struct Present<'p> {
    pub(super) scn: u64,
    /// Read after that SCN.
    pub(super) layout: &'p CapturedLayout,
    /// The DDL after the position, read after the layout. Empty where DDL is not replicated.
    pub(super) operations: &'p [DdlOperation],
}

/// The tables as of an SCN.
enum EarlierTables {
    Known(CapturedLayout, Vec<Arc<TableSchema>>),
    /// The server is still applying a statement.
    Changing,
    Unknown,
}

impl Present<'_> {
    /// A gap that extends across all DDL so far.
    pub(super) fn gap(self, reason: impl Into<String>) -> Gap {
        Gap {
            kind: GapKind::Until(self.operations.last().map(|last| last.at.scn)),
            reason: reason.into(),
        }
    }
}

impl Follower<'_> {
    /// Emits the transactions before the next statement, or that statement.
    pub(super) async fn step_through_ddl(&mut self, present: Present<'_>) -> Result<StepResult, PollAbort> {
        let operations = present.operations;
        if !self.added_tables.is_empty() && !operations.is_empty() {
            return Ok(Err(present.gap("tables were added to the project during DDL")));
        }

        // A cycle that has emitted statements, also ones of its own, has yet to emit its rows.
        let defined = self.position.defined;
        if defined.is_some_and(|last| {
            last.scn != self.position.scn + 1 || operations.iter().all(|operation| operation.at != last)
        }) {
            return Ok(Err(present.gap("a polling cycle across DDL was interrupted")));
        }

        let lasting = ddl_history::lasting_statements(operations, defined, present.scn);
        let next = match &lasting {
            Some(statements) => statements.first().copied(),
            None => operations.iter().find(|operation| !operation.text.is_empty()),
        };
        let next_scn = defined.or(next.map(|statement| statement.at)).map(|id| id.scn);

        match (next_scn, lasting) {
            (Some(scn), Some(statements)) if scn == self.position.scn + 1 => {
                self.cross_statements(scn, &statements, present).await
            }
            // The server may still revert a statement.
            (Some(scn), None) if scn == self.position.scn + 1 => Ok(Ok(PollOutcome::Postponed)),
            _ => {
                let end = next_scn.map_or(present.scn, |scn| present.scn.min(scn - 1));
                self.advance_to_ddl(end, present).await
            }
        }
    }

    /// Emits the transactions up to `end`, before which there is no statement.
    async fn advance_to_ddl(&mut self, mut end: u64, present: Present<'_>) -> Result<StepResult, PollAbort> {
        let is_outdated = |known: &CapturedLayout| present.operations.is_empty() && known != present.layout;
        if self.known.as_ref().is_none_or(|(known, _)| is_outdated(known)) {
            match self.tables_at(self.position.scn, present).await? {
                EarlierTables::Known(layout, schemas) => self.set_layout(layout, &schemas)?,
                EarlierTables::Changing => return Ok(Ok(PollOutcome::Postponed)),
                EarlierTables::Unknown => return Ok(Err(present.gap(UNKNOWN_COLUMNS))),
            }
        }

        // Operations without a text prepare or finish a statement, but a direct load replaces a table's storage by them alone.
        if let Some(first) = present.operations.first().filter(|first| first.at.scn <= end) {
            let storage = layout::storage(&mut self.connections.general, self.tables, Some(end)).await?;
            if !self
                .known
                .as_ref()
                .is_some_and(|(known, _)| known.has_storage(&storage))
            {
                end = first.at.scn - 1;
            }
        }
        if end <= self.position.scn {
            return Ok(Err(
                present.gap("a table's storage was replaced without a statement")
            ));
        }

        self.has_backlog = end < present.scn;
        self.advance(end, present, None).await
    }

    /// Emits the statements of the next SCN, and the transactions that share it.
    async fn cross_statements(
        &mut self,
        scn: u64,
        statements: &[&DdlOperation],
        present: Present<'_>,
    ) -> Result<StepResult, PollAbort> {
        let (layout, schemas) = match self.tables_at(scn, present).await? {
            EarlierTables::Known(layout, schemas) => (layout, schemas),
            EarlierTables::Changing => return Ok(Ok(PollOutcome::Postponed)),
            EarlierTables::Unknown => return Ok(Err(present.gap(UNKNOWN_COLUMNS))),
        };

        let before = layout::storage(
            &mut self.connections.general,
            self.tables,
            Some(self.position.scn),
        )
        .await?;
        let operations: Vec<DdlOperation> = present
            .operations
            .iter()
            .filter(|operation| operation.at.scn == scn)
            .cloned()
            .collect();
        if let Some(name) = layout
            .names()
            .find(|name| !self.ddl_reproduces_rows(name, &before, &layout, &operations))
        {
            return Ok(Err(present.gap(format!(
                "DDL has given {name} values that are not in the redo log"
            ))));
        }

        let record_encoder = RecordEncoder::new(self.records, scn);
        for statement in statements.iter().filter(|statement| statement.at.scn == scn) {
            self.emit_ddl(&record_encoder, &DdlPayload::of(statement), statement.at)
                .await?;
        }

        // The proof's rows may be gone with their table.
        self.position.proof = ContinuityProof::default();
        self.audit.restart(scn);
        self.adopt_selection(&layout);
        self.set_layout(layout, &schemas)?;

        // No scan can test the log across a statement.
        self.has_backlog = true;
        self.advance(scn, present, Some(Vec::new())).await
    }

    /// Whether a destination that executes these operations of one commit then has the source's rows of a table, or
    /// needs no cycle to get them.
    fn ddl_reproduces_rows(
        &self,
        name: &TableName,
        before: &BTreeMap<TableName, TableStorage>,
        after: &CapturedLayout,
        operations: &[DdlOperation],
    ) -> bool {
        let Some(storage) = after.storage(name) else {
            return false;
        };

        // No link copies a table again. Values that each site computes for an added column are left to verification.
        let mut statements = operations.iter().filter(|operation| operation.names(name));
        let is_named = statements.clone().next().is_some();
        let is_left_to_link = self.loop_project.is_some() && is_named;

        // A cycle would cost a queue versions. The project reports the topic as stale instead, as after a binary log's statement.
        let is_left_to_queue = self.for_messages
            && is_named
            && before.contains_key(name)
            && statements.all(DdlOperation::keeps_old_columns_comparable);

        is_left_to_link
            || is_left_to_queue
            || retained_rows::retained_rows(name, before.get(name), storage, operations) != RetainedRows::Lost
            || retained_rows::is_rebuilt_or_renamed(name, before, storage, operations)
    }

    /// Reconstructs the layout and schemas at an SCN. Tables that DDL has changed since are read from the dictionary.
    async fn tables_at(&mut self, scn: u64, present: Present<'_>) -> Result<EarlierTables, Failure> {
        let Some(schemas) = self.load_schemas(present.layout).await? else {
            return Ok(EarlierTables::Changing);
        };
        if self.current_layout().await? != *present.layout {
            return Ok(EarlierTables::Changing);
        }
        let present_schemas: BTreeMap<&TableName, &Arc<TableSchema>> =
            schemas.iter().map(|schema| (&schema.name, schema)).collect();

        let conn = &mut self.connections.general;
        let storage = layout::storage(conn, self.tables, Some(scn)).await?;
        let mut layout = present
            .layout
            .clone()
            .restricted_to(|name| storage.contains_key(name));
        let mut unchanged = Vec::new();
        let mut changed = Vec::new();

        for (name, earlier_storage) in storage {
            let table_id = layout::table_id(&earlier_storage).unwrap_or_default();
            let is_later = |operation: &DdlOperation| {
                operation.at.scn > scn && (operation.table == table_id || operation.names(&name))
            };
            let is_changed = present.layout.storage(&name) != Some(&earlier_storage)
                || present.operations.iter().any(is_later);

            let schema_now = present_schemas.get(&name).copied();
            if let Some(schema) = schema_now.filter(|_| !is_changed) {
                unchanged.push(schema.clone());
                continue;
            }

            let Some(mut schema) = dictionary::read_schema(conn, &name, table_id, scn).await? else {
                return Ok(EarlierTables::Unknown);
            };
            if let Some(now) = schema_now {
                add_unique_keys(&mut schema, now);
            }
            layout.set_earlier_table(&schema, earlier_storage, schema_now.map(AsRef::as_ref));
            changed.push(Arc::new(schema));
        }

        // The catalog shows a statement a little later than the dictionary does.
        let mut columns = layout::columns(conn, self.tables, scn).await?;
        let unchanged_names: BTreeSet<&TableName> = unchanged.iter().map(|schema| &schema.name).collect();
        columns.retain(|name, _| unchanged_names.contains(name));
        if !is_up_to_date(&unchanged, &columns) {
            return Ok(EarlierTables::Changing);
        }

        unchanged.extend(changed);
        unchanged.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(EarlierTables::Known(layout.with_checksum(), unchanged))
    }
}

/// Gives an earlier schema those of the present unique keys whose columns it has, so that exchanged values are detected.
fn add_unique_keys(earlier: &mut TableSchema, present: &TableSchema) {
    for key in present.keys.iter().filter(|key| !key.primary) {
        let earlier_part = |part: &KeyPart| {
            let column = earlier.column_index(&present.columns.get(part.column?)?.name)?;
            Some(KeyPart {
                column: Some(column),
                prefix: part.prefix,
            })
        };
        if let Some(parts) = key.parts.iter().map(earlier_part).collect() {
            earlier.keys.push(oms_core::Key { parts, ..key.clone() });
        }
    }
}
