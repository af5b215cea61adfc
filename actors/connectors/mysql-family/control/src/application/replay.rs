//! Runs an application's queries at both ends, and compares their results and times.

use std::{collections::BTreeSet, time::Duration};

use oms_core::{Failure, codes};
use oms_plan::Findings;
use oms_proto::v1::FindingSeverity::{Blocker, NotChecked, Note, Warning};
use tokio::time::{Instant, sleep};

use super::{
    MORE_TIME, OUT_OF_TIME,
    prepare::{ACCESS_DENIED_ERRORS, AcceptedStatement, describe},
    proven_read::ProvenRead,
    session::{ApplicationSession, READ_LIMIT, ResultChecksum},
};
use crate::server::StatementResult;

const KEY: &str = "REPLAY";
/// The time limit has ended the statement: MySQL's, MariaDB's, OceanBase's, and that of a killed query.
const TIMED_OUT: [u16; 4] = [3024, 1969, 4012, 1317];
/// A query is much slower if it takes so many times as long, and at least so long.
const SLOWDOWN_FACTOR: u32 = 5;
const MIN_SLOW_DURATION: Duration = Duration::from_millis(100);
const SLOW_QUERIES_TITLE: &str = "queries that are much slower at the destination";
const NOT_DETERMINISTIC: &str =
    "the results of queries that are not deterministic, or whose rows change meanwhile";

/// Replays queries one at a time.
pub(super) struct QueryReplay {
    pub(super) source: ApplicationSession,
    pub(super) destination: ApplicationSession,
    /// The source's stored routines, in lower case.
    pub(super) routines: BTreeSet<String>,
    pub(super) budget: Duration,
    pub(super) with_literals: bool,
}

/// A query in the words of both ends.
struct ReplayedQuery<'s> {
    accepted: &'s AcceptedStatement<'s>,
    at_source: ProvenRead,
    at_destination: ProvenRead,
}

impl QueryReplay {
    /// `lag` is the time that a change of the source needs to reach the destination.
    pub(super) async fn run(
        &mut self,
        accepted: &[AcceptedStatement<'_>],
        lag: Duration,
        findings: &mut Findings,
    ) -> Result<(), Failure> {
        self.source.limit_time().await?;
        self.destination.limit_time().await?;
        let deadline = Instant::now() + self.budget;
        let (mut suspects, mut replayed) = (Vec::new(), 0u64);
        for accepted in accepted {
            let statement = accepted.statement;
            let at_source = ProvenRead::prove(&statement.text, self.source.dialect, &self.routines);
            let at_destination = ProvenRead::prove(&accepted.text, self.destination.dialect, &self.routines);
            let Some((at_source, at_destination)) = at_source.zip(at_destination) else {
                let title = "the results of statements that may write or lock, call other than known built-in functions, or \
                             lack their literals; they are never run";
                statement.report(findings.entry(NotChecked, KEY, title), "");
                continue;
            };
            if Instant::now() >= deadline {
                statement.report(findings.entry(NotChecked, KEY, OUT_OF_TIME).action(MORE_TIME), "");
                continue;
            }
            let query = ReplayedQuery {
                accepted,
                at_source,
                at_destination,
            };
            replayed += 1;
            if let Some(columns) = Box::pin(self.compare(&query, findings)).await? {
                suspects.push(ReplayedQuery {
                    accepted,
                    at_source: query.at_source.without_ties(columns),
                    at_destination: query.at_destination.without_ties(columns),
                });
            }
        }
        findings.entry(Note, KEY, &format!("queries that were replayed: {replayed}"));
        if !suspects.is_empty() {
            Box::pin(self.confirm(&suspects, lag, findings)).await?;
        }
        Ok(())
    }

    /// Leaves the source alone for as long as the query took.
    async fn read_source(&mut self, query: &ReplayedQuery<'_>) -> StatementResult<ResultChecksum> {
        let (began, database) = (Instant::now(), &query.accepted.statement.database);
        let answer = Box::pin(self.source.read(database, &query.at_source)).await?;
        sleep(began.elapsed()).await;
        Ok(answer)
    }

    async fn read_destination(&mut self, query: &ReplayedQuery<'_>) -> StatementResult<ResultChecksum> {
        Box::pin(
            self.destination
                .read(&query.accepted.database, &query.at_destination),
        )
        .await
    }

    /// Reports errors and times. Gives the number of columns if the results differ.
    async fn compare(
        &mut self,
        query: &ReplayedQuery<'_>,
        findings: &mut Findings,
    ) -> Result<Option<usize>, Failure> {
        let statement = query.accepted.statement;
        let expected = match self.read_source(query).await? {
            Ok(expected) => expected,
            Err(refusal) => {
                let error = describe(
                    &refusal,
                    query.at_source.text(),
                    self.source.dialect,
                    self.with_literals,
                );
                let title = "queries that fail at the source, or exceed the time limit there";
                statement.report(findings.entry(NotChecked, KEY, title), &error);
                return Ok(None);
            }
        };
        let is_slow =
            |found: &ResultChecksum| found.took >= MIN_SLOW_DURATION.max(expected.took * SLOWDOWN_FACTOR);
        let mut answer = self.read_destination(query).await?;
        // The first run may have met cold caches.
        if answer.as_ref().is_ok_and(is_slow) {
            answer = self.read_destination(query).await?;
        }
        let times = |there: String| format!("{} ms at the source, {there}", expected.took.as_millis());
        let advice = "Compare the plans with EXPLAIN, and update the destination's statistics.";
        let found = match answer {
            Ok(found) => found,
            Err(refusal) if TIMED_OUT.contains(&refusal.code) => {
                let detail = times(format!("more than {} s at the destination", READ_LIMIT.as_secs()));
                let finding = match expected.took * SLOWDOWN_FACTOR <= READ_LIMIT {
                    true => findings.entry(Warning, KEY, SLOW_QUERIES_TITLE).action(advice),
                    false => findings.entry(NotChecked, KEY, "queries that exceed the time limit"),
                };
                statement.report(finding, &detail);
                return Ok(None);
            }
            Err(refusal) => {
                let (text, dialect) = (query.at_destination.text(), self.destination.dialect);
                let error = describe(&refusal, text, dialect, self.with_literals);
                let title = format!("queries that fail at the destination: {error}");
                let code = codes::precheck::STATEMENT_REFUSED;
                let finding = match ACCESS_DENIED_ERRORS.contains(&refusal.code) {
                    true => findings.entry(NotChecked, KEY, &title),
                    false => findings
                        .entry(Blocker, KEY, &title)
                        .code(code)
                        .action(code.action()),
                };
                statement.report(finding, "");
                return Ok(None);
            }
        };
        if is_slow(&found) {
            let detail = times(format!("{} ms at the destination", found.took.as_millis()));
            statement.report(
                findings.entry(Warning, KEY, SLOW_QUERIES_TITLE).action(advice),
                &detail,
            );
        }
        if found.equals(&expected, query.at_source.is_ordered) {
            return Ok(None);
        }
        if !query.at_source.is_deterministic {
            statement.report(findings.entry(NotChecked, KEY, NOT_DETERMINISTIC), "");
            return Ok(None);
        }
        Ok(Some(expected.columns.max(found.columns)))
    }

    /// A difference counts if the source's result has stayed the same for longer than the destination lags.
    async fn confirm(
        &mut self,
        suspects: &[ReplayedQuery<'_>],
        lag: Duration,
        findings: &mut Findings,
    ) -> Result<(), Failure> {
        // The source now refuses a column that is neither grouped nor aggregated, whose value is arbitrary.
        let strict =
            "SET SESSION sql_mode = CONCAT_WS(',', NULLIF(@@session.sql_mode, ''), 'ONLY_FULL_GROUP_BY')";
        self.source.require(strict).await?;
        let deadline = Instant::now() + self.budget / 3;
        let mut earlier = Vec::new();
        for query in suspects {
            if Instant::now() < deadline {
                earlier.push(self.read_source(query).await?);
            }
        }
        sleep(lag).await;
        let deadline = Instant::now() + self.budget * 2 / 3;
        for (at, query) in suspects.iter().enumerate() {
            let statement = query.accepted.statement;
            let Some(before) = earlier.get(at).filter(|_| Instant::now() < deadline) else {
                let finding = findings.entry(NotChecked, KEY, OUT_OF_TIME).action(MORE_TIME);
                statement.report(finding, "it differed once");
                continue;
            };
            let found = self.read_destination(query).await?;
            let after = self.read_source(query).await?;
            let same = |a: &ResultChecksum, b: &ResultChecksum| a.equals(b, query.at_source.is_ordered);
            match (before, &found, &after) {
                (Ok(before), Ok(found), Ok(after)) if same(before, found) || same(after, found) => {}
                (Ok(before), Ok(found), Ok(after)) if same(before, after) => {
                    let title = match found.has_rows_of(after) {
                        true => "queries whose rows come in another order at the destination",
                        false => "queries with other results at the destination",
                    };
                    let detail = format!(
                        "rows: {} at the source, {} at the destination",
                        after.rows, found.rows
                    );
                    let code = codes::precheck::RESULT_DIFFERS;
                    statement.report(
                        findings
                            .entry(Warning, KEY, title)
                            .code(code)
                            .action(code.action()),
                        &detail,
                    );
                }
                _ => statement.report(findings.entry(NotChecked, KEY, NOT_DETERMINISTIC), ""),
            }
        }
        Ok(())
    }
}
