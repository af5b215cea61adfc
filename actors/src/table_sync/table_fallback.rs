//! Lets DDL replication fall back on the table states.

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_connector::SchemaChange;
use oms_core::{Failure, Position, TableName};

use super::TableSync;
use crate::definitions::{SchemaChangeRefusal, TableFallback};

#[async_trait]
impl TableFallback for TableSync {
    fn detached(&self) -> BTreeSet<TableName> {
        self.states.detached()
    }

    fn detached_tables(&self) -> Vec<(TableName, TableName)> {
        self.states.detached_tables()
    }

    fn is_filtered(&self, name: &TableName) -> bool {
        self.policy.is_filtered(name)
    }

    fn is_rebuilt_after(&self, name: &TableName, at: &Position) -> bool {
        self.policy.is_rebuilt_after(name, at)
    }

    fn were_requested_after(&self, change: &SchemaChange) -> bool {
        self.policy.were_requested_after(change)
    }

    async fn rebuild_obstacle(&self, tables: &BTreeSet<TableName>) -> Result<Option<String>, Failure> {
        self.policy.rebuild_obstacle(tables).await
    }

    async fn take_over(
        &self,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<Option<String>, Failure> {
        self.policy.take_over(change, refusal).await
    }

    async fn copy_missed(&self, present: Vec<TableName>) -> Result<(), Failure> {
        self.copy_sets.copy_missed(present).await
    }
}
