//! Opens a Store's change log: reuses the one on this disk, or creates a new one.

use std::{
    io,
    path::{Path, PathBuf},
};

use oms_changelog::{
    ChangeLog, ChangeLogError, LogConfig, LogId, LogOrigin, LogSeq, ReadFrom, RecoveryReport, SegmentLog,
};
use oms_core::{Failure, Position, Source, codes};

use super::StoreSettings;
use crate::{
    ComponentLog,
    change_log::{CONSUMER, failure_of},
};

const START_FILE: &str = "start.json";

/// Opens the log in the Store's directory if it holds what is needed, otherwise begins one there.
///
/// The log must hold every transaction after each of the positions, which come earliest first; without one, as before the Store
/// has a start, nothing. A log that an earlier life of the Store left here and that does not hold this is discarded,
/// but only when the source can still give it. What neither has is no reason to keep the others waiting.
pub(crate) async fn open(
    settings: &StoreSettings,
    needed: &[Position],
    source: &dyn Source,
    log: &ComponentLog,
) -> Result<(SegmentLog, LogId), Failure> {
    let doomed = discarded_path(&settings.dir);
    remove(&doomed).await?;
    if is_of_another_start(settings).await {
        log.warn("the change log on this node is from before capture was restarted; it is discarded");
        discard_unused(&settings.dir).await?;
    }
    let found = SegmentLog::identity(&settings.dir).await.map_err(failure_of)?;
    let mut needed = needed.to_vec();
    // A log that is not this project's is refused when it is opened.
    if let Some(found) = found.filter(|id| id.0.starts_with(&settings.log_family)) {
        // An existing log keeps its start; it is not asked for one.
        let unused = match needed.first() {
            Some(position) => position.clone(),
            None => source.current_position().await?,
        };
        let (segments, recovery) = open_as(settings, found, unused).await?;
        log_recovery(log, &recovery);
        let Some(at) = first_unserved(&segments, &needed, source, log).await? else {
            return Ok((segments, found));
        };
        needed.drain(..at);
        segments.close().await.map_err(failure_of)?;
        drop(segments);
        discard(&settings.dir, &doomed).await?;
    }
    let start = match first_available(&needed, source, log).await? {
        Some(position) => {
            log.info(format!(
                "there is no change log on this node; beginning one at {position}"
            ));
            position
        }
        None => match (&settings.start_position, settings.start_at_us) {
            (Some(text), _) => source.position_named(text).await?,
            (None, Some(time_us)) => match source.position_at(time_us).await {
                // One of several projects asks for too early a time, which its precheck reports.
                Err(failure) if settings.readers.is_some() && is_gone(&failure) => {
                    source.start_position().await?
                }
                found => found?,
            },
            (None, None) => source.start_position().await?,
        },
    };
    begin(settings, start).await
}

/// Opens the log in the Store's directory as it is, without the source. `None`: this node has none of the project's present start.
pub(crate) async fn open_existing(settings: &StoreSettings) -> Result<Option<(SegmentLog, LogId)>, Failure> {
    let found = SegmentLog::identity(&settings.dir).await.map_err(failure_of)?;
    let found = found.filter(|id| id.0.starts_with(&settings.log_family));
    let Some((log_id, start)) = found.zip(settings.start.clone()) else {
        return Ok(None);
    };
    if is_of_another_start(settings).await {
        return Ok(None);
    }
    Ok(Some((open_as(settings, log_id, start).await?.0, log_id)))
}

/// Records the project's start position beside its log.
pub(crate) async fn note_start(settings: &StoreSettings, start: &Position) {
    // A full disk must not keep the log from its readers. Without the file a stale log stops the project.
    if let Err(error) = tokio::fs::write(settings.dir.join(START_FILE), start.encode()).await {
        tracing::warn!(%error, "noting the start of a change log");
    }
}

/// Positions cannot show this: a source that went back gives the same ones again.
async fn is_of_another_start(settings: &StoreSettings) -> bool {
    let noted = tokio::fs::read_to_string(settings.dir.join(START_FILE)).await;
    let noted = noted.ok().and_then(|text| Position::decode(&text).ok());
    let is_ours = |id: Option<LogId>| id.is_some_and(|id| id.0.starts_with(&settings.log_family));
    noted
        .zip(settings.start.as_ref())
        .is_some_and(|(noted, start)| noted != *start)
        && SegmentLog::identity(&settings.dir).await.is_ok_and(is_ours)
}

/// Begins a log where none is.
async fn begin(settings: &StoreSettings, start: Position) -> Result<(SegmentLog, LogId), Failure> {
    let log_id = new_id(settings.log_family);
    let (segments, _) = open_as(settings, log_id, start).await?;
    // Nothing may be removed before incremental synchronization has said what it needs.
    let consumers = match &settings.readers {
        Some(readers) => readers.now().needs.into_keys().collect(),
        None => vec![CONSUMER.to_owned()],
    };
    for consumer in consumers {
        segments
            .set_low_watermark(&consumer, LogSeq::FIRST)
            .await
            .map_err(failure_of)?;
    }
    Ok((segments, log_id))
}

/// Begins a log at the present in place of one whose continuation the source has lost.
pub(crate) async fn recreate(
    settings: &StoreSettings,
    segments: SegmentLog,
    source: &dyn Source,
) -> Result<(SegmentLog, LogId), Failure> {
    let now = source.start_position().await?;
    segments.close().await.map_err(failure_of)?;
    drop(segments);
    discard(&settings.dir, &discarded_path(&settings.dir)).await?;
    begin(settings, now).await
}

/// Which of the positions a log does not serve although the source can: the first, for which another log is to be begun.
async fn first_unserved(
    segments: &SegmentLog,
    needed: &[Position],
    source: &dyn Source,
    log: &ComponentLog,
) -> Result<Option<usize>, Failure> {
    for (at, position) in needed.iter().enumerate() {
        let Some(why) = missing_reason(segments, position).await? else {
            // Such a log is of no use, even if the source has lost the position.
            if is_inside_cycle(segments, position).await {
                log.warn(
                    "no polling cycle of the change log on this node ends at what is needed; it is discarded",
                );
                return Ok(Some(at));
            }
            continue;
        };
        match source.check_position(position).await {
            Ok(()) => {
                log.warn(format!("the change log on this node {why}; it is discarded"));
                return Ok(Some(at));
            }
            Err(failure) if is_gone(&failure) => log.warn(format!(
                "the change log on this node {why}; it is kept, because the source cannot give what is missing: {failure}"
            )),
            Err(failure) => return Err(failure),
        }
    }
    Ok(None)
}

async fn is_inside_cycle(log: &SegmentLog, position: &Position) -> bool {
    position.ends_polling_cycle()
        && matches!(
            log.open_reader(ReadFrom::Position(position.clone())).await,
            Err(ChangeLogError::PositionUnknown { .. })
        )
}

/// The first of the positions from which the source can give its log. The last one is not asked about: capture says what is
/// wrong with it.
async fn first_available(
    needed: &[Position],
    source: &dyn Source,
    log: &ComponentLog,
) -> Result<Option<Position>, Failure> {
    let Some((last, others)) = needed.split_last() else {
        return Ok(None);
    };
    for position in others {
        match source.check_position(position).await {
            Ok(()) => return Ok(Some(position.clone())),
            Err(failure) if is_gone(&failure) => log.warn(format!(
                "the log begins without what a reader of it needs: {failure}"
            )),
            Err(failure) => return Err(failure),
        }
    }
    Ok(Some(last.clone()))
}

/// An identity that no other log has, also not one of the same epoch whose disk was lost.
fn new_id(family: [u8; 8]) -> LogId {
    let mut id = [0; 16];
    let (ours, random) = id.split_at_mut(8);
    ours.copy_from_slice(&family);
    random.copy_from_slice(&rand::random::<[u8; 8]>());
    LogId(id)
}

async fn open_as(
    settings: &StoreSettings,
    log_id: LogId,
    start_position: Position,
) -> Result<(SegmentLog, RecoveryReport), Failure> {
    let config = LogConfig {
        reserve_bytes: settings.reserve_bytes,
        ..LogConfig::new(&settings.dir)
    };
    let origin = LogOrigin {
        log_id,
        start_position,
    };
    SegmentLog::open(config, origin).await.map_err(failure_of)
}

fn log_recovery(log: &ComponentLog, recovery: &RecoveryReport) {
    if recovery.torn_bytes > 0 {
        log.warn(format!("cut off a torn end of {} bytes", recovery.torn_bytes));
    }
}

/// The reason, if any, why the log lacks changes after the position or has not reached it. The log's own look-up
/// decides, so that a reader that asks for the position later gets the same answer.
pub(crate) async fn missing_reason(
    log: &dyn ChangeLog,
    needed: &Position,
) -> Result<Option<&'static str>, Failure> {
    match log.open_reader(ReadFrom::Behind(needed.clone())).await {
        Ok(_) => Ok(None),
        Err(ChangeLogError::PositionPurged { .. }) => Ok(Some("does not reach back to what is needed")),
        Err(ChangeLogError::PositionAhead { .. }) => Ok(Some("ends before what is needed")),
        Err(ChangeLogError::PositionUnknown { .. }) => Ok(Some("is of another history of the source")),
        Err(error) => Err(failure_of(error)),
    }
}

/// The source says for certain that it cannot be read from there.
pub(crate) fn is_gone(failure: &Failure) -> bool {
    failure.code() == codes::src::SERVER_CHANGED || is_lost(failure)
}

/// Whether the source has definitely lost the changes after a position.
pub(crate) fn is_lost(failure: &Failure) -> bool {
    [
        codes::src::LOG_PURGED,
        codes::src::REDEFINED,
        codes::src::LOG_DIVERGED,
    ]
    .contains(&failure.code())
}

/// The name under which a discarded log waits for its removal.
fn discarded_path(dir: &Path) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_owned();
    name.push(".discarded");
    dir.with_file_name(name)
}

/// Takes a directory away as a whole first: what a crash leaves of it is never taken for a log.
async fn discard(dir: &Path, doomed: &Path) -> Result<(), Failure> {
    let (from, to) = (dir.to_owned(), doomed.to_owned());
    let moved = tokio::task::spawn_blocking(move || {
        std::fs::rename(&from, &to)?;
        match to.parent() {
            Some(parent) => std::fs::File::open(parent)?.sync_all(),
            None => Ok(()),
        }
    });
    moved
        .await
        .map_err(|e| Failure::new(codes::store::INTERNAL, e.to_string()))?
        .map_err(|e| io_failure(dir, &e))?;
    remove(doomed).await
}

/// Removes a log that is not open. A Store that comes meanwhile finds it in use, and then gone.
pub(crate) async fn discard_unused(dir: &Path) -> Result<(), Failure> {
    let doomed = discarded_path(dir);
    remove(&doomed).await?;
    let path = dir.join("lock");
    let lock = match std::fs::OpenOptions::new().write(true).open(&path) {
        Ok(lock) => lock,
        // Nothing of a log is there.
        Err(e) if e.kind() == io::ErrorKind::NotFound => return remove(dir).await,
        Err(e) => return Err(io_failure(&path, &e)),
    };
    lock.try_lock().map_err(|_| {
        let message = format!("the change log {} is in use", dir.display());
        Failure::new(codes::store::IN_USE, message)
    })?;
    discard(dir, &doomed).await
}

/// Removes the Store's directory and what was left of an earlier one. Idempotent.
pub(crate) async fn remove_all(dir: &Path) -> Result<(), Failure> {
    remove(&discarded_path(dir)).await?;
    remove(dir).await
}

async fn remove(dir: &Path) -> Result<(), Failure> {
    match tokio::fs::remove_dir_all(dir).await {
        Ok(()) => Ok(()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(io_failure(dir, &e)),
    }
}

fn io_failure(dir: &Path, error: &io::Error) -> Failure {
    Failure::new(
        codes::store::IO,
        format!("cannot remove {}: {error}", dir.display()),
    )
}
