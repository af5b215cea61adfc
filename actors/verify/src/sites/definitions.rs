//! The definitions of a topology's tables at all sites, as they were when the sites were opened.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::try_join_all;
use oms_charset::ServerCharsets;
use oms_converge::SiteId;
use oms_core::{Failure, TableName, TablePair, TableSchema, codes};

use super::{SiteConnection, TopologyTable, foreign_keys::ForeignKeys, table::SharedTable};
use crate::{Charsets, VerifyError};

/// Definitions by site, then by table; `None` where a site lacks the table.
pub(super) type SiteSchemas = Vec<Vec<Option<TableSchema>>>;

pub(super) struct TopologySchemas {
    pub(super) sites: Vec<SiteConnection>,
    pub(super) foreign_keys: ForeignKeys,
    wanted: Vec<TopologyTable>,
    /// With all foreign keys.
    schemas: SiteSchemas,
    /// The error says why a table is not corrected.
    tables: Vec<Result<SharedTable, String>>,
}

async fn load_site(
    site: &SiteConnection,
    names: Vec<TableName>,
) -> Result<Vec<Option<TableSchema>>, Failure> {
    let at_site = |failure: Failure| failure.context(&site.name);
    let found = site.sink.load_tables(&names).await.map_err(at_site)?;
    let mut existing: Vec<TableSchema> = found.iter().flatten().cloned().collect();
    site.sink
        .load_foreign_keys(&mut existing)
        .await
        .map_err(at_site)?;
    let mut existing = existing.into_iter();
    Ok(found
        .into_iter()
        .map(|table| table.and_then(|_| existing.next()))
        .collect())
}

async fn load_all(sites: &[SiteConnection], tables: Vec<&TopologyTable>) -> Result<SiteSchemas, Failure> {
    let mut loads = Vec::new();
    for (number, site) in sites.iter().enumerate() {
        let names = tables.iter().map(|table| table.names[number].clone()).collect();
        loads.push(load_site(site, names));
    }
    try_join_all(loads).await
}

/// Ignores the estimates of size.
fn is_same(a: Option<&TableSchema>, b: Option<&TableSchema>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => {
            a.columns == b.columns && a.keys == b.keys && a.cascades == b.cascades && a.engine == b.engine
        }
        (a, b) => a.is_none() && b.is_none(),
    }
}

/// Prepares table `number` of the definitions. The error says why it cannot be corrected.
pub(super) fn shared_table(
    number: u32,
    table: &TopologyTable,
    schemas: &[Vec<Option<TableSchema>>],
    charsets: &Arc<dyn Charsets>,
) -> Result<SharedTable, String> {
    let mut by_site = Vec::new();
    for of_site in schemas {
        let schema = of_site.get(number as usize).cloned().flatten();
        let mut schema = schema.ok_or("it does not exist at all sites")?;
        // A sink would prepare to reproduce their actions.
        schema.cascades.clear();
        by_site.push(Arc::new(schema));
    }
    SharedTable::new(number, table, &by_site, charsets)
}

impl TopologySchemas {
    pub(super) async fn load(
        sites: Vec<SiteConnection>,
        wanted: Vec<TopologyTable>,
    ) -> Result<Self, Failure> {
        if sites.is_empty() || wanted.iter().any(|table| table.names.len() != sites.len()) {
            return Err(VerifyError::Internal("a table needs one name for each site").into());
        }
        let all: Vec<&TopologyTable> = wanted.iter().collect();
        let schemas = load_all(&sites, all).await?;
        let charsets: Arc<dyn Charsets> = Arc::new(ServerCharsets::default());
        let mut tables = Vec::new();
        for (number, table) in (0..).zip(&wanted) {
            let shared = shared_table(number, table, &schemas, &charsets);
            if let Err(reason) = &shared {
                tracing::warn!(table = %table.names[0], "anti-entropy leaves a table out: {reason}");
            }
            tables.push(shared);
        }
        Ok(Self {
            foreign_keys: ForeignKeys::new(&tables, &schemas),
            sites,
            wanted,
            schemas,
            tables,
        })
    }

    /// Whether some site now defines one of these tables otherwise.
    pub(super) async fn have_changed(&self, numbers: &BTreeSet<u32>) -> Result<bool, Failure> {
        let numbers: Vec<usize> = numbers
            .iter()
            .map(|n| *n as usize)
            .filter(|n| *n < self.wanted.len())
            .collect();
        let tables: Vec<&TopologyTable> = numbers.iter().map(|n| &self.wanted[*n]).collect();
        let now = load_all(&self.sites, tables).await?;
        Ok(now.iter().zip(&self.schemas).any(|(now, then)| {
            let mut tables = numbers.iter().zip(now);
            tables.any(|(number, now)| !is_same(now.as_ref(), then[*number].as_ref()))
        }))
    }

    /// Makes a failure transient if DDL may have caused it.
    pub(super) async fn explain(&self, failure: Failure) -> Failure {
        if failure.is_transient() || failure.is_fenced() {
            return failure;
        }
        let all = self.numbers();
        match self.have_changed(&all).await {
            Ok(true) => {
                Failure::new(codes::verify::SITES_DIFFER, "a table was redefined").with_source(failure)
            }
            Ok(false) | Err(_) => failure,
        }
    }

    /// The numbers of all tables.
    pub(super) fn numbers(&self) -> BTreeSet<u32> {
        (0..).take(self.tables.len()).collect()
    }

    /// The tables that can be corrected.
    pub(super) fn shared(&self) -> impl Iterator<Item = &SharedTable> {
        self.tables.iter().flatten()
    }

    /// The other tables, each with the reason.
    pub(super) fn left_out(&self) -> Vec<(u32, String)> {
        let numbered = (0..).zip(&self.tables);
        numbered
            .filter_map(|(number, table)| Some((number, table.as_ref().err()?.clone())))
            .collect()
    }

    /// # Errors
    /// `OMS-VERIFY-0009` for a table that is left out.
    pub(super) fn table(&self, number: u32) -> Result<&SharedTable, Failure> {
        match self.tables.get(number as usize) {
            Some(Ok(table)) => Ok(table),
            Some(Err(reason)) => Err(Failure::new(
                codes::verify::SITES_DIFFER,
                format!("{}: {reason}", self.wanted[number as usize].names[0]),
            )),
            None => Err(VerifyError::Internal("the topology has no such table").into()),
        }
    }

    /// The table pairs of a site's claim: for each shared table, one from every site.
    pub(super) fn pairs(&self, to: SiteId) -> Result<Vec<TablePair>, Failure> {
        let mut pairs = Vec::new();
        for table in self.shared() {
            for from in 0..self.sites.len() {
                pairs.push(TablePair::by_name(
                    table.schema(from).clone(),
                    table.schema(to).clone(),
                )?);
            }
        }
        Ok(pairs)
    }

    /// The index in [`Self::pairs`] of a shared table's pair from site 0.
    pub(super) fn first_pair(&self, table: u32) -> usize {
        self.shared().take_while(|other| other.number < table).count() * self.sites.len()
    }
}
