//! How many lanes work, and how much each commits at once.

use std::time::Duration;

use tokio::time::Instant;

use super::{CommitOrder, Setback, SyncConfig};
use crate::{ClimbConfig, Climber, Sample, Strain};

/// A batch is at most so many times as large as one that went well.
const GROWTH: f64 = 4.0;

/// A batch is whole when it has reached either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchSize {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

/// A destination transaction that was committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timed {
    pub(super) transactions: usize,
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) took: Duration,
}

/// Follows what the destination does with batches. Nothing here bears on what is written.
#[derive(Debug)]
pub(super) struct Pace<'a> {
    config: &'a SyncConfig,
    setback: &'a Setback,
    climber: Option<Climber>,
    /// The size of a batch, in multiples of the configured one.
    scale: f64,
    /// How many lanes have work, and since when that is not counted.
    busy: (usize, Instant),
    stretch: Stretch,
}

/// What becomes one sample. Times are in seconds.
#[derive(Debug, Default)]
struct Stretch {
    /// There was a backlog when it began.
    saturated: bool,
    length: f64,
    /// For how long lanes had work, summed.
    worked: f64,
    /// Of the batches that were committed.
    rows: u64,
    took: f64,
    strain: Strain,
}

impl<'a> Pace<'a> {
    pub(super) fn new(config: &'a SyncConfig, setback: &'a Setback) -> Self {
        let climber = config.climb.as_ref().map(|climb| {
            let failed = setback.lanes();
            let mut climber = Climber::new(ClimbConfig {
                most: climb.most.min(config.lanes as usize),
                start: failed.unwrap_or(climb.start),
                ..climb.clone()
            });
            if failed.is_some() {
                climber.ease();
            }
            climber
        });
        Self {
            config,
            setback,
            climber,
            scale: 1.0,
            busy: (0, Instant::now()),
            stretch: Stretch::default(),
        }
    }

    /// How many lanes are to be given work; at least 1.
    pub(super) fn lanes(&self) -> usize {
        self.climber
            .as_ref()
            .map_or(self.config.lanes.max(1) as usize, Climber::level)
    }

    pub(super) fn batch(&self) -> BatchSize {
        let scaled = |least: usize| (least as f64 * self.scale) as usize;
        BatchSize {
            rows: scaled(self.config.batch_rows),
            bytes: scaled(self.config.batch_bytes),
        }
    }

    /// The destination has failed in a way that may pass.
    pub(super) fn failed(&self) {
        self.setback.note(self.lanes());
    }

    /// So many lanes have work from now on.
    pub(super) fn occupied(&mut self, lanes: usize) {
        if lanes != self.busy.0 {
            self.count_time();
            self.busy.0 = lanes;
        }
    }

    fn count_time(&mut self) {
        let now = Instant::now();
        let passed = (now - std::mem::replace(&mut self.busy.1, now)).as_secs_f64();
        self.stretch.length += passed;
        self.stretch.worked += passed * self.busy.0 as f64;
    }

    pub(super) fn committed(&mut self, batch: Timed) {
        let config = self.config;
        let scale = f64::max(
            batch.rows as f64 / config.batch_rows.max(1) as f64,
            batch.bytes as f64 / config.batch_bytes.max(1) as f64,
        );
        // A source transaction that is larger than a batch may take as much longer.
        let each = scale / batch.transactions.max(1) as f64;
        let strain = Strain::of_batch(batch.took.div_f64((each / self.scale).max(1.0)));
        self.stretch.strain = self.stretch.strain.max(strain);
        self.stretch.rows += batch.rows;
        self.stretch.took += batch.took.as_secs_f64();

        // In strict order the time is mostly that of waiting for other lanes.
        let adapts = config.commit_order == CommitOrder::Relaxed && self.setback.lanes().is_none();
        let Some(wanted) = config.batch_time.filter(|_| adapts) else {
            return;
        };
        let fitting = scale * wanted.div_duration_f64(batch.took).min(GROWTH);
        if batch.took > wanted {
            self.scale = self.scale.min(fitting).max(1.0);
        } else if scale >= self.scale / 2.0 {
            // What is read ahead has to be enough for every lane, and for one batch more.
            let ahead = f64::min(
                config.window as f64 / batch.transactions as f64,
                config.memory_bytes as f64 / batch.bytes as f64,
            );
            let share = scale * ahead / (self.lanes() + 1) as f64;
            self.scale = self.scale.max(fitting).min(share).max(1.0);
        }
    }

    /// Called at intervals; `saturated`: the lanes have as much to do as they can take.
    pub(super) fn look(&mut self, saturated: bool) {
        self.count_time();
        let Some(climber) = &mut self.climber else { return };
        let seen = &self.stretch;
        if seen.strain == Strain::Ease {
            climber.ease();
        } else if seen.saturated && saturated {
            // A batch may take longer than an interval. So the stretch goes on until most of its work is committed, and
            // throughput is that of a lane at work times the lanes that were at work.
            if seen.took <= seen.worked * 0.75 {
                return;
            }
            climber.observe(Sample {
                throughput: seen.rows as f64 / seen.took * seen.worked / seen.length,
                strain: seen.strain,
            });
        }
        self.stretch = Stretch {
            saturated,
            ..Stretch::default()
        };
    }
}
