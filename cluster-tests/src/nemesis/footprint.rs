//! Checks that a node's memory, descriptors and metadata stay flat over a long run.

use std::{fmt, fs, io, path::Path};

use anyhow::{Context as _, ensure};
use oms_testbed::OmsNode;

const MIB: u64 = 1 << 20;
/// Each measure's name, its unit, and the growth that counts as noise beside a quarter of its value.
const MEASURES: [(&str, u64, u64); 3] = [
    ("MiB of memory", MIB, 16 * MIB),
    ("descriptors", 1, 10),
    ("MiB of metadata", MIB, 4 * MIB),
];

/// Samples of one process, in the order of [`MEASURES`].
#[derive(Debug, Clone, Default)]
pub struct Footprint(Vec<[u64; 3]>);

impl Footprint {
    pub(super) fn sample(&mut self, node: &OmsNode) -> anyhow::Result<()> {
        let pid = node.pid().context("the node is not running")?;
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let kib: u64 = line
            .and_then(|line| line.trim().strip_suffix(" kB"))
            .context("no RssAnon")?
            .parse()?;
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.count();
        let metadata = folder_bytes(&node.data().join("meta"))?;

        self.0.push([kib << 10, descriptors as u64, metadata]);
        Ok(())
    }

    /// Fails if a measure has grown from the second quarter of the run to the last. The first is for warming up.
    pub(super) fn ensure_flat(&self) -> anyhow::Result<()> {
        for (measure, (name, _, noise)) in MEASURES.into_iter().enumerate() {
            let [_, early, _, late] = self.medians(measure);
            ensure!(late <= early + early / 4 + noise, "the {name} have grown: {self}");
        }
        Ok(())
    }

    fn medians(&self, measure: usize) -> [u64; 4] {
        std::array::from_fn(|quarter| {
            let samples = &self.0[self.0.len() * quarter / 4..self.0.len() * (quarter + 1) / 4];
            let mut values: Vec<u64> = samples.iter().map(|sample| sample[measure]).collect();
            values.sort_unstable();
            values.get(values.len() / 2).copied().unwrap_or_default()
        })
    }
}

impl fmt::Display for Footprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "medians of the four quarters at the node that was never killed"
        )?;
        for (measure, (name, unit, _)) in MEASURES.into_iter().enumerate() {
            let values = self
                .medians(measure)
                .map(|value| format!("{:.1}", value as f64 / unit as f64));
            write!(f, "; {} {name}", values.join(", "))?;
        }
        Ok(())
    }
}

fn folder_bytes(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        // The node may have removed it since.
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += match metadata.is_dir() {
            true => folder_bytes(&entry.path())?,
            false => metadata.len(),
        };
    }
    Ok(bytes)
}
