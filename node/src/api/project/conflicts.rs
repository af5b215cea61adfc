//! Lists the write conflicts of bidirectional replication, restores losing rows, and reassigns orphans.

use std::{
    collections::{BTreeSet, HashSet, VecDeque},
    sync::Arc,
};

use oms_core::{
    CONFLICTS, ChangeKind as Change, ComponentId, ComponentKind, ConflictCause as Cause, Failure,
    MissingParent, Record, RecordReader, RowConflict as Decided, Sink, TableName, codes,
};
use oms_meta::MetaState;
use oms_plan::{spec_of, table_conflict_rule, table_name};
use oms_proto::{
    meta::ProjectRecord,
    v1::{
        ColumnValue, ConflictCause, ConflictWinner, ListConflictsRequest, ListConflictsResponse,
        ReassignOrphansRequest, ReassignOrphansResponse, RestoreConflictRequest, RowChange, RowConflict,
        SiteState,
    },
};
use oms_types::ProjectId;

use super::{ProjectApi, find, public};

/// Conflicts of an answer, unless another number is asked for, and the most of one.
const DEFAULT_LIMIT: u32 = 100;
const MAX_LIMIT: u32 = 1_000;
/// Conflicts that are read together, and the bytes after which an answer ends: a row may be long.
const RECORDS_PER_READ: u32 = 16;
const ANSWER_BYTES: usize = 2 << 20;
const LISTED_REFUSALS: usize = 20;

/// The conflict records of one component at one site. The site keeps them, so it does not matter which node is asked.
struct ConflictList<'s> {
    /// A project that writes to the site.
    link: &'s ProjectRecord,
    /// The data source's name.
    site: String,
    /// The start of its conflicts' ids.
    id_prefix: String,
    sink: Arc<dyn Sink>,
    reader: Arc<dyn RecordReader>,
    /// Records that were read and are not listed yet.
    unlisted: VecDeque<Record>,
    /// The position at which reading continues; `None` at the end.
    next: Option<u64>,
}

impl ConflictList<'_> {
    async fn read(&self, from: u64, limit: u32) -> Result<Vec<Record>, Failure> {
        let read = self.reader.read(CONFLICTS, from, limit).await;
        read.map_err(|failure| failure.context(format!("the conflicts at {:?}", self.site)))
    }

    /// Reads on if all records that were read are listed.
    async fn fill(&mut self) -> Result<(), Failure> {
        if let Some(from) = self.next.filter(|_| self.unlisted.is_empty()) {
            self.unlisted = self.read(from, RECORDS_PER_READ).await?.into();
            let last = self
                .unlisted
                .back()
                .filter(|_| self.unlisted.len() >= RECORDS_PER_READ as usize);
            self.next = last.and_then(|record| record.number.checked_add(1));
        }
        Ok(())
    }

    async fn pop(&mut self) -> Result<Option<Record>, Failure> {
        self.fill().await?;
        Ok(self.unlisted.pop_front())
    }
}

impl ProjectApi {
    pub(super) async fn conflicts(&self, r: ListConflictsRequest) -> Result<ListConflictsResponse, Failure> {
        let state = self.0.visible().await?;
        let since = u64::try_from(r.since_ms).unwrap_or_default();
        let from = r.from.max(Decided::first_number(since.saturating_mul(1_000)));
        let mut lists = self.conflict_lists(&state, &r.project, from)?;
        let limit = match r.limit {
            0 => DEFAULT_LIMIT,
            n => n.min(MAX_LIMIT),
        };
        let mut answer = ListConflictsResponse::default();
        let mut bytes = 0;
        loop {
            for list in &mut lists {
                list.fill().await?;
            }
            let Some((list, record)) = take_oldest(&mut lists) else {
                return Ok(answer);
            };
            // Lists may have equal numbers, and the next answer cannot begin between them.
            let is_full = answer.conflicts.len() >= limit as usize || bytes >= ANSWER_BYTES;
            if is_full && answer.conflicts.last().is_some_and(|c| c.number < record.number) {
                answer.next = record.number;
                return Ok(answer);
            }
            let conflict = decoded(&record)?;
            // An orphan that its own site still has to settle is no conflict yet, in any kind of project.
            let is_listed_once = state.group(&r.project).is_some() || conflict.is_kept_orphan();
            if is_listed_once && !oms_actors::owns_conflict(&state, list.link, &conflict) {
                continue;
            }
            bytes += record.content.len();
            answer
                .conflicts
                .push(to_row_conflict(list, record.number, conflict));
        }
    }

    pub(super) async fn restore_losing_row(&self, r: RestoreConflictRequest) -> Result<RowConflict, Failure> {
        let state = self.0.visible().await?;
        let unknown = || {
            let message = format!(
                "{:?} has no conflict {:?}; `omsnode project conflicts` lists the ids",
                r.project, r.conflict
            );
            Failure::new(codes::api::NOT_FOUND, message)
        };
        let (prefix, number) = r.conflict.rsplit_once('/').ok_or_else(unknown)?;
        let number: u64 = number.parse().map_err(|_| unknown())?;
        let lists = self.conflict_lists(&state, &r.project, number)?;
        let list = lists.iter().find(|l| l.id_prefix == prefix).ok_or_else(unknown)?;
        let record = list.read(number, 1).await?.pop();
        let decided = decoded(
            &record
                .filter(|found| found.number == number)
                .ok_or_else(unknown)?,
        )?;
        let counters = counters(list.link, &decided.table);
        list.sink.restore(&decided, &counters).await?;
        tracing::info!(conflict = r.conflict, table = %decided.table, "a losing row was restored");
        Ok(to_row_conflict(list, number, decided))
    }

    pub(super) async fn reassign_to_winners(
        &self,
        r: ReassignOrphansRequest,
    ) -> Result<ReassignOrphansResponse, Failure> {
        let state = self.0.visible().await?;
        let is_named = |parent: &MissingParent| {
            format!("{}.{}", parent.child.database, parent.child.table).to_lowercase()
                == r.table.to_lowercase()
        };

        let mut answer = ReassignOrphansResponse::default();
        // A second site would repeat a change that is still on its way to it.
        let mut known = HashSet::new();
        for mut list in self.conflict_lists(&state, &r.project, 0)? {
            while let Some(record) = list.pop().await? {
                let conflict = decoded(&record)?;
                if !oms_actors::owns_conflict(&state, list.link, &conflict) {
                    continue;
                }

                let parent = conflict.missing_parent.filter(is_named);
                let Some(parent) = parent.filter(|parent| known.insert(parent.clone())) else {
                    continue;
                };

                match list.sink.reassign_orphans(&parent).await {
                    Ok(rows) => answer.reassigned += rows,
                    Err(failure) if failure.code() == codes::apply::NOT_RESTORABLE => {
                        answer.refusals.push(describe_refusal(&parent, &failure));
                        answer.refusals.truncate(LISTED_REFUSALS);
                    }
                    Err(failure) => return Err(failure),
                }
            }
        }

        if known.is_empty() {
            let message = format!(
                "{:?} has recorded no orphans in {:?}; name a table of `omsnode project conflicts` as DATABASE.TABLE",
                r.project, r.table
            );
            return Err(Failure::new(codes::api::NOT_FOUND, message));
        }
        tracing::info!(
            table = r.table,
            rows = answer.reassigned,
            "orphans were reassigned"
        );
        Ok(answer)
    }

    /// The lists of a project's or group's links, and of anti-entropy at their destinations.
    fn conflict_lists<'s>(
        &self,
        state: &'s MetaState,
        name: &str,
        from: u64,
    ) -> Result<Vec<ConflictList<'s>>, Failure> {
        let mut lists = Vec::new();
        let mut known = BTreeSet::new();
        for link in links(state, name)? {
            let (project, site_id) = (public(link)?, &link.destination_id);
            let own = project.id.clone();
            // The records outlast the topology of a two-way project.
            let host = match state.topology(link) {
                Some(topology) => topology.host,
                None if project.reverse_of.is_empty() => own.clone(),
                None => project.reverse_of.clone(),
            };
            let sink = self.0.data_source(state, site_id)?.sink()?;
            let site = state.data_source(site_id).and_then(|site| site.public.as_ref());
            let copy_claimant = own
                .parse()
                .ok()
                .and_then(|id| oms_actors::copy_component(&id).ok());
            let mut writers = vec![(own, ComponentKind::IncrSync), (host, ComponentKind::AntiEntropy)];
            writers.extend(copy_claimant.map(|id| (id.project().to_string(), id.kind())));
            if let Some(group) = state.group(name) {
                writers.extend(state.other_conflict_writers(group, site_id));
            }
            let since_ms = state.destination_active_since_ms(link).unsigned_abs();
            let from = from.max(Decided::first_number(since_ms.saturating_mul(1_000)));
            for (project, kind) in writers {
                let id: ProjectId = project
                    .parse()
                    .map_err(|e| Failure::new(codes::api::INTERNAL, format!("{project}: {e}")))?;
                let component = ComponentId::new(id, kind);
                let id_prefix = format!("{site_id}/{component}");
                if !known.insert(id_prefix.clone()) {
                    continue;
                }
                let reader = sink
                    .records(&component)
                    .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the destination keeps no records"))?;
                lists.push(ConflictList {
                    link,
                    site: site.map_or_else(|| site_id.clone(), |site| site.name.clone()),
                    id_prefix,
                    sink: sink.clone(),
                    reader,
                    unlisted: VecDeque::new(),
                    next: Some(from),
                });
            }
        }
        Ok(lists)
    }
}

/// The project of this name, or the group's links. A site that is joining has no writes of its own to lose.
fn links<'s>(state: &'s MetaState, name: &str) -> Result<Vec<&'s ProjectRecord>, Failure> {
    if let Some(group) = state.group(name).and_then(|group| group.public.as_ref()) {
        let is_joining = |id: &str| {
            let mut sites = group.sites.iter();
            sites.any(|site| site.data_source == id && site.state() == SiteState::Joining)
        };
        let links = state.links(&group.id);
        return Ok(links.filter(|link| !is_joining(&link.destination_id)).collect());
    }
    let record = find(state, name)?;
    let spec = spec_of(record);
    // Two-way projects record losing rows without a rule, too.
    if spec.conflicts.is_none() && !spec.is_bidirectional() && state.topology(record).is_none() {
        let message = format!(
            "project {name:?} has no rule for conflicts (`conflicts` in its spec): it stops where a row is missing or there already"
        );
        return Err(Failure::new(codes::api::WRONG_STATE, message));
    }
    Ok(vec![record])
}

/// Removes the unlisted record with the least number from its list.
fn take_oldest<'l, 's>(lists: &'l mut [ConflictList<'s>]) -> Option<(&'l ConflictList<'s>, Record)> {
    let waiting = lists.iter_mut().filter(|list| !list.unlisted.is_empty());
    let list = waiting.min_by_key(|list| list.unlisted.front().map(|record| record.number))?;
    let record = list.unlisted.pop_front()?;
    Some((&*list, record))
}

/// The counter columns of a table, by its name at the link's destination.
fn counters(link: &ProjectRecord, table: &TableName) -> Vec<String> {
    let mut selection = link.selection.iter();
    let selected = selection.find(|o| {
        o.destination
            .as_ref()
            .is_some_and(|name| table_name(name) == *table)
    });
    let source = selected
        .and_then(|o| o.source.as_ref())
        .map_or_else(|| table.clone(), table_name);
    let options = spec_of(link).conflicts.unwrap_or_default();
    table_conflict_rule(&options, &source.database, &source.table).counters
}

fn describe_refusal(parent: &MissingParent, failure: &Failure) -> String {
    let cells = parent
        .reference
        .iter()
        .map(|(column, value)| format!("{column} = {value}"));
    format!("{}: {}", cells.collect::<Vec<_>>().join(", "), failure.detail())
}

fn decoded(record: &Record) -> Result<Decided, Failure> {
    serde_json::from_slice(&record.content).map_err(|e| {
        let message = format!("decision {} about a conflict cannot be read", record.number);
        Failure::new(codes::api::INTERNAL, message).with_source(e)
    })
}

fn to_row_conflict(list: &ConflictList<'_>, number: u64, decided: Decided) -> RowConflict {
    let values = |cells: Vec<(String, String)>| {
        let value = |(column, value)| ColumnValue { column, value };
        cells.into_iter().map(value).collect()
    };
    let incomplete = !decided.is_complete();
    let cause = match decided.cause {
        Cause::Row if decided.has_dropped_columns => ConflictCause::DroppedColumn,
        Cause::Row => ConflictCause::Unspecified,
        Cause::UniqueKey => ConflictCause::UniqueKey,
        Cause::Orphan if decided.is_refused_delete() => ConflictCause::Referenced,
        Cause::Orphan if decided.is_kept_orphan() => ConflictCause::KeptOrphan,
        Cause::Orphan => ConflictCause::Orphan,
        Cause::Divergence => ConflictCause::Divergence,
    };
    RowConflict {
        number,
        at_ms: i64::try_from(decided.at_us / 1_000).unwrap_or(i64::MAX),
        database: decided.table.database,
        table: decided.table.table,
        change: match decided.change {
            Change::Insert => RowChange::Insert,
            Change::Update => RowChange::Update,
            Change::Delete => RowChange::Delete,
        } as i32,
        winner: match decided.source_won {
            true => ConflictWinner::Source,
            false => ConflictWinner::Destination,
        } as i32,
        key: values(decided.key),
        lost: values(decided.lost.unwrap_or_default()),
        kept: values(decided.kept.unwrap_or_default()),
        site: list.site.clone(),
        id: format!("{}/{number}", list.id_prefix),
        cause: cause as i32,
        incomplete,
    }
}
