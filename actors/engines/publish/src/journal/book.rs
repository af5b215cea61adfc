//! Reads a component's journal from the brokers, claims it and appends to it.

use std::{
    sync::Arc,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use oms_core::{ClaimNumber, Epoch, Failure, codes};
use tokio::sync::Mutex;

use super::{
    Partition,
    record::{ClaimStamp, JournalEntries, JournalRecord, NO_BASE_OFFSET, apply, fold, whole},
};

/// Changes of so many bytes may follow a complete state, or as many as that has itself.
const CHANGE_BYTES_PER_STATE: usize = 64 << 10;
/// A change of more is written as a complete state, which may have parts.
const MAX_CHANGE_BYTES: usize = 256 << 10;
/// A complete state is written again after this time, so that brokers do not remove it as old while changes follow it.
const RENEWED_AFTER: Duration = Duration::from_secs(3_600);
/// How long an owner sends on without looking whether another has claimed. Much less than a node's lease.
const CLAIM_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Records that are looked at for the latest one.
const TAIL_RECORDS: i64 = 32;
/// How often somebody else may claim between our reading and our writing.
const MAX_CLAIM_ATTEMPTS: u32 = 8;

/// The state read from a journal.
#[derive(Clone, Debug)]
pub struct JournalState {
    /// The claim that wrote last.
    pub by: ClaimStamp,
    /// The journal's entries by name.
    pub entries: JournalEntries,
    /// Where the next record goes, and where the latest complete state begins.
    next: i64,
    base: i64,
}

/// Reads the valid records from an offset on, and the offset after the last record.
async fn records_from(
    partition: &dyn Partition,
    mut from: i64,
) -> Result<(Vec<JournalRecord>, i64), Failure> {
    let mut records = Vec::new();
    while let Some((messages, next)) = partition.read(from).await? {
        for (offset, body) in messages {
            let record: JournalRecord = serde_json::from_slice(&body).map_err(|_| {
                let what = format!("topic `{}` has a record that cannot be read", partition.topic());
                Failure::new(codes::apply::INTERNAL, what)
            })?;
            if record.at == offset {
                records.push(record);
            }
        }
        from = next;
    }
    Ok((records, from))
}

/// Reads what a journal says.
pub async fn read(partition: &dyn Partition) -> Result<JournalState, Failure> {
    let (first, end) = partition.bounds().await?;
    let first = first.max(0);
    let mut reach = TAIL_RECORDS;
    loop {
        let from = (end - reach).max(first);
        let (records, next) = records_from(partition, from).await?;
        let Some(last) = records.last() else {
            if from > first {
                reach = reach.saturating_mul(8);
                continue;
            }
            return Ok(JournalState {
                by: ClaimStamp::default(),
                entries: JournalEntries::new(),
                next,
                base: NO_BASE_OFFSET,
            });
        };
        let (base, by) = (last.base, last.by);
        let (records, next) = if base == NO_BASE_OFFSET || base < first {
            // The brokers have removed it as old, or it was never completed.
            (Vec::new(), next)
        } else if base >= from {
            (records.into_iter().filter(|r| r.at >= base).collect(), next)
        } else {
            records_from(partition, base).await?
        };
        // Records that came meanwhile are read, too.
        let by = records.last().map_or(by, |r| r.by);
        let base = records.last().map_or(NO_BASE_OFFSET, |r| r.base);
        return Ok(JournalState {
            by,
            entries: fold(records),
            next,
            base,
        });
    }
}

/// Appends to a journal under a claim. Stops writing once it finds a later claim.
#[derive(Debug)]
pub struct JournalWriter {
    partition: Arc<dyn Partition>,
    by: ClaimStamp,
    /// One record at a time.
    pages: Mutex<WriterState>,
}

#[derive(Debug)]
struct WriterState {
    entries: JournalEntries,
    next: i64,
    base: i64,
    /// Bytes of the latest complete state, and of the changes after it.
    size: usize,
    changes: usize,
    renewed: Instant,
    /// When nobody else had claimed.
    sure: Instant,
    /// Whether a record's fate is not known: the next claim settles it.
    void: bool,
}

/// Why a record is not there.
enum AppendError {
    /// Somebody else wrote before us.
    Overtaken,
    Failed(Failure),
}

impl JournalWriter {
    /// Claims, on top of what the journal says.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when a higher epoch has claimed.
    pub async fn claim(
        partition: Arc<dyn Partition>,
        mut kept: JournalState,
        epoch: Epoch,
    ) -> Result<Self, Failure> {
        for _ in 0..MAX_CLAIM_ATTEMPTS {
            if kept.by.epoch > epoch {
                return Err(fenced(kept.by));
            }
            // Consumers compare claims, so one must be above earlier ones also when the journal has forgotten those.
            let number = if kept.by.epoch == epoch {
                kept.by.number.0.saturating_add(1).max(now_ms())
            } else {
                now_ms()
            };
            let now = Instant::now();
            let mut pages = WriterState {
                entries: kept.entries,
                next: kept.next,
                base: kept.base,
                size: 0,
                changes: 0,
                renewed: now,
                sure: now,
                void: false,
            };
            let by = ClaimStamp {
                epoch,
                number: ClaimNumber(number),
            };
            match write_whole(&*partition, by, &mut pages).await {
                Ok(()) => {
                    return Ok(Self {
                        partition,
                        by,
                        pages: Mutex::new(pages),
                    });
                }
                Err(AppendError::Failed(failure)) => return Err(failure),
                Err(AppendError::Overtaken) => kept = read(&*partition).await?,
            }
        }
        let what = "others claim or write at the same time";
        Err(Failure::new(codes::dst::TRANSIENT, what))
    }

    /// The claim that this writer holds.
    pub fn by(&self) -> ClaimStamp {
        self.by
    }

    /// The entries as they are now.
    pub async fn entries(&self) -> JournalEntries {
        self.pages.lock().await.entries.clone()
    }

    /// Why nothing more can be written.
    async fn write_refusal(&self) -> Failure {
        match read(&*self.partition).await {
            Ok(now) if now.by != self.by => fenced(now.by),
            // A former owner interfered, or a record of ours was not answered.
            Ok(_) => Failure::new(codes::dst::TRANSIENT, "a record may not be there: claim again"),
            Err(failure) => failure,
        }
    }

    /// Confirms that there is no newer claim, unless that was confirmed recently.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when somebody has.
    pub async fn confirm(&self) -> Result<(), Failure> {
        let mut pages = self.pages.lock().await;
        if pages.void {
            drop(pages);
            return Err(self.write_refusal().await);
        }
        if pages.sure.elapsed() < CLAIM_CHECK_INTERVAL {
            return Ok(());
        }
        let asked = Instant::now();
        // Readers may see less than was written, never more.
        if self.partition.end().await? > pages.next {
            pages.void = true;
            drop(pages);
            return Err(self.write_refusal().await);
        }
        pages.sure = asked;
        Ok(())
    }

    /// Writes entries, all or none; `None` removes one.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when somebody else has claimed; `OMS-APPLY-0005` when it may or may not be written.
    pub async fn write(&self, set: Vec<(String, Option<String>)>) -> Result<(), Failure> {
        let mut pages = self.pages.lock().await;
        if pages.void {
            drop(pages);
            return Err(self.write_refusal().await);
        }
        let size: usize = set
            .iter()
            .map(|(n, v)| n.len() + v.as_ref().map_or(0, String::len))
            .sum();
        apply(&mut pages.entries, set.iter().cloned());
        let full = pages.changes + size > CHANGE_BYTES_PER_STATE.max(pages.size);
        let asked = Instant::now();
        // Until it is known to be written.
        pages.void = true;
        let written = if full || size > MAX_CHANGE_BYTES || pages.renewed.elapsed() > RENEWED_AFTER {
            write_whole(&*self.partition, self.by, &mut pages).await
        } else {
            pages.changes += size;
            let record = JournalRecord {
                at: pages.next,
                base: pages.base,
                by: self.by,
                part: None,
                set: set.into_iter().collect(),
            };
            append(&*self.partition, &mut pages, &record).await
        };
        match written {
            Ok(()) => {
                pages.void = false;
                pages.sure = asked;
                Ok(())
            }
            Err(AppendError::Overtaken) => {
                drop(pages);
                Err(self.write_refusal().await)
            }
            Err(AppendError::Failed(failure)) if failure.is_transient() => {
                let what = failure.detail().to_owned();
                Err(Failure::new(codes::apply::COMMIT_UNKNOWN, what).with_source(failure))
            }
            Err(AppendError::Failed(failure)) => Err(failure),
        }
    }
}

fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |t| u64::try_from(t.as_millis()).unwrap_or(u64::MAX))
}

fn fenced(by: ClaimStamp) -> Failure {
    Failure::new(codes::apply::FENCED, format!("claimed as {by}"))
}

async fn write_whole(
    partition: &dyn Partition,
    by: ClaimStamp,
    pages: &mut WriterState,
) -> Result<(), AppendError> {
    let base = pages.next;
    for record in whole(&pages.entries, by, pages.next, pages.base) {
        append(partition, pages, &record).await?;
    }
    pages.base = base;
    pages.size = pages.entries.iter().map(|(n, v)| n.len() + v.len()).sum();
    pages.changes = 0;
    pages.renewed = Instant::now();
    Ok(())
}

async fn append(
    partition: &dyn Partition,
    pages: &mut WriterState,
    record: &JournalRecord,
) -> Result<(), AppendError> {
    let body = serde_json::to_vec(record)
        .map_err(|e| Failure::new(codes::apply::INTERNAL, "writing a record").with_source(e))
        .map_err(AppendError::Failed)?;
    let place = partition
        .append(record.by, record.at, body.into())
        .await
        .map_err(AppendError::Failed)?;
    if place != pages.next {
        return Err(AppendError::Overtaken);
    }
    pages.next += 1;
    Ok(())
}
