//! Lets DDL replication fall back on the table states.

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_connector::SchemaChange;
use oms_core::{Failure, Position, TableName};

use super::TableStates;
use crate::definitions::{SchemaChangeRefusal, TableFallback};

/// Each method calls the inherent one of the same name.
#[async_trait]
impl TableFallback for TableStates {
    fn detached(&self) -> BTreeSet<TableName> {
        Self::detached(self)
    }

    fn detached_tables(&self) -> Vec<(TableName, TableName)> {
        Self::detached_tables(self)
    }

    fn is_filtered(&self, name: &TableName) -> bool {
        Self::is_filtered(self, name)
    }

    fn is_rebuilt_after(&self, name: &TableName, at: &Position) -> bool {
        Self::is_rebuilt_after(self, name, at)
    }

    fn were_requested_after(&self, change: &SchemaChange) -> bool {
        Self::were_requested_after(self, change)
    }

    async fn rebuild_obstacle(&self, tables: &BTreeSet<TableName>) -> Result<Option<String>, Failure> {
        Self::rebuild_obstacle(self, tables).await
    }

    async fn take_over(
        &self,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<Option<String>, Failure> {
        Self::take_over(self, change, refusal).await
    }

    async fn copy_missed(&self, present: Vec<TableName>) -> Result<(), Failure> {
        Self::copy_missed(self, present).await
    }
}
