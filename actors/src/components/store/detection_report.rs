//! Reports how a polled source's changes are found, as the Store's progress.

use oms_core::{Capture, ChangeDetection, CivilDateTime, NetChangeInterval, ScanCause};
use oms_proto::v1::{self, DetectionMethod};

use crate::Context;

/// Shows the method of the last polling cycle, and logs the intervals that have only net changes.
#[derive(Debug, Default)]
pub(super) struct DetectionReporter {
    logged: Option<NetChangeInterval>,
}

impl DetectionReporter {
    pub(super) fn publish(&mut self, context: &Context, capture: &dyn Capture) {
        let Some(detection) = capture.change_detection() else {
            return;
        };

        let interval = capture.net_change_interval();
        if let Some(interval) = &interval
            && self.is_due(interval, &detection)
        {
            let time = |us: i64| CivilDateTime::from_epoch_micros(us).unwrap_or_default();
            context.log.warn(format!(
                "from {} to {} UTC, rows were captured without their intermediate versions: {}",
                time(interval.from_us),
                time(interval.to_us),
                interval.reason
            ));
            self.logged = Some(interval.clone());
        }

        let now_ms = context.clock.now_ms();
        context.progress.update(|progress| {
            let mut report = next_report(progress.change_detection.as_deref(), detection, now_ms);
            report.net_changes = interval.map(|interval| v1::NetChangeInterval {
                from_ms: interval.from_us / 1_000,
                to_ms: interval.to_us / 1_000,
                reason: interval.reason,
            });
            progress.change_detection = Some(Box::new(report));
        });
    }

    /// An interval is logged when it begins, and again if it has grown when transactions are captured again.
    fn is_due(&self, interval: &NetChangeInterval, detection: &ChangeDetection) -> bool {
        self.logged.as_ref().is_none_or(|logged| {
            logged.from_us != interval.from_us
                || logged != interval && *detection == ChangeDetection::Transactions
        })
    }
}

fn next_report(
    last: Option<&v1::ChangeDetection>,
    detection: ChangeDetection,
    now_ms: i64,
) -> v1::ChangeDetection {
    let by_log = |method: DetectionMethod| v1::ChangeDetection {
        method: method as i32,
        ..Default::default()
    };
    let (cause, detail) = match detection {
        ChangeDetection::RedoLog => return by_log(DetectionMethod::RedoLog),
        ChangeDetection::Transactions => return by_log(DetectionMethod::Transactions),
        ChangeDetection::Scan { cause, detail } => (cause, detail),
    };

    let cause = match cause {
        ScanCause::TurnedOff => v1::ScanCause::TurnedOff,
        ScanCause::LogUnavailable => v1::ScanCause::LogUnavailable,
        ScanCause::LogUnproven => v1::ScanCause::LogUnproven,
        ScanCause::LogMissedRows => v1::ScanCause::LogMissedRows,
        ScanCause::LogIncomplete => v1::ScanCause::LogIncomplete,
    };
    let fell_back_at_ms = match last {
        Some(last) if last.method() != DetectionMethod::Scanning => now_ms,
        Some(last) => last.fell_back_at_ms,
        None => 0,
    };
    v1::ChangeDetection {
        method: DetectionMethod::Scanning as i32,
        cause: cause as i32,
        reason: detail,
        fell_back_at_ms,
        net_changes: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fallback_dates_from_the_first_scan_after_the_log_was_used() {
        let scan = |cause| ChangeDetection::Scan {
            cause,
            detail: String::new(),
        };
        let cycles = [
            (scan(ScanCause::LogUnavailable), 0),
            (scan(ScanCause::LogUnproven), 0),
            (ChangeDetection::RedoLog, 0),
            (scan(ScanCause::LogIncomplete), 4),
            (scan(ScanCause::LogUnavailable), 4),
            (ChangeDetection::RedoLog, 0),
        ];

        let mut last = None;
        for (now_ms, (detection, fell_back_at_ms)) in (1..).zip(cycles) {
            let report = next_report(last.as_ref(), detection, now_ms);
            assert_eq!(report.fell_back_at_ms, fell_back_at_ms, "at {now_ms}");
            last = Some(report);
        }
    }
}
