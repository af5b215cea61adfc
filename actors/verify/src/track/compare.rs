//! Compares the source and destination rows of changed keys once, without re-checks.

use super::changed_keys::ChangedKey;
use crate::{
    Side, VerifyError,
    scan::{FetchedRow, LookupKey, ReaderPair, RowFetcher},
};

/// The result of comparing the source and destination rows of one key.
#[derive(Debug, Default)]
pub(super) struct KeyComparison {
    pub(super) equal: bool,
    /// Rows with other keys that a server's collation found for it.
    pub(super) strays: Vec<(Side, FetchedRow)>,
}

/// Reads the rows at both sides. The keys come with their identities.
pub(super) async fn compare(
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
        if digest(&source) == digest(&destination) {
            return KeyComparison {
                equal: true,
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
        KeyComparison { equal, strays }
    });
    Ok(judged.collect())
}
