//! Keeps the blockers of an assessment in the directory of its migration, so that the switchover can repeat them.

use std::{fs, io, path::Path};

use oms_proto::v1::{Assessment, Finding, FindingSeverity};
use serde::{Deserialize, Serialize};

use super::report;
use crate::{
    error::CliError,
    output::{Output, amount, timestamp},
};

const FILE: &str = "blockers.json";

#[derive(Serialize, Deserialize)]
struct SavedBlockers {
    /// The servers and databases that were assessed.
    route: String,
    at_ms: i64,
    findings: Vec<Finding>,
}

fn load(data_dir: &Path, route: &str) -> Option<SavedBlockers> {
    let saved: SavedBlockers = serde_json::from_slice(&fs::read(data_dir.join(FILE)).ok()?).ok()?;

    (saved.route == route).then_some(saved)
}

/// Replaces the saved blockers. An assessment without any creates no directory.
pub(super) fn save(data_dir: &Path, route: &str, assessment: &Assessment) -> io::Result<()> {
    let mut findings = assessment.findings.clone();
    findings.retain(|finding| finding.severity() == FindingSeverity::Blocker);
    if findings.is_empty() {
        return load(data_dir, route).map_or(Ok(()), |_| fs::remove_file(data_dir.join(FILE)));
    }

    let saved = SavedBlockers {
        route: route.to_owned(),
        at_ms: assessment.at_ms,
        findings,
    };
    fs::create_dir_all(data_dir)?;
    fs::write(data_dir.join(FILE), serde_json::to_vec(&saved)?)
}

/// Warns of the blockers that the last assessment of this route has found.
pub(crate) fn repeat(data_dir: &Path, route: &str, out: &Output) -> Result<(), CliError> {
    let Some(saved) = load(data_dir, route) else {
        return Ok(());
    };

    let mut lines = vec![format!(
        "`omsnode assess` found {} at {}. A switchover removes none; assess again if you have fixed them",
        amount(saved.findings.len() as u64, "blocker"),
        timestamp(saved.at_ms)
    )];
    for finding in &saved.findings {
        report::add(finding, &mut lines);
    }
    out.warning(&lines.join("\n"))
}
