//! Completes a table's key with the details that only the server has, and caches them for the connection.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, TableSchema};

use super::MysqlSnapshotReader;
use crate::{
    catalog::{Catalog, ColumnLimits, IndexLayout},
    connection::Flavor,
    snapshot::table_key::TableKey,
};

/// For fewer keys, a wrong plan reads too few rows to be worth a query of the catalog.
const MIN_MISESTIMATED_KEYS: usize = 50;

/// The details that a connection has read, by the names of table and key.
#[derive(Debug, Default)]
pub(super) struct KeyLayouts {
    indexes: BTreeMap<(TableName, String), IndexLayout>,
    limits: BTreeMap<(TableName, String), ColumnLimits>,
    partitions: BTreeMap<TableName, u64>,
}

impl MysqlSnapshotReader {
    /// Ends the current read, and lends the connection as a catalog.
    async fn catalog(&mut self) -> Result<Catalog<'_>, Failure> {
        let side = self.side;
        let (conn, flavor) = self.idle().await?;
        Ok(Catalog::new(conn, flavor, side))
    }

    /// Ends the current read, and returns the key for lookups. It need not be that of an index.
    pub(super) async fn key_for_lookups<'t>(
        &mut self,
        table: &'t TableSchema,
    ) -> Result<TableKey<'t>, Failure> {
        let (_, flavor) = self.idle().await?;
        let mut key = TableKey::new(table, flavor)?;
        let name = (table.name.clone(), key.index.name.clone());

        if let Some(limits) = self.layouts.limits.get(&name) {
            key.set_limits(limits);
            return Ok(key);
        }
        let limits = self.catalog().await?.column_limits(table, key.index).await?;
        key.set_limits(&limits);
        self.layouts.limits.insert(name, limits);
        Ok(key)
    }

    /// Like [`Self::key_for_lookups`], for a list of `count` keys. MariaDB estimates a row for each key in each partition,
    /// and then prefers to scan, so a partitioned table's key gets its layout, which lets the query name the index.
    pub(super) async fn key_for_list<'t>(
        &mut self,
        table: &'t TableSchema,
        count: usize,
    ) -> Result<TableKey<'t>, Failure> {
        let mut key = self.key_for_lookups(table).await?;

        let may_scan = self.flavor == Flavor::MariaDb && count >= MIN_MISESTIMATED_KEYS;
        if may_scan && self.partition_count(&table.name).await? > 1 {
            self.add_layout(&mut key).await?;
        }
        Ok(key)
    }

    /// Ends the current read, and returns the key for finding chunk bounds.
    pub(super) async fn key_for_bounds<'t>(
        &mut self,
        table: &'t TableSchema,
    ) -> Result<TableKey<'t>, Failure> {
        let mut key = self.key_for_lookups(table).await?;
        // Such an index is a tree, which serves both directions. This saves most tables a statement.
        let is_simple = key.parts.len() == 1 && key.index.primary && table.engine == "InnoDB";
        if !is_simple {
            self.add_layout(&mut key).await?;
        }
        Ok(key)
    }

    /// Ends the current read, and returns the key for the rows of a range. Its members are read again, because a list without
    /// one that DDL has added would leave rows out.
    pub(super) async fn key_for_rows<'t>(&mut self, table: &'t TableSchema) -> Result<TableKey<'t>, Failure> {
        if let Some(index) = table.row_key() {
            self.layouts
                .limits
                .remove(&(table.name.clone(), index.name.clone()));
        }
        self.key_for_lookups(table).await
    }

    /// Gives the key the layout of its index.
    pub(super) async fn add_layout(&mut self, key: &mut TableKey<'_>) -> Result<(), Failure> {
        let name = (key.table.name.clone(), key.index.name.clone());
        if let Some(layout) = self.layouts.indexes.get(&name) {
            key.set_layout(layout);
            return Ok(());
        }

        let layout = self.catalog().await?.index_layout(key.table, key.index).await?;
        key.set_layout(&layout);
        self.layouts.indexes.insert(name, layout);
        Ok(())
    }

    pub(super) async fn partition_count(&mut self, table: &TableName) -> Result<u64, Failure> {
        if let Some(count) = self.layouts.partitions.get(table) {
            return Ok(*count);
        }

        let count = self.catalog().await?.partition_count(table).await?;
        self.layouts.partitions.insert(table.clone(), count);
        Ok(count)
    }
}
