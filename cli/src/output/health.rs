//! Formats a project's health as the server reports it.

use oms_proto::v1::{ChangeDetection, DetectionMethod, Health, HealthState, LocalizedText, Verdict};

use super::{Table, TimeFormatter, actions, duration_ms};

fn english(text: Option<&LocalizedText>) -> &str {
    text.map_or("", |text| text.en.as_str())
}

/// The lag; empty if it is not known.
pub(crate) fn lag(health: &Health) -> String {
    health.lag_ms.map(duration_ms).unwrap_or_default()
}

/// The percentage of the running step with the time left; empty if they are not known.
pub(crate) fn completion(health: &Health) -> String {
    match (health.percent, health.eta_seconds) {
        (Some(percent), Some(seconds)) => {
            format!("{percent}%, {} left", duration_ms(seconds.saturating_mul(1000)))
        }
        (Some(percent), None) => format!("{percent}%"),
        (None, _) => String::new(),
    }
}

/// The verdict; empty if the project was never verified.
pub(crate) fn verdict(health: &Health) -> &'static str {
    match health.verdict() {
        Verdict::Unspecified => "",
        known => known.name(),
    }
}

/// The method of polling, with the reason for scanning. Empty for a method of a later release.
fn detection_method(detection: &ChangeDetection) -> String {
    match detection.method() {
        DetectionMethod::RedoLog => "redo log".to_owned(),
        DetectionMethod::Transactions => "redo log: transactions".to_owned(),
        DetectionMethod::Scanning => format!("scanning: {}", detection.reason),
        DetectionMethod::Unspecified => String::new(),
    }
}

/// For how long writes have been stopped at this time, if they are.
fn stopped_for(health: &Health, now_ms: i64) -> Option<String> {
    let ms = u64::try_from(now_ms.saturating_sub(health.writes_stopped_at_ms)).unwrap_or_default();
    (health.writes_stopped_at_ms != 0).then(|| duration_ms(ms / 1000 * 1000))
}

/// The state, with the clock of stopped writes.
pub(crate) fn state(health: &Health, now_ms: i64) -> String {
    let name = health.state().name();
    match stopped_for(health, now_ms) {
        Some(clock) => format!("{name}, writes stopped for {clock}"),
        None => name.to_owned(),
    }
}

/// All but the failure and the actions, in one line.
pub(crate) fn line(health: &Health, now_ms: i64) -> String {
    let mut parts = vec![state(health, now_ms), english(health.summary.as_ref()).to_owned()];
    parts.extend(health.lag_ms.map(|ms| format!("lag {}", duration_ms(ms))));
    parts.push(completion(health));
    if health.verdict() != Verdict::Unspecified {
        parts.push(format!("verdict {}", verdict(health)));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("  ")
}

/// Adds all but the failure and the actions to a list of properties.
pub(crate) fn describe(health: &Health, human: &TimeFormatter, table: &mut Table) {
    if health.writes_stopped_at_ms != 0 {
        table.property(
            "Writes stopped",
            format!("for {}", human.span(health.writes_stopped_at_ms, 0)),
        );
    }
    table.property(
        "Health",
        format!("{}: {}", health.state().name(), english(health.summary.as_ref())),
    );
    if health.since_ms != 0 {
        table.property("Since", human.timestamp_with_age(health.since_ms));
    }
    table.property("Lag", lag(health));
    if let Some(detection) = &health.change_detection {
        table.property("Changes found by", detection_method(detection));
        if let Some(interval) = &detection.net_changes {
            let from = human.timestamp_with_age(interval.from_ms);
            let length = duration_ms(interval.to_ms.abs_diff(interval.from_ms));
            table.property(
                "Only net changes",
                format!("from {from} for {length}: {}", interval.reason),
            );
        }
    }
    table.property("Progress", completion(health));
    table.property("Verdict", verdict(health));
}

/// The failure's sentence and detail, then the actions. A healthy project has no such lines.
pub(crate) fn advice(health: &Health) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(failure) = &health.failure {
        lines.push(format!("{} {}", failure.code, english(failure.sentence.as_ref())));
        if !failure.detail.is_empty() {
            lines.push(failure.detail.clone());
        }
    }
    lines.extend(offered(health));
    lines
}

/// The actions, unless the project is healthy.
pub(crate) fn offered(health: &Health) -> Vec<String> {
    if health.state() == HealthState::Healthy || health.actions.is_empty() {
        return Vec::new();
    }
    actions::lines(&health.actions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_method_of_polling_is_shown_with_its_reason() {
        let shown = |change_detection| {
            let health = Health {
                change_detection,
                ..Default::default()
            };
            let mut table = Table::properties();
            describe(&health, &TimeFormatter::now(), &mut table);
            table.render(false)
        };
        let scanning = ChangeDetection {
            method: DetectionMethod::Scanning as i32,
            reason: "it is off".into(),
            ..Default::default()
        };

        assert!(shown(Some(Box::new(scanning))).contains("scanning: it is off"));
        assert!(!shown(None).contains("Changes found by"));
    }

    #[test]
    fn a_line_has_the_clock_of_stopped_writes() {
        let health = Health {
            state: HealthState::NeedsYou as i32,
            summary: Some(LocalizedText {
                en: "It waits.".into(),
                zh: String::new(),
            }),
            writes_stopped_at_ms: 1_000,
            lag_ms: Some(300),
            verdict: Verdict::Expired as i32,
            ..Default::default()
        };
        assert_eq!(
            line(&health, 66_400),
            "needs_you, writes stopped for 1m 05s  It waits.  lag 300ms  verdict expired"
        );
        let copying = Health {
            percent: Some(45),
            eta_seconds: Some(11),
            ..Default::default()
        };
        assert_eq!(completion(&copying), "45%, 11s left");
    }
}
