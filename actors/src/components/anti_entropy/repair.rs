//! Gives all sites the rows of the site that an operator has named.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_bidirectional::SiteSession;
use oms_core::{Failure, TablePair, codes};
use oms_plan::server_charsets;
use oms_verify::{CorrectionWriter, Inspector, Reconciler, ReplicationBarrier as _, RowCorrection, Side};

use super::{
    plan::PlannedLink,
    sites::{Site, Sites},
    verification::LinkComparison,
};

/// Rows that are locked and published together.
const BATCH_ROWS: usize = 200;

/// Publishes a site's rows under the keys of the corrections.
struct RowPublisher<'p> {
    session: SiteSession,
    from: &'p Site,
    pair: &'p TablePair,
    has_published: bool,
}

#[async_trait]
impl CorrectionWriter for RowPublisher<'_> {
    async fn write(&mut self, corrections: Vec<RowCorrection>) -> Result<(), Failure> {
        for batch in corrections.chunks(BATCH_ROWS) {
            let mut rows = Vec::new();
            for correction in batch {
                rows.push(match correction {
                    RowCorrection::Replace(row) | RowCorrection::Delete(row) => {
                        self.session.convert(&self.pair.source, row)?
                    }
                    RowCorrection::DeleteUnconverted(row) => {
                        self.session.convert(&self.pair.destination, row)?
                    }
                });
            }

            self.session
                .publish_rows(self.from.id, &*self.from.source, rows)
                .await?;
            self.has_published = true;
        }
        Ok(())
    }
}

impl Sites {
    /// Returns the tables in which rows differed.
    pub(super) async fn repair(
        self: &Arc<Self>,
        from: usize,
        tables: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Failure> {
        let (labels, mut repaired) = (self.labels_at(from)?, BTreeSet::new());
        for link in self.plan.links_from(from) {
            self.settled().await?;
            let LinkComparison {
                sides,
                options,
                pairs,
            } = self.comparison(link, tables).await?;
            for (table, pair) in pairs {
                self.context.progress.advance();
                let (label, pair) = (labels.get(&table.source), pair?);
                let has_differed = if pair.key.is_some() {
                    let reconciler = Reconciler::new(pair.clone(), sides.clone(), server_charsets(), true)
                        .with_options(options.clone());
                    Box::pin(self.repair_by_key(&self.all[from], &pair, reconciler)).await?
                } else {
                    let pairs = vec![(table, Ok(pair.clone()))];
                    Box::pin(self.repair_copies(
                        link,
                        &pair,
                        LinkComparison {
                            sides: sides.clone(),
                            options: options.clone(),
                            pairs,
                        },
                    ))
                    .await?
                };
                repaired.extend(label.filter(|_| has_differed).cloned());
            }
        }
        Ok(repaired)
    }

    /// A row that only seems to differ, because a write is in transit, is published without harm: that write outranks the repair.
    async fn repair_by_key(
        &self,
        from: &Site,
        pair: &TablePair,
        reconciler: Reconciler,
    ) -> Result<bool, Failure> {
        let table = from
            .sink
            .load_tables(std::slice::from_ref(&pair.source.name))
            .await?
            .pop()
            .flatten();
        // Links find the columns of published rows by name.
        let Some(table) = table.filter(|table| {
            pair.source
                .columns
                .iter()
                .all(|column| table.column_index(&column.name).is_some())
        }) else {
            let message = format!(
                "{} has renamed or added columns; correct its rows by hand",
                pair.source.name
            );
            return Err(Failure::new(codes::verify::SITES_DIVERGED, message));
        };

        let mut publisher = RowPublisher {
            session: from.session(Some(&table.into())).await?,
            from,
            pair,
            has_published: false,
        };
        reconciler.run(&mut publisher).await?;
        Ok(publisher.has_published)
    }

    /// Rows without a key have no versions, so only proven differences are repaired.
    async fn repair_copies(
        self: &Arc<Self>,
        link: &PlannedLink,
        pair: &TablePair,
        comparison: LinkComparison,
    ) -> Result<bool, Failure> {
        let (site, sides) = (&self.all[link.destination], comparison.sides.clone());
        let run = self.verify_link(link, comparison).await?;
        let mut differences = run.differences(&pair.source.name).await?.take(usize::MAX).await?;
        differences.retain(|difference| difference.settled);
        if differences.is_empty() {
            return Ok(false);
        }
        let inspector = Inspector::new(
            sides,
            server_charsets(),
            site.database.as_destination()?.dialect(),
        );
        let mut session = site.session(Some(&pair.destination)).await?;
        for (side, table, sign) in [
            (Side::Destination, &pair.destination, -1),
            (Side::Source, &pair.source, 1),
        ] {
            for (row, count) in inspector.surplus_rows(pair, &differences, side).await? {
                session
                    .add_copies(session.convert(table, &row)?, sign * count as i64)
                    .await?;
            }
        }
        Ok(true)
    }
}
