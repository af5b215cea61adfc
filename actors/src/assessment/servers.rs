//! Compares the two servers' versions and time zones, and the source's log retention with the time of the copy.

use std::time::Duration;

use oms_connector::DataSource;
use oms_core::{Failure, approximate_duration};
use oms_meta::has_step;
use oms_plan::Findings;
use oms_proto::v1::{Assessment, FindingSeverity, ServerFacts, StepKind, StepState};

use super::Assessor;

pub(super) const RETENTION: &str = "LOG_RETENTION";
/// A cautious rate of a copy, in bytes a second. The real one cannot be known without writing.
const COPY_RATE: u64 = 10_000_000;

pub(super) fn describe(end: &DataSource, facts: &ServerFacts) -> String {
    let address = end.record.connection.as_ref();
    let address = address
        .map(|c| format!("{}:{}", c.host, c.port))
        .unwrap_or_default();
    format!("{} {} at {address}", facts.flavor, facts.version)
}

/// The first two numbers of a version, by which drivers and frameworks choose their SQL.
fn release(version: &str) -> Vec<u32> {
    let numbers = version.split(|c: char| !c.is_ascii_digit());
    numbers.take(2).map_while(|number| number.parse().ok()).collect()
}

pub(super) fn compare(source: &ServerFacts, destination: &ServerFacts, findings: &mut Findings) {
    let title = format!(
        "applications will see the version {} instead of {}",
        destination.version, source.version
    );
    if source.flavor != destination.flavor || release(&destination.version) < release(&source.version) {
        findings
            .entry(FindingSeverity::Warning, "VERSION", &title)
            .action("Drivers and frameworks choose their SQL by it, and some refuse an older one. Connect the application once.");
    } else if source.version != destination.version {
        findings.entry(FindingSeverity::Note, "VERSION", &title);
    }
    if !source.time_zone.is_empty() {
        let title = format!(
            "the default time zone is {} at the source and {} at the destination",
            source.time_zone, destination.time_zone
        );
        findings.entry(FindingSeverity::Note, "TIME_ZONE", &title);
    }
}

/// The user's rate or the cautious one, within the project's limit. 0 stands for none.
fn copy_rate(given: u64, limit: u64) -> u64 {
    let rate = if given == 0 { COPY_RATE } else { given };
    if limit == 0 { rate } else { rate.min(limit) }
}

impl Assessor<'_> {
    pub(super) async fn retention(&self, size: &Assessment, findings: &mut Findings) -> Result<(), Failure> {
        let copies = has_step(&self.spec, StepKind::FullTransfer)
            && self.step(StepKind::FullTransfer) != Some(StepState::Finished);
        if !copies {
            return Ok(());
        }
        let limits = self.spec.full.unwrap_or_default();
        let rate = copy_rate(self.request.copy_bytes_per_second, limits.max_bytes_per_second);
        let by_rows = size.estimated_rows.checked_div(limits.max_rows_per_second);
        let copy = Duration::from_secs(size.estimated_bytes.div_ceil(rate).max(by_rows.unwrap_or(0)));
        let expected = format!(
            "the copy takes about {} at an assumed {} kB/s",
            approximate_duration(copy),
            rate / 1_000
        );
        if !has_step(&self.spec, StepKind::IncrTransfer) {
            findings.entry(FindingSeverity::Note, RETENTION, &expected);
            return Ok(());
        }
        let reader = self.source.reader()?;
        let mut kept = reader.log_retention().await?;
        if kept.age.is_none() && self.source.capabilities().as_of_reads {
            let now = reader.current_position().await?;
            kept.age = reader.kept_for(&now).await?;
        }
        let (is_short, limit) = match (kept.age, kept.bytes) {
            (Some(age), _) => (
                age / 2 < copy,
                format!("keeps its changes for {}", approximate_duration(age)),
            ),
            (None, Some(bytes)) => (
                false,
                format!("keeps at most {} MB of log for a reader", bytes / 1_000_000),
            ),
            (None, None) => (
                false,
                "reports no limit on how long it keeps its changes".to_owned(),
            ),
        };
        let title = format!("{expected}; the source {limit}");
        if is_short {
            findings.entry(FindingSeverity::Warning, RETENTION, &title).action(
                "Keep them for at least twice the time of the copy. Changes are captured meanwhile, but after the loss of a \
                 node they must be read again from where the copy began.",
            );
        } else {
            findings.entry(FindingSeverity::Note, RETENTION, &title);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_given_rate_counts_up_to_the_limit() {
        for (given, limit, rate) in [
            (0, 0, COPY_RATE),
            (0, 5, 5),
            (1 << 30, 0, 1 << 30),
            (9, 5, 5),
            (3, 5, 3),
        ] {
            assert_eq!(copy_rate(given, limit), rate, "{given} {limit}");
        }
    }

    #[test]
    fn an_older_version_or_another_product_is_a_warning() {
        let facts = |flavor: &str, version: &str| ServerFacts {
            flavor: flavor.to_owned(),
            version: version.to_owned(),
            ..ServerFacts::default()
        };
        for (to, expected) in [
            (facts("MySQL", "8.4.1"), FindingSeverity::Note),
            (facts("MySQL", "5.7.44-log"), FindingSeverity::Warning),
            (facts("MariaDB", "10.11.19-MariaDB"), FindingSeverity::Warning),
        ] {
            let mut findings = Findings::default();
            compare(&facts("MySQL", "8.0.33"), &to, &mut findings);
            assert_eq!(findings.into_sorted()[0].severity(), expected, "{to:?}");
        }
    }
}
