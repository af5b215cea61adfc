//! Reads and corrects the databases of a topology.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::future::try_join_all;
use oms_converge::{Correction, CorrectionOutcome, LogRead, RowKey, RowVersion, SiteId, Sites};
use oms_core::{
    Claim, ClaimToken, Failure, PairedRow, Position, RecordWriter, ReplacementOutcome, Row, RowCorrector,
    RowReplacement, SinkOptions,
};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    LinkCheckpoint, SiteConnection, TableScanner, TopologyTable,
    correction::{CorrectedRow, corrected_row, recorded_cause},
    definitions::TopologySchemas,
    foreign_keys::{ForeignKey, ParentReference, ReferenceQueue},
    keyless::{WantedRow, copy_replacements},
    log::SiteLog,
    reader::{FoundRows, LOOKUP_KEYS, RowId, SiteReader, row_id},
};
use crate::VerifyError;

/// The rows of all sites that one [`Sites::read_rows`] keeps.
const ROW_BYTES: usize = 64 << 20;
/// One call stops looking for children after this many lookups, or once it has this many.
const LOOKUPS_PER_READ: usize = 16;
const SUSPECTS_PER_READ: usize = 10_000;
/// Between two checks of the tables that are left out, whose DDL no decoder reports.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The positions to which all logs were read.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Barrier {
    /// Rises with each barrier, also across openings.
    serial: u64,
    /// By the site's name.
    positions: BTreeMap<String, Position>,
}

impl Barrier {
    fn decode(bytes: &[u8]) -> Result<Self, VerifyError> {
        serde_json::from_slice(bytes).map_err(|_| VerifyError::Internal("a barrier cannot be decoded"))
    }
}

/// The connections to one site.
struct OpenSite {
    log: SiteLog,
    /// The serial of the last barrier before a gap in the log, and the position after the gap. The log may never reach earlier
    /// barriers again, so this position stands for them.
    resumed: Option<(u64, Position)>,
    rows: SiteReader,
    /// Follows foreign keys.
    lookups: SiteReader,
    claim: Arc<dyn Claim>,
    corrector: Box<dyn RowCorrector>,
}

/// A row whose parent is missing: its index among the keys asked for, the foreign key's number, and the referenced values.
type BrokenReference = (usize, usize, Row);

/// The [`Sites`] of MySQL, MariaDB and OceanBase servers.
///
/// A table that the sites define differently is left out: its rows are reported as absent everywhere, so none is corrected, and the
/// table is reported as untracked.
pub struct DatabaseSites {
    definitions: Arc<TopologySchemas>,
    links: Vec<LinkCheckpoint>,
    sites: Vec<OpenSite>,
    references: ReferenceQueue,
    follows_references: bool,
    /// The rows of the last [`Sites::read_rows`], by site.
    rows: HashMap<RowId, Vec<Option<Row>>>,
    /// The numbers of their copies, in tables without a key.
    copies: HashMap<RowId, Vec<u64>>,
    /// For the next [`Sites::read_logs`].
    untracked: BTreeSet<u32>,
    /// Of the last barrier.
    serial: u64,
    /// By table: the first barrier after its last writes that no key names.
    unnamed_writes: HashMap<u32, u64>,
    /// The last barrier that all links are known to have applied: now, and before `rows` were read.
    applied: u64,
    applied_before_rows: u64,
    has_returned_barrier: bool,
    is_outdated: bool,
    rewound: BTreeSet<SiteId>,
    checked: Instant,
}

impl std::fmt::Debug for DatabaseSites {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DatabaseSites").finish_non_exhaustive()
    }
}

/// How far a link has applied its source's log; `None` before its first checkpoint.
async fn applied(sites: &[SiteConnection], link: &LinkCheckpoint) -> Result<Option<Position>, Failure> {
    let site = &sites[link.destination];
    let checkpoint = site.sink.applied(&link.component).await;
    let checkpoint = checkpoint.map_err(|failure| failure.context(&site.name))?;
    Ok(checkpoint.map(|checkpoint| checkpoint.watermark.position))
}

/// The earliest position that a link from the site has yet to apply from, or else the present.
async fn first_position(
    sites: &[SiteConnection],
    links: &[LinkCheckpoint],
    site: SiteId,
) -> Result<Position, Failure> {
    let mut first: Option<Position> = None;
    for link in links {
        if link.source == site
            && let Some(position) = applied(sites, link).await?
            && first.as_ref().is_none_or(|first| position < *first)
        {
            first = Some(position);
        }
    }
    match first {
        Some(position) => Ok(position),
        None => sites[site].log.start_position().await,
    }
}

impl OpenSite {
    async fn open(
        definitions: &TopologySchemas,
        links: &[LinkCheckpoint],
        site: SiteId,
        token: ClaimToken,
        from: &Barrier,
    ) -> Result<Self, Failure> {
        let connection = &definitions.sites[site];
        let at_site = |failure: Failure| failure.context(&connection.name);
        let options = SinkOptions {
            tables: Arc::new(definitions.pairs(site)?),
            lanes: 1,
            conflicts: None,
        };
        let claim = connection.sink.claim(token, options).await.map_err(at_site)?;
        let position = match from.positions.get(&connection.name) {
            Some(position) => position.clone(),
            None => first_position(&definitions.sites, links, site).await?,
        };
        Ok(Self {
            log: SiteLog::new(site, connection.clone(), position),
            resumed: None,
            rows: SiteReader::new(site, connection.clone(), true),
            lookups: SiteReader::new(site, connection.clone(), false),
            corrector: claim.corrector()?,
            claim,
        })
    }
}

impl DatabaseSites {
    /// Loads the definitions and claims every site. The logs are read from a barrier; without one, and at a site that it does not
    /// know, from the links' checkpoints.
    ///
    /// # Errors
    /// Those of the databases; `OMS-APPLY-0004` when a higher epoch has claimed a site.
    pub async fn open(
        sites: Vec<SiteConnection>,
        tables: Vec<TopologyTable>,
        links: Vec<LinkCheckpoint>,
        token: ClaimToken,
        from: Option<&[u8]>,
    ) -> Result<Self, Failure> {
        if links
            .iter()
            .any(|link| link.source.max(link.destination) >= sites.len())
        {
            return Err(VerifyError::Internal("a link names an unknown site").into());
        }
        let from = from.map(Barrier::decode).transpose()?.unwrap_or_default();
        let definitions = Box::pin(TopologySchemas::load(sites, tables)).await?;
        let mut opening = Vec::new();
        for site in 0..definitions.sites.len() {
            opening.push(OpenSite::open(&definitions, &links, site, token.clone(), &from));
        }
        let sites = try_join_all(opening).await?;
        Ok(Self {
            untracked: definitions
                .left_out()
                .into_iter()
                .map(|(table, _)| table)
                .collect(),
            definitions: Arc::new(definitions),
            links,
            sites,
            references: ReferenceQueue::default(),
            follows_references: true,
            rows: HashMap::new(),
            copies: HashMap::new(),
            serial: from.serial,
            unnamed_writes: HashMap::new(),
            applied: 0,
            applied_before_rows: 0,
            has_returned_barrier: false,
            is_outdated: false,
            rewound: BTreeSet::new(),
            checked: Instant::now(),
        })
    }

    /// Makes [`Sites::read_logs`] name no suspects, which saves the lookups of children.
    pub fn ignore_children(&mut self) {
        self.follows_references = false;
    }

    /// Returns the positions to which the logs are read, as a barrier.
    ///
    /// # Errors
    /// An internal one if they cannot be encoded.
    pub fn positions(&self) -> Result<Vec<u8>, Failure> {
        let sites = self.sites.iter().zip(&self.definitions.sites);
        let barrier = Barrier {
            serial: self.serial,
            positions: sites
                .map(|(site, connection)| (connection.name.clone(), site.log.position.clone()))
                .collect(),
        };
        serde_json::to_vec(&barrier).map_err(|_| VerifyError::Internal("a barrier cannot be encoded").into())
    }

    /// Returns the writer of the component's records at site 0.
    ///
    /// # Errors
    /// Those of [`Claim::record_writer`].
    pub fn record_writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        self.sites[0].claim.record_writer()
    }

    /// Whether a table was redefined, or a log was purged or went back, so that the sites must be opened again. Until then no barrier
    /// is returned and nothing is corrected. The next opening gets past the cause, from whichever barrier it starts.
    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Returns the sites whose logs were found to have gone back or been replaced since the last call. They may have lost commits.
    pub fn take_rewound(&mut self) -> Vec<SiteId> {
        std::mem::take(&mut self.rewound).into_iter().collect()
    }

    /// Returns the tables that are left out, each with the reason.
    pub fn left_out(&self) -> Vec<(u32, String)> {
        self.definitions.left_out()
    }

    /// Returns the tables that are compared as multisets of rows.
    pub fn keyless_tables(&self) -> Vec<u32> {
        let keyless = self.definitions.shared().filter(|table| table.is_keyless());
        keyless.map(|table| table.number).collect()
    }

    /// Returns a scanner of the tables as they are defined in this opening.
    pub fn scanner(&self) -> TableScanner {
        TableScanner {
            definitions: self.definitions.clone(),
        }
    }

    /// Continues reading all logs. Returns whether tables may have been redefined.
    async fn read_writes(
        &mut self,
        definitions: &TopologySchemas,
        read: &mut LogRead,
    ) -> Result<bool, Failure> {
        let mut reads = Vec::new();
        for site in &mut self.sites {
            reads.push(site.log.read(definitions));
        }
        let parts = try_join_all(reads).await?;
        let mut has_ddl = false;
        for (number, part) in parts.into_iter().enumerate() {
            if part.has_gap {
                let site = &mut self.sites[number];
                site.resumed = Some((self.serial, site.log.position.clone()));
                // The next opening meets the gap before its first barrier.
                self.is_outdated |= self.has_returned_barrier;
            }
            if part.is_rewound {
                self.rewound.insert(number);
            }
            has_ddl |= part.has_ddl;
            read.writes.extend(part.writes);
            read.keyless_writes.extend(part.keyless_writes);
            if self.follows_references {
                read.suspects.extend(part.checked_children);
                self.references.extend(part.references);
            }
            self.untracked.extend(part.untracked);
        }
        Ok(has_ddl)
    }

    /// Asks every site for the children of waiting references, and for theirs in turn. A child that a cascade changed at some sites
    /// only still has the old or the new values at one of them.
    async fn find_suspects(
        &mut self,
        definitions: &TopologySchemas,
        read: &mut LogRead,
    ) -> Result<(), Failure> {
        let mut named = HashSet::new();
        for _ in 0..LOOKUPS_PER_READ {
            let Some((number, values)) = self.references.take(LOOKUP_KEYS) else {
                break;
            };
            let keys = definitions.foreign_keys.all();
            let key = &keys[number];
            let mut lookups = Vec::new();
            for site in &mut self.sites {
                lookups.push(site.lookups.children(definitions, key, &values));
            }
            for children in try_join_all(lookups).await? {
                let Some(children) = children else {
                    self.untracked.insert(key.child);
                    continue;
                };
                read.suspects
                    .extend(children.keys.into_iter().filter(|key| named.insert(row_id(key))));
                for reference in children.references {
                    let child = keys[reference.0].child;
                    if !self.references.follow(reference) {
                        self.untracked.insert(child);
                    }
                }
            }
            if read.suspects.len() >= SUSPECTS_PER_READ {
                break;
            }
        }
        Ok(())
    }

    fn next_barrier(&mut self) -> Result<Vec<u8>, Failure> {
        (self.serial, self.has_returned_barrier) = (self.serial + 1, true);
        for site in &mut self.sites {
            self.untracked.extend(site.log.pass_barrier());
        }
        self.positions()
    }

    async fn read_on(&mut self, definitions: &TopologySchemas) -> Result<LogRead, Failure> {
        let mut read = LogRead::default();
        if !self.is_outdated {
            let mut doubted = BTreeSet::new();
            // The logs wait for the lookups, which bounds the queue.
            if self.references.is_empty() && self.read_writes(definitions, &mut read).await? {
                doubted = definitions.numbers();
            } else if self.checked.elapsed() > RECHECK_INTERVAL {
                doubted.extend(definitions.left_out().into_iter().map(|(table, _)| table));
                self.checked = Instant::now();
            }
            if !doubted.is_empty() && definitions.have_changed(&doubted).await? {
                self.is_outdated = true;
                self.untracked
                    .extend(definitions.left_out().into_iter().map(|(table, _)| table));
            }
        }
        if !self.is_outdated {
            self.find_suspects(definitions, &mut read).await?;
            if self.references.is_empty() && self.sites.iter().all(|site| site.log.is_at_end()) {
                read.barrier = Some(self.next_barrier()?);
            }
        }
        definitions.foreign_keys.add_descendants(&mut self.untracked);
        read.untracked = std::mem::take(&mut self.untracked).into_iter().collect();
        let barrier_serial = self.serial + u64::from(read.barrier.is_none());
        self.unnamed_writes
            .extend(read.untracked.iter().map(|table| (*table, barrier_serial)));
        Ok(read)
    }

    /// Reads some keys at all sites. `None` if their rows at one site take more than `most_bytes`.
    async fn fetch(
        &mut self,
        definitions: &TopologySchemas,
        keys: &[RowKey],
        most_bytes: usize,
    ) -> Result<Option<Vec<FoundRows>>, Failure> {
        let mut by_table: BTreeMap<u32, Vec<WantedRow>> = BTreeMap::new();
        for key in keys {
            let Ok(table) = definitions.table(key.table) else {
                continue;
            };
            match table.key_values(key) {
                Some(values) => by_table
                    .entry(key.table)
                    .or_default()
                    .push((key.identity.clone(), values)),
                None => {
                    self.untracked.insert(key.table);
                }
            }
        }
        let mut reads = Vec::new();
        for site in &mut self.sites {
            reads.push(site.rows.rows(definitions, &by_table, most_bytes));
        }
        Ok(try_join_all(reads).await?.into_iter().collect())
    }

    async fn read_versions(
        &mut self,
        definitions: &TopologySchemas,
        keys: &[RowKey],
    ) -> Result<Vec<Vec<Option<RowVersion>>>, Failure> {
        self.rows.clear();
        self.copies.clear();
        self.applied_before_rows = self.applied;
        let count = self.sites.len();
        let (mut versions, mut room, mut together) = (Vec::new(), ROW_BYTES, LOOKUP_KEYS);
        while versions.len() < keys.len() {
            let part = &keys[versions.len()..keys.len().min(versions.len() + together)];
            let is_required = versions.is_empty() && part.len() == 1;
            let most_bytes = if is_required { usize::MAX } else { room / count };
            let Some(found) = self.fetch(definitions, part, most_bytes).await? else {
                if !versions.is_empty() {
                    break;
                }
                together = part.len().div_ceil(8);
                continue;
            };
            for key in part {
                let table = definitions.table(key.table).ok();
                let Some(table) = table.filter(|table| table.key_values(key).is_some()) else {
                    versions.push(vec![None; count]);
                    continue;
                };
                let id = row_id(key);
                let rows: Vec<Option<Row>> =
                    found.iter().map(|rows| Some(rows.get(&id)?.0.clone())).collect();
                room = room.saturating_sub(rows.iter().flatten().map(Row::size).sum());
                if table.is_keyless() {
                    let copies = found.iter().map(|rows| rows.get(&id).map_or(0, |row| row.1));
                    let copies: Vec<u64> = copies.collect();
                    versions.push(copies.iter().copied().map(RowVersion::of_copies).collect());
                    self.copies.insert(id.clone(), copies);
                    self.rows.insert(id, rows);
                    continue;
                }
                let by_site = rows.iter().enumerate();
                let of_key: Vec<Option<RowVersion>> = by_site
                    .map(|(site, row)| row.as_ref().map(|row| table.version(site, row)))
                    .collect();
                versions.push(of_key);
                self.rows.insert(id, rows);
            }
        }
        Ok(versions)
    }

    /// Finds the parents that a site's rows of the last read lack now, through the foreign keys that all sites have.
    async fn broken_references(
        &mut self,
        definitions: &TopologySchemas,
        site: SiteId,
        keys: &[RowKey],
    ) -> Result<Vec<BrokenReference>, Failure> {
        if site >= self.sites.len() {
            return Err(VerifyError::Internal("the topology has no such site").into());
        }
        let mut broken = Vec::new();
        for (number, foreign_key) in definitions.foreign_keys.all().iter().enumerate() {
            let child = definitions.table(foreign_key.child)?;
            let mut referring = Vec::new();
            for (index, key) in keys.iter().enumerate() {
                if foreign_key.is_everywhere
                    && key.table == foreign_key.child
                    && let Some(row) = self.rows.get(&row_id(key)).and_then(|rows| rows[site].as_ref())
                    && let Some(values) = child.values(site, &foreign_key.columns, row)
                {
                    referring.push((index, number, values));
                }
            }
            let distinct: HashSet<Row> = referring.iter().map(|(_, _, values)| values.clone()).collect();
            let distinct = Vec::from_iter(distinct);
            let parent = definitions.table(foreign_key.parent)?;
            let missing = self.sites[site]
                .lookups
                .missing_parents(parent, foreign_key, &distinct)
                .await?;
            broken.extend(
                referring
                    .into_iter()
                    .filter(|(_, _, values)| missing.contains(values)),
            );
        }
        Ok(broken)
    }

    async fn replace(
        &mut self,
        definitions: &TopologySchemas,
        site: SiteId,
        corrections: &[Correction],
    ) -> Result<CorrectionOutcome, Failure> {
        // A row that was read under an earlier definition may lack columns, and its foreign key may be gone.
        let tables: BTreeSet<u32> = corrections.iter().map(|c| c.key.table).collect();
        if self.is_outdated || definitions.have_changed(&tables).await? {
            self.is_outdated = true;
            return Ok(CorrectionOutcome::Changed(
                corrections.iter().map(|c| c.key.clone()).collect(),
            ));
        }
        // Such a row is not known to be quiet: a link might still add an increment that the correction has written already.
        let mut changed = Vec::new();
        for correction in corrections {
            if self.unnamed_writes.get(&correction.key.table) > Some(&self.applied_before_rows) {
                changed.push(correction.key.clone());
            }
        }
        if !changed.is_empty() {
            return Ok(CorrectionOutcome::Changed(changed));
        }
        let orphans: Vec<RowKey> = corrections
            .iter()
            .filter(|c| c.content_from.is_none())
            .map(|c| c.key.clone())
            .collect();
        let mut broken: HashMap<RowId, Vec<&ForeignKey>> = HashMap::new();
        for (index, number, _) in self.broken_references(definitions, site, &orphans).await? {
            let key = &definitions.foreign_keys.all()[number];
            broken.entry(row_id(&orphans[index])).or_default().push(key);
        }
        let (mut replacements, mut keys) = (Vec::new(), Vec::new());
        let mut references: Vec<ParentReference> = Vec::new();
        for correction in corrections {
            let (id, table) = (row_id(&correction.key), definitions.table(correction.key.table)?);
            let rows = self.rows.get(&id);
            let rows = rows.ok_or(VerifyError::Internal("a correction of a row that was not read"))?;
            let broken = broken.get(&id).map(Vec::as_slice).unwrap_or_default();
            let new = match corrected_row(table, site, correction, rows, broken)? {
                CorrectedRow::Written(from, row) => Some((from, row)),
                CorrectedRow::Deleted => None,
                CorrectedRow::HasParents => {
                    changed.push(correction.key.clone());
                    continue;
                }
            };
            if let Some(old) = &rows[site] {
                let after = new.as_ref().map(|(from, row)| (*from, row));
                let foreign_keys = &definitions.foreign_keys;
                references.extend(foreign_keys.changed_by(table, (site, old), after, &mut self.untracked));
            } else if let Some((from, row)) = &new {
                // A cascade may have taken its children at this site.
                references.extend(definitions.foreign_keys.references_to(table, (*from, row)));
            } else {
                continue;
            }
            let first = definitions.first_pair(table.number);
            let paired = |(from, row): (SiteId, Row)| PairedRow {
                table: u32::try_from(first + from).unwrap_or(u32::MAX),
                row,
            };
            let replacement = RowReplacement {
                expected: rows[site].clone().map(|row| paired((site, row))),
                new: new.map(paired),
                cause: (!definitions.sites[site].is_joining).then_some(recorded_cause(correction.cause)),
            };
            match self.copies.get(&id) {
                Some(copies) => {
                    replacements.extend(copy_replacements(
                        replacement,
                        correction,
                        site,
                        copies,
                        corrections.len(),
                    ));
                }
                None => replacements.push(replacement),
            }
            keys.resize(replacements.len(), &correction.key);
        }
        if !changed.is_empty() {
            return Ok(CorrectionOutcome::Changed(changed));
        }
        let outcome = self.sites[site].corrector.replace(&replacements).await;
        Ok(
            match outcome.map_err(|failure| failure.context(&definitions.sites[site].name))? {
                ReplacementOutcome::Committed => {
                    // Nothing names a row without a key once SET NULL has changed it.
                    let all = definitions.foreign_keys.all();
                    let affected = references.iter().map(|reference| &all[reference.0]);
                    for key in affected.chain(broken.values().flatten().copied()) {
                        if key.sets_null && definitions.table(key.child)?.is_keyless() {
                            self.untracked.insert(key.child);
                        }
                    }
                    // Where the action ran, an orphan has another key, which the lookup may have been too early to find.
                    for key in broken.values().flatten().filter(|key| key.moves_keys) {
                        self.untracked.insert(key.child);
                    }
                    // No action ran, so the children are compared.
                    if self.follows_references {
                        self.references.extend(references);
                    }
                    CorrectionOutcome::Committed
                }
                ReplacementOutcome::Changed(numbers) => {
                    CorrectionOutcome::Changed(numbers.into_iter().map(|n| keys[n].clone()).collect())
                }
                ReplacementOutcome::Blocked { replacement, by } => {
                    let row = keys[replacement].clone();
                    match definitions.table(row.table)?.key_of(site, &by) {
                        Some(by) if by.identity != row.identity => CorrectionOutcome::Blocked { row, by },
                        // An application has inserted the row meanwhile.
                        _ => CorrectionOutcome::Changed(vec![row]),
                    }
                }
            },
        )
    }
}

#[async_trait]
impl Sites for DatabaseSites {
    async fn read_logs(&mut self) -> Result<LogRead, Failure> {
        let definitions = self.definitions.clone();
        match Box::pin(self.read_on(&definitions)).await {
            Ok(read) => Ok(read),
            Err(failure) => Err(definitions.explain(failure).await),
        }
    }

    async fn is_applied(&mut self, barrier: &[u8]) -> Result<bool, Failure> {
        let (barrier, definitions) = (Barrier::decode(barrier)?, self.definitions.clone());
        let (mut targets, mut reads) = (Vec::new(), Vec::new());
        for link in &self.links {
            let target = match &self.sites[link.source].resumed {
                Some((serial, position)) if barrier.serial <= *serial => Some(position),
                _ => barrier.positions.get(&definitions.sites[link.source].name),
            };
            if let Some(target) = target {
                targets.push(target.clone());
                reads.push(applied(&definitions.sites, link));
            }
        }
        let positions = try_join_all(reads).await?;
        let mut links = positions.iter().zip(&targets);
        let is_applied = links.all(|(at, target)| at.as_ref().is_some_and(|at| at >= target));
        if is_applied {
            self.applied = self.applied.max(barrier.serial);
        }
        Ok(is_applied)
    }

    async fn read_rows(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<Option<RowVersion>>>, Failure> {
        let definitions = self.definitions.clone();
        match Box::pin(self.read_versions(&definitions, keys)).await {
            Ok(versions) => Ok(versions),
            Err(failure) => Err(definitions.explain(failure).await),
        }
    }

    async fn missing_parents(
        &mut self,
        site: SiteId,
        keys: &[RowKey],
    ) -> Result<Vec<(RowKey, RowKey)>, Failure> {
        let definitions = self.definitions.clone();
        let broken = match Box::pin(self.broken_references(&definitions, site, keys)).await {
            Ok(broken) => broken,
            Err(failure) => return Err(definitions.explain(failure).await),
        };
        let mut missing = Vec::new();
        for (index, number, values) in broken {
            let key = &definitions.foreign_keys.all()[number];
            missing.push((
                keys[index].clone(),
                key.parent_key(definitions.table(key.parent)?, &values),
            ));
        }
        Ok(missing)
    }

    async fn correct(
        &mut self,
        site: SiteId,
        corrections: &[Correction],
    ) -> Result<CorrectionOutcome, Failure> {
        let definitions = self.definitions.clone();
        match Box::pin(self.replace(&definitions, site, corrections)).await {
            Ok(outcome) => Ok(outcome),
            Err(failure) => Err(definitions.explain(failure).await),
        }
    }
}
