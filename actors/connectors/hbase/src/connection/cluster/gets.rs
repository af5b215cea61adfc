//! Reads the current cells of given rows and columns with batched Gets.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use oms_core::{Failure, codes};

use super::{Cluster, RegionRetries};
use crate::{
    connection::wire::{
        Cell, Connection, RpcService, failure_of_class, malformed,
        messages::{Action, Column, Get, MultiRequest, MultiResponse, RegionAction},
    },
    family::Family,
};

/// Rows of a family, each with some of its qualifiers, or with `None` for all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RowSelection(pub(crate) BTreeMap<Bytes, Option<BTreeSet<Bytes>>>);

impl RowSelection {
    pub(crate) fn add_row(&mut self, row: Bytes) {
        self.0.insert(row, None);
    }

    pub(crate) fn add_column(&mut self, row: Bytes, qualifier: Bytes) {
        if let Some(qualifiers) = self.0.entry(row).or_insert_with(|| Some(BTreeSet::new())) {
            qualifiers.insert(qualifier);
        }
    }
}

/// Yields each selected cell once. Rows come in any order; the cells of a row come in cell order.
pub(crate) struct MultiGetReader {
    cluster: Arc<Cluster>,
    table: String,
    /// The unanswered Gets, by row.
    left: Vec<Get>,
    /// The connection with unread cells of a response.
    reading: Option<Connection>,
    /// Why a get of that answer failed.
    refused: Option<Failure>,
    retries: RegionRetries,
}

impl MultiGetReader {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        family: &Family,
        max_versions: u32,
        touched: &RowSelection,
    ) -> Self {
        let get = |(row, qualifiers): (&Bytes, &Option<BTreeSet<Bytes>>)| Get {
            row: row.clone(),
            columns: vec![Column {
                family: family.family.clone(),
                qualifiers: qualifiers.iter().flatten().cloned().collect(),
            }],
            max_versions,
        };
        Self {
            cluster,
            table: family.table.clone(),
            left: touched.0.iter().map(get).collect(),
            reading: None,
            refused: None,
            retries: RegionRetries::default(),
        }
    }

    /// The next cell; `None` when every get was answered.
    pub(crate) async fn next(&mut self) -> Result<Option<Cell>, Failure> {
        loop {
            if let Some(connection) = &mut self.reading
                && let Some(cell) = connection.cell().await?
            {
                return Ok(Some(cell));
            }
            if let Some(connection) = self.reading.take() {
                self.cluster.return_to_pool(connection);
            }
            if let Some(failure) = self.refused.take() {
                self.retries.back_off(failure, &self.cluster, &self.table).await?;
            }
            if self.left.is_empty() {
                return Ok(None);
            }
            self.refused = self.fetch_batch().await.err();
        }
    }

    /// Sends the server of the first get all that are its own. Fails if it answers none.
    async fn fetch_batch(&mut self) -> Result<(), Failure> {
        let (mut request, mut server) = (MultiRequest::default(), None);
        for (index, get) in (0..).zip(&self.left) {
            let region = self.cluster.region_of(&self.table, &get.row).await?;
            if *server.get_or_insert_with(|| region.server.clone()) != region.server {
                continue;
            }
            let action = Action {
                index,
                get: get.clone(),
            };
            match request
                .regions
                .last_mut()
                .filter(|last| last.region.name == region.name)
            {
                Some(last) => last.actions.push(action),
                None => request.regions.push(RegionAction {
                    region: region.specifier(),
                    actions: vec![action],
                }),
            }
        }
        let mut connection = self
            .cluster
            .connection(&server.unwrap_or_default(), RpcService::Client)
            .await?;
        let answer: MultiResponse = connection.call("Multi", &request).await?;
        self.reading = Some(connection);
        let (mut answered, mut exception) = (BTreeSet::new(), None);
        for region in answer.regions {
            exception = exception.or(region.exception);
            for action in region.results {
                match (action.result, action.exception) {
                    (Some(result), None) if result.inline_cells.is_empty() => {
                        answered.insert(action.index);
                    }
                    (Some(_), None) => return Err(malformed("cells outside the cell block")),
                    (_, refused) => exception = exception.or(refused),
                }
            }
        }
        let mut indexes = 0u32..;
        self.left
            .retain(|_| indexes.next().is_some_and(|index| !answered.contains(&index)));
        if !answered.is_empty() {
            self.retries = RegionRetries::default();
            return Ok(());
        }
        Err(match exception {
            Some(exception) => failure_of_class(&exception.class, false),
            None => Failure::new(codes::src::TRANSIENT, "a region server answered none of the gets"),
        })
    }
}
