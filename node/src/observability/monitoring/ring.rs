//! A fixed-size round-robin file that stores the means of several time series at three resolutions.
//!
//! Each resolution is a ring of slots, and a timestamp maps to one slot in each. A slot holds the number of its step
//! since 1970 (8 bytes), then for each series a mean (`f32`) and its count of samples (`u32`), all little-endian. A
//! slot with another step number is empty.

use std::{fs::File, io, os::unix::fs::FileExt as _, path::Path};

use oms_proto::v1::Point;

/// Series of a file.
pub(super) const SERIES: usize = 6;
const SLOT_BYTES: usize = 8 + SERIES * 8;
/// Step in milliseconds, and slots: a little more than an hour, a day and seven days.
const RINGS: [(i64, i64); 3] = [(10_000, 372), (60_000, 1_450), (600_000, 1_010)];

/// One sample of each series; `None`: it was not seen.
pub(super) type Sample = [Option<f64>; SERIES];

#[derive(Clone, Copy)]
struct Ring {
    step_ms: i64,
    slots: i64,
    /// Slots of the file before its own.
    first: i64,
}

fn rings() -> [Ring; 3] {
    let mut next = 0;
    RINGS.map(|(step_ms, slots)| {
        next += slots;
        Ring {
            step_ms,
            slots,
            first: next - slots,
        }
    })
}

impl Ring {
    fn offset(self, step: i64) -> u64 {
        (self.first + step.rem_euclid(self.slots)).unsigned_abs() * SLOT_BYTES as u64
    }

    /// Mean and count of each series.
    fn read(self, file: &File, step: i64) -> io::Result<[(f32, u32); SERIES]> {
        // Bytes beyond the end of the file stay zero.
        let mut bytes = [0; SLOT_BYTES];
        file.read_at(&mut bytes, self.offset(step))?;
        let mut means = [(0.0, 0); SERIES];
        if let Some((number, rest)) = bytes.split_first_chunk::<8>()
            && i64::from_le_bytes(*number) == step
        {
            for (mean, [a, b, c, d, count @ ..]) in means.iter_mut().zip(rest.as_chunks::<8>().0) {
                *mean = (f32::from_le_bytes([*a, *b, *c, *d]), u32::from_le_bytes(*count));
            }
        }
        Ok(means)
    }
}

/// Adds a sample to its slots. Not synced: a crash of the machine may lose the last ones.
pub(super) fn record(path: &Path, at_ms: i64, sample: &Sample) -> io::Result<()> {
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    for ring in rings() {
        let step = at_ms.div_euclid(ring.step_ms);
        let mut bytes = step.to_le_bytes().to_vec();
        for ((mut mean, mut count), value) in ring.read(&file, step)?.into_iter().zip(sample) {
            if let Some(value) = value {
                count = count.saturating_add(1);
                mean += (*value as f32 - mean) / count as f32;
            }
            bytes.extend(mean.to_le_bytes().into_iter().chain(count.to_le_bytes()));
        }
        file.write_all_at(&bytes, ring.offset(step))?;
    }
    Ok(())
}

/// The finest ring that reaches back to a time, or the coarsest.
fn ring_for(from_ms: i64, now_ms: i64) -> Ring {
    let all @ [.., coarsest] = rings();
    all.into_iter()
        .find(|ring| now_ms.saturating_sub(from_ms) < ring.step_ms * (ring.slots - 1))
        .unwrap_or(coarsest)
}

/// The time between the points that [`read`] gives.
pub(super) fn step_ms(from_ms: i64, now_ms: i64) -> u64 {
    ring_for(from_ms, now_ms).step_ms.unsigned_abs()
}

/// The points of each series between two times; none if there is no such file.
pub(super) fn read(path: &Path, from_ms: i64, to_ms: i64, now_ms: i64) -> io::Result<[Vec<Point>; SERIES]> {
    let (ring, mut series) = (ring_for(from_ms, now_ms), <[Vec<Point>; SERIES]>::default());
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(series),
        file => file?,
    };
    let [from, to, now] = [from_ms, to_ms, now_ms].map(|ms| ms.div_euclid(ring.step_ms));
    for step in from.max(now - ring.slots + 1)..=to.min(now) {
        for (points, (mean, count)) in series.iter_mut().zip(ring.read(&file, step)?) {
            points.extend((count > 0).then_some(Point {
                at_ms: step * ring.step_ms,
                value: mean.into(),
            }));
        }
    }
    Ok(series)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn seven_days_are_kept_in_fixed_room_and_downsampled() {
        let dir = tempfile::tempdir().unwrap();
        let (path, start) = (dir.path().join("series"), 480_000 * HOUR);
        let end = start + 9 * 24 * HOUR;
        let times = (start..end - HOUR)
            .step_by(300_000)
            .chain((end - HOUR..end).step_by(10_000));
        for (number, at_ms) in times.enumerate() {
            record(
                &path,
                at_ms,
                &[Some((number % 2 * 10) as f64), None, None, None, None, Some(7.0)],
            )
            .unwrap();
        }
        assert!(std::fs::metadata(&path).unwrap().len() <= 160_000);
        let since = |ago: i64| (step_ms(end - ago, end), read(&path, end - ago, end, end).unwrap());

        let (step, [changing, unseen, .., constant]) = since(HOUR);
        assert_eq!((step, changing.len(), unseen.len()), (10_000, 360, 0));
        assert!(changing[0].value != changing[1].value && constant.iter().all(|p| p.value == 7.0));
        assert_eq!(since(24 * HOUR).0, 60_000);
        let (step, [means, ..]) = since(30 * 24 * HOUR);
        assert_eq!((step, means.len()), (600_000, 1_009));
        assert!(means[0].at_ms <= end - 7 * 24 * HOUR && means.iter().all(|p| (p.value - 5.0).abs() < 0.01));

        let later = end + 2 * HOUR;
        assert!(
            read(&path, later - HOUR, later, later).unwrap()[0].is_empty(),
            "old slots are no new points"
        );
    }
}
