//! Compares the source and destination rows of changed keys once, without re-checks.

use std::{collections::HashSet, sync::Arc};

use oms_core::Failure;

use super::{
    ChangeTracker, UntrackedReason,
    changed_keys::{ChangedKey, TableKeys},
};
use crate::{
    ReadRateLimit, Side, VerifyError,
    scan::{FetchedRow, LookupKey, ReadThrottle, ReaderPair, RowFetcher},
};

/// The result of comparing the source and destination rows of one key.
#[derive(Debug, Default)]
pub(super) struct KeyComparison {
    pub(super) equal: bool,
    /// The source has no row with this key.
    pub(super) is_gone: bool,
    /// Rows with other keys that a server's collation found for it.
    pub(super) strays: Vec<(Side, FetchedRow)>,
}

/// Reads the rows at both sides. The keys come with their identities.
async fn compare(
    fetch: RowFetcher<'_>,
    readers: &mut ReaderPair,
    keys: &[(Vec<u8>, ChangedKey)],
    ignore_destination_only: bool,
) -> Result<Vec<KeyComparison>, VerifyError> {
    let wanted = |at: Side| {
        let all = keys
            .iter()
            .map(|(_, c)| LookupKey::new(fetch.rule, fetch.key, c.side, &c.key, at));
        all.collect::<Result<Vec<_>, _>>()
    };
    let (of_source, of_destination) = (wanted(Side::Source)?, wanted(Side::Destination)?);
    let (at_source, at_destination) = futures::try_join!(
        fetch.rows(readers.source.as_mut(), Side::Source, &of_source),
        fetch.rows(readers.destination.as_mut(), Side::Destination, &of_destination),
    )?;
    let found = keys.iter().zip(at_source.into_iter().zip(at_destination));
    let judged = found.map(|((identity, _), (source, destination))| {
        let digest = |found: &Option<FetchedRow>| found.as_ref().map(|f| f.digest);
        let is_gone = source.as_ref().is_none_or(|found| found.identity != *identity);
        if digest(&source) == digest(&destination) {
            return KeyComparison {
                equal: true,
                is_gone,
                ..KeyComparison::default()
            };
        }
        // `a` may find `A` at one side only. That row is not this key's, and is compared under its own.
        let mut strays = Vec::new();
        let mut own = |side: Side, found: Option<FetchedRow>| match found {
            Some(found) if found.identity != *identity => {
                strays.push((side, found));
                None
            }
            found => found.map(|f| f.digest),
        };
        let (source, destination) = (own(Side::Source, source), own(Side::Destination, destination));
        let equal = source == destination || ignore_destination_only && source.is_none();
        KeyComparison {
            equal,
            is_gone,
            strays,
        }
    });
    Ok(judged.collect())
}

impl ChangeTracker {
    /// Compares the keys noted up to a round, and the children of the parents among them; returns their number.
    pub(super) async fn compare_through(&mut self, round: u64) -> Result<usize, Failure> {
        let due = |(place, table): (usize, &TableKeys)| {
            let keys = table
                .keys
                .iter()
                .filter(|(_, c)| c.round.max(c.retry_after) <= round);
            (
                place,
                keys.map(|(i, c)| (i.clone(), c.clone())).collect::<Vec<_>>(),
            )
        };
        let mut due: Vec<_> = self
            .keys
            .iter()
            .map(due)
            .filter(|(_, keys)| !keys.is_empty())
            .collect();
        if due.is_empty() && self.due_parents(round, &mut HashSet::new()).is_empty() {
            return Ok(0);
        }
        // Servers commit in the order of their logs: after this commit, all that the destination's log has shown is visible.
        self.save().await?;
        let mut readers = match self.readers.take() {
            Some(readers) => readers,
            None => ReaderPair::open(self.plan.sides.as_ref()).await?,
        };
        let (mut compared, mut asked) = (0, HashSet::new());
        loop {
            for (place, keys) in std::mem::take(&mut due) {
                compared += keys.len();
                if let Err(error) = self.compare_table(&mut readers, place, &keys).await {
                    readers = self.give_up(place, error).await?;
                }
            }
            let parents = self.due_parents(round, &mut asked);
            if parents.is_empty() {
                break;
            }
            for of_key in parents {
                match self.find_children(&mut readers, &of_key).await {
                    Ok(keys) => due.push((of_key.child, keys)),
                    Err(error) => readers = self.give_up(of_key.child, error).await?,
                }
            }
        }
        self.readers = Some(readers);
        self.untrack_children();
        Ok(compared)
    }

    /// Untracks a table whose rows cannot be read, and opens new readers. Most likely its DDL is still to come in the log; the
    /// verification at rest will decide.
    async fn give_up(&mut self, place: usize, error: VerifyError) -> Result<ReaderPair, VerifyError> {
        if error.ends_run() {
            return Err(error);
        }
        let why = format!("its changed rows cannot be compared: {error}");
        self.keys.untrack(place, &UntrackedReason::NotCompared(why));
        ReaderPair::open(self.plan.sides.as_ref()).await
    }

    async fn compare_table(
        &mut self,
        readers: &mut ReaderPair,
        place: usize,
        keys: &[(Vec<u8>, ChangedKey)],
    ) -> Result<(), VerifyError> {
        let rule = self.rules.get(place).and_then(Option::as_ref);
        let Some((rule, key)) = rule.and_then(|r| Some((r, r.key.as_ref()?))) else {
            return Err(VerifyError::Internal("keys of a table without a key"));
        };
        let (options, pace) = (
            &self.plan.options,
            ReadThrottle::new(ReadRateLimit::default(), Arc::default()),
        );
        let fetch = RowFetcher {
            rule,
            key,
            pace: &pace,
            batch_bytes: options.batch_bytes(),
            with_rows: false,
        };
        let can_be_deleted = self.cascades.can_delete_from(place);
        // An action that is not applied yet does not note the key again, as a logged change would.
        let retry_after = match self.cascades.can_change(place) {
            true => self.round + 1,
            false => 0,
        };
        for part in keys.chunks(options.lookup_keys.max(1)) {
            let compared = compare(fetch, readers, part, options.ignore_destination_only).await?;
            for ((identity, changed), outcome) in part.iter().zip(compared) {
                self.keys.compared(place, identity, outcome.equal, retry_after);
                if can_be_deleted && outcome.is_gone {
                    self.cascades
                        .note_deleted(place, &changed.key, &mut self.keys, changed.round);
                }
                // Once: two keys that find each other's rows would otherwise never count as different.
                for (side, stray) in outcome.strays {
                    if changed.misses > 0 || self.keys.holds(place, &stray.identity) {
                        continue;
                    }
                    let stray_changed = ChangedKey::new(side, stray.key, changed.round);
                    self.keys.note(place, stray.identity, stray_changed);
                }
            }
        }
        Ok(())
    }
}
