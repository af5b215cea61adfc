//! Claims a destination for a component, and opens the writers of that claim.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_batch::{BatchTables, CascadeRules, TableRules};
use oms_core::{
    Applier, ApplyCheckpoint, CascadeGraph, ChunkReceipt, ChunkWriter, Claim, ClaimNumber, ClaimToken,
    Failure, LaneId, LaneState, RecordWriter, Row, RowOp, SinkOptions, TableName, TablePair, codes,
};

use super::{
    PostgresSink,
    applier::PostgresApplier,
    chunk_writer::{self, PostgresChunkWriter},
    deferral::{self, ConstraintDeferral},
    existing_tables,
    fence::{self, ClaimHolder, OWN_ROW},
    impossible, lookup, meta,
    plan::{TablePlan, numbered},
    record, silence_triggers,
    statements::{StatementBatch, counts},
    writing_session,
};
use crate::{
    catalog::Table,
    connection::{Endpoint, Session},
    sql,
};

/// Rows that one transaction of `clear_table` deletes at most.
const CLEAR_ROWS: u64 = 5_000;

/// The state that the writers of a claim share.
pub(super) struct ClaimContext {
    pub(super) endpoint: Endpoint,
    pub(super) holder: ClaimHolder,
    pub(super) cascades: CascadeRules,
    pub(super) plans: Vec<TablePlan>,
    pairs: Arc<Vec<TablePair>>,
    tables: Vec<Table>,
    lanes: u32,
}

/// The right to write to a database.
#[derive(derive_more::Debug)]
#[debug("PostgresClaim({:?})", self.0.holder)]
pub(super) struct PostgresClaim(Arc<ClaimContext>);

pub(super) async fn take(
    sink: &PostgresSink,
    token: ClaimToken,
    options: SinkOptions,
) -> Result<PostgresClaim, Failure> {
    let endpoint = &sink.endpoint;
    let session = writing_session(endpoint).await?;
    let names: Vec<TableName> = options
        .tables
        .iter()
        .map(|pair| pair.destination.name.clone())
        .collect();
    let found = existing_tables(&session, &names).await?;
    let oids: Vec<u32> = found.values().map(|table| table.relation.oid).collect();
    let excluding = deferral::with_exclusions(&session, &oids).await?;
    let triggering = deferral::with_replica_triggers(&session).await?;
    let mut plans = Vec::new();
    for (number, pair) in (0..).zip(options.tables.iter()) {
        let name = &pair.destination.name;
        let table = found
            .get(name)
            .ok_or_else(|| Failure::new(codes::dst::TABLE_MISSING, name.to_string()))?;
        let mut plan = TablePlan::new(number, pair, table)?;
        if sink.with_kept_rows.contains(name) {
            plan.replace_by_key_only();
        }

        let mut relations = table.leaves.iter().chain([&table.relation]);
        let has_exclusions = excluding.contains(&table.relation.oid);
        plan.rules.has_opaque_constraint |= has_exclusions;
        plan.has_replica_triggers = relations.any(|relation| triggering.contains(&relation.oid));
        if sink.net_changes && !plan.has_replica_triggers {
            plan.deferral = ConstraintDeferral::for_table(pair, &plan, table, has_exclusions);
        }
        plans.push(plan);
    }
    meta::create(&session).await?;
    meta::publish_marker(&session, token.component.project()).await?;
    Ok(PostgresClaim(Arc::new(ClaimContext {
        endpoint: endpoint.clone(),
        holder: fence::claim(&session, token).await?,
        cascades: CascadeRules::new(CascadeGraph::of(&options.tables)),
        plans,
        pairs: options.tables.clone(),
        tables: found.into_values().collect(),
        lanes: options.lanes,
    })))
}

impl BatchTables for ClaimContext {
    fn rules(&self, table: u32) -> Result<&TableRules, Failure> {
        Ok(&self.plan(table)?.rules)
    }

    fn cascade_rules(&self) -> &CascadeRules {
        &self.cascades
    }

    fn is_ascii(&self, table: u32, column: usize) -> bool {
        let column = self
            .pairs
            .get(table as usize)
            .and_then(|pair| pair.source.columns.get(column));
        column.is_some_and(|column| column.ty.charset().is_none_or(oms_charset::is_utf8_family))
    }
}

impl ClaimContext {
    pub(super) fn plan(&self, table: u32) -> Result<&TablePlan, Failure> {
        numbered(&self.plans, table)
    }

    /// A connection for the rows of the claim's tables.
    async fn session(&self) -> Result<Session, Failure> {
        let session = writing_session(&self.endpoint).await?;
        silence_triggers(&session, &self.endpoint, &self.tables).await?;
        // Operators of an extension's type are in its schema; without them no index finds such a key.
        let schemas: BTreeSet<&str> = self.plans.iter().flat_map(TablePlan::operator_schemas).collect();
        let path: Vec<String> = ["pg_catalog"]
            .into_iter()
            .chain(schemas)
            .map(sql::identifier)
            .collect();
        // A statement on one row would be compiled for the scan that it hardly ever makes.
        let no_jit = session.since(110_000, "SET jit = off", "");
        session
            .execute(&format!("SET search_path = {}; {no_jit}", path.join(", ")))
            .await?;
        self.holder.check(&session).await?;
        Ok(session)
    }
}

#[async_trait]
impl Claim for PostgresClaim {
    fn number(&self) -> ClaimNumber {
        self.0.holder.number
    }

    async fn checkpoint(&self) -> Result<Option<ApplyCheckpoint>, Failure> {
        let (session, holder) = (writing_session(&self.0.endpoint).await?, &self.0.holder);
        let checkpoint = fence::checkpoint(&session, &holder.token.component).await?;
        holder.check(&session).await.map(|()| checkpoint)
    }

    async fn initialize(&self, state: &LaneState) -> Result<(), Failure> {
        let (session, holder) = (writing_session(&self.0.endpoint).await?, &self.0.holder);
        holder.begin(&session).await?;
        if fence::checkpoint(&session, &holder.token.component)
            .await?
            .is_some()
        {
            return Err(impossible(format!(
                "{} has a checkpoint already",
                holder.token.component
            )));
        }
        holder
            .commit(&session, &holder.save_statement(OWN_ROW, state)?)
            .await
    }

    async fn applier(&self, lane: LaneId) -> Result<Box<dyn Applier>, Failure> {
        if lane.0 >= self.0.lanes {
            return Err(impossible(format!(
                "lane {} of {} was asked for",
                lane.0, self.0.lanes
            )));
        }

        let session = self.0.session().await?;
        session.execute(sql::FORCE_INDEXES).await?;
        Ok(Box::new(PostgresApplier::new(session, self.0.clone(), lane)))
    }

    async fn chunk_writer(&self) -> Result<Box<dyn ChunkWriter>, Failure> {
        Ok(Box::new(PostgresChunkWriter::new(
            self.0.session().await?,
            self.0.clone(),
        )))
    }

    fn record_writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        Ok(Arc::new(record::PostgresRecordWriter::new(
            self.0.endpoint.clone(),
            self.0.holder.clone(),
        )))
    }

    async fn receipts(
        &self,
        table: &TableName,
        first: u64,
        limit: usize,
    ) -> Result<Vec<ChunkReceipt>, Failure> {
        let session = writing_session(&self.0.endpoint).await?;
        chunk_writer::receipts(&session, &self.0.holder, table, first, limit).await
    }

    async fn clear_table(&self, table: u32) -> Result<(), Failure> {
        let (session, holder, plan) = (self.0.session().await?, &self.0.holder, self.0.plan(table)?);
        let delete = format!(
            "DELETE FROM {} WHERE {}",
            plan.target,
            plan.some_rows("true", CLEAR_ROWS)
        );
        loop {
            holder.begin(&session).await?;
            if counts(&session, &delete)
                .await?
                .last()
                .is_some_and(|rows| *rows < CLEAR_ROWS)
            {
                let receipts = chunk_writer::of_table(holder, &plan.source);
                return holder.commit(&session, &format!("DELETE {receipts};")).await;
            }
            holder.commit(&session, "").await?;
        }
    }

    async fn delete_rows(&self, table: u32, handles: &[Row]) -> Result<(), Failure> {
        let name = &self.0.plan(table)?.name;
        let found = self.0.tables.iter().find(|table| table.name() == name);
        let (pair, found) = self
            .0
            .pairs
            .get(table as usize)
            .zip(found)
            .ok_or_else(|| impossible(format!("{name} was not announced")))?;
        let plan = TablePlan::new(0, &pair.destination_with_itself()?, found)?;
        let ops: Vec<RowOp> = handles
            .iter()
            .map(|row| RowOp::strict_delete(0, row.clone()))
            .collect();
        let session = self.0.session().await?;
        self.0.holder.begin(&session).await?;
        let hints = lookup::locate(&session, std::slice::from_ref(&plan), &ops).await?;
        let mut statements = StatementBatch::default();
        for (place, op) in ops.iter().enumerate() {
            statements.change(&plan, op, hints.get(&place).map(String::as_str))?;
            statements.send_if_full(&session).await?;
        }
        statements.send(&session).await?;
        self.0.holder.commit(&session, "").await
    }
}
