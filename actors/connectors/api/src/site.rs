//! The trait of a database in active-active replication, which applications write while other sites replicate to it.

use std::collections::BTreeMap;

use async_trait::async_trait;
use oms_core::{Failure, TableName};
use oms_plan::SwitchoverScope;

use crate::DataSource;

/// A site of a replication group or of a two-way project. The design is in `node/docs/design/triggers.md`.
#[async_trait]
pub trait Site: Send + Sync {
    /// Returns the server's global settings for generated keys, and those of `tables` that generate any.
    async fn auto_increment(&self, tables: &[TableName]) -> Result<AutoIncrement, Failure>;

    /// Returns the databases and names of the triggers on these tables that [`Site::guard_triggers`] would change. Read-only.
    ///
    /// # Errors
    /// `OMS-PRECHECK-0007` if the account may not see all triggers.
    async fn unguarded_triggers(&self, tables: &[TableName]) -> Result<Vec<TableName>, Failure>;

    /// Returns the statements that would let the account create and replace triggers on these tables; none if it can. Read-only.
    async fn trigger_grants(&self, tables: &[TableName]) -> Result<Vec<String>, Failure>;

    /// Makes the triggers on these tables ignore the rows that omsnode writes. Idempotent and cancel safe: every write of an
    /// application fires each trigger once, or waits, or fails.
    ///
    /// # Errors
    /// `OMS-PRECHECK-0007` names the trigger that the server refuses.
    async fn guard_triggers(&self, tables: &[TableName]) -> Result<(), Failure>;

    /// Returns a checksum of the triggers, routines and events in the databases of these tables. Read-only.
    async fn programs_checksum(&self, tables: &[TableName]) -> Result<u32, Failure>;

    /// Copies the triggers, routines and events of a link's source to this site: triggers guarded, events disabled. It replaces
    /// and drops only what `copies` shows to be an unchanged copy, and keeps `copies` up to date. Idempotent and cancel safe.
    async fn copy_programs(
        &self,
        source: &DataSource,
        scope: SwitchoverScope,
        copies: &mut ProgramCopies,
    ) -> Result<ProgramReport, Failure>;
}

/// How a server generates keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoIncrement {
    /// `auto_increment_increment`.
    pub increment: u32,
    /// `auto_increment_offset`.
    pub offset: u32,
    /// The tables with an AUTO_INCREMENT column.
    pub tables: Vec<TableName>,
}

/// A site's definitions of the programs that were last seen equal to the source's, by kind and name.
pub type ProgramCopies = BTreeMap<(String, TableName), String>;

/// The result of [`Site::copy_programs`].
#[derive(Clone, Debug, Default)]
pub struct ProgramReport {
    /// One line for each program that was created, replaced or dropped.
    pub changes: Vec<String>,
    /// The programs that are not as at the source.
    pub problems: Vec<ProgramProblem>,
}

/// A program that a site lacks or has in another form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramProblem {
    /// The stored routine's kind and name.
    pub program: String,
    /// Why. It may quote the program's text.
    pub reason: String,
    /// The site lacks a trigger, so applications must not begin to write there.
    pub lacks_trigger: bool,
}
