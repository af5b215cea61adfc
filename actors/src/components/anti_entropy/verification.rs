//! Compares tables between sites, by the ordinary verification of their links.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use oms_core::{Failure, TableName, TableNameMapping, TablePair, codes};
use oms_plan::{mappings, server_charsets, spec_of, transformed};
use oms_proto::meta::ProjectRecord;
use oms_verify::{
    ReplicationBarrier as _, RunResults, SourceAndSink, TableResult, TableVerdict, Verifier, VerifyOptions,
    VerifyPlan, VerifyResults,
};
use tokio_util::sync::CancellationToken;

use super::{
    plan::{PlannedLink, label},
    sites::Sites,
};
use crate::pairs::load_pairs_each;

/// More than in one direction, because a busy row may return to earlier values at either site.
const CONFIRMATIONS: u32 = 3;
const RECHECK_ROUNDS: u32 = 6;
const RECHECK_PAUSE: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Why a table is not known to be equal at all sites; the worst last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TableFinding {
    /// Rows differed, but never stayed unchanged.
    Busy,
    Failed(String),
    Different,
}

impl TableFinding {
    fn of(result: &TableResult) -> Option<Self> {
        match &result.error {
            _ if result.verdict == TableVerdict::Consistent => None,
            _ if result.differences() > result.unsettled => Some(Self::Different),
            Some(error) => Some(Self::Failed(error.clone())),
            None => Some(Self::Busy),
        }
    }
}

/// Tables of one link, ready to be compared.
pub(super) struct LinkComparison {
    pub(super) sides: Arc<SourceAndSink>,
    pub(super) options: VerifyOptions,
    pub(super) pairs: Vec<(TableNameMapping, Result<TablePair, Failure>)>,
}

impl Sites {
    fn record(&self, link: &PlannedLink) -> Result<ProjectRecord, Failure> {
        let record = self
            .metadata
            .state()?
            .project(link.incr_sync.project().as_str())
            .cloned();
        record.ok_or_else(|| Failure::new(codes::dst::TRANSIENT, "a link was removed"))
    }

    /// The labels of the tables, by their names at a site.
    pub(super) fn labels_at(&self, site: usize) -> Result<BTreeMap<TableName, String>, Failure> {
        let (home, mut labels) = (self.plan.home, BTreeMap::new());
        if let Some(link) = self
            .plan
            .links_from(home)
            .find(|link| site == home || link.destination == site)
        {
            for TableNameMapping { source, destination } in mappings(&self.record(link)?) {
                let label = label(&source);
                labels.insert(if site == home { source } else { destination }, label);
            }
        }
        Ok(labels)
    }

    pub(super) async fn comparison(
        &self,
        link: &PlannedLink,
        tables: &BTreeSet<String>,
    ) -> Result<LinkComparison, Failure> {
        let (record, labels) = (self.record(link)?, self.labels_at(link.source)?);
        let mut chosen = mappings(&record);
        chosen.retain(|table| {
            labels
                .get(&table.source)
                .is_some_and(|label| tables.contains(label))
        });
        let (source, _) = transformed(self.all[link.source].source.clone(), &record);
        let sink = self.all[link.destination].sink.clone();
        let mut options = VerifyOptions {
            is_two_way: true,
            confirmations: CONFIRMATIONS,
            recheck_rounds: RECHECK_ROUNDS,
            recheck_pause: RECHECK_PAUSE,
            ..VerifyOptions::from_spec(&spec_of(&record), true)
        };
        options.pacing.rows_per_second = Some(self.plan.rows_per_second);
        Ok(LinkComparison {
            pairs: load_pairs_each(&*source, &*sink, &chosen).await?,
            sides: Arc::new(SourceAndSink { source, sink }),
            options,
        })
    }

    pub(super) fn results(&self, link: &PlannedLink) -> Result<VerifyResults, Failure> {
        Ok(VerifyResults::at(
            &*self.all[link.destination].sink,
            &self.context.id,
        )?)
    }

    pub(super) async fn verify_link(
        self: &Arc<Self>,
        link: &PlannedLink,
        comparison: LinkComparison,
    ) -> Result<RunResults, Failure> {
        let results = self.results(link)?;
        let run = results.runs().await?.last().map_or(1, |last| last + 1);
        let mut plan = VerifyPlan::new(
            results.clone(),
            self.all[link.destination].claim.record_writer()?,
            run,
            Vec::new(),
            comparison.sides,
        );
        (plan.options, plan.charsets) = (comparison.options, server_charsets());
        plan.barrier = Some(self.clone());
        for (table, pair) in comparison.pairs {
            match pair {
                Ok(pair) => plan.tables.push(pair),
                Err(mut failure) => {
                    if failure.code() == codes::schema::DEFINITION_DIFFERS {
                        failure = Failure::new(codes::verify::SITES_DIFFER, failure.detail());
                    }
                    plan.unpaired
                        .push((table.source, table.destination, failure.into()));
                }
            }
        }
        let (verifier, never) = (Verifier::new(plan), CancellationToken::new());
        let (mut running, before) = (
            Box::pin(verifier.run(&never)),
            self.context.progress.read().0.rows,
        );
        loop {
            let ended = tokio::time::timeout(PROGRESS_INTERVAL, &mut running).await;
            let tables = verifier.progress().tables();
            self.context.progress.advance();
            self.context.progress.update(|p| {
                p.rows = before + tables.iter().map(|table| table.rows).sum::<u64>();
                p.anti_entropy.get_or_insert_default().pending_keys = tables
                    .iter()
                    .filter(|_| ended.is_err())
                    .map(|table| table.candidates)
                    .sum();
            });
            if let Ok(ended) = ended {
                ended?;
                return Ok(results.run(run).await?);
            }
        }
    }

    /// Returns those of the tables that are not proven equal at all sites.
    pub(super) async fn verify(
        self: &Arc<Self>,
        tables: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, TableFinding>, Failure> {
        self.settled().await?;
        let mut findings = Vec::new();
        for link in self.plan.links_from(self.plan.home) {
            let run = self
                .verify_link(link, self.comparison(link, tables).await?)
                .await?;
            findings.extend(
                run.tables()
                    .await?
                    .iter()
                    .filter_map(|result| Some((label(&result.source), TableFinding::of(result)?))),
            );
        }
        // The worst finding of each table stays.
        findings.sort();
        Ok(findings.into_iter().collect())
    }
}
