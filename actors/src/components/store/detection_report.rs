//! Reports how a polled source's changes are found, as the Store's progress.

use oms_core::{ChangeDetection, ScanCause};
use oms_proto::v1::{self, DetectionMethod};

use crate::Context;

/// Shows the method of the last polling cycle.
pub(super) fn publish(context: &Context, detection: ChangeDetection) {
    let now_ms = context.clock.now_ms();
    context.progress.update(|progress| {
        let report = next_report(progress.change_detection.as_deref(), detection, now_ms);
        progress.change_detection = Some(Box::new(report));
    });
}

fn next_report(
    last: Option<&v1::ChangeDetection>,
    detection: ChangeDetection,
    now_ms: i64,
) -> v1::ChangeDetection {
    let ChangeDetection::Scan { cause, detail } = detection else {
        return v1::ChangeDetection {
            method: DetectionMethod::RedoLog as i32,
            ..Default::default()
        };
    };

    let cause = match cause {
        ScanCause::TurnedOff => v1::ScanCause::TurnedOff,
        ScanCause::LogUnavailable => v1::ScanCause::LogUnavailable,
        ScanCause::LogUnproven => v1::ScanCause::LogUnproven,
        ScanCause::LogMissedRows => v1::ScanCause::LogMissedRows,
        ScanCause::LogIncomplete => v1::ScanCause::LogIncomplete,
    };
    let fell_back_at_ms = match last {
        Some(last) if last.method() == DetectionMethod::RedoLog => now_ms,
        Some(last) => last.fell_back_at_ms,
        None => 0,
    };
    v1::ChangeDetection {
        method: DetectionMethod::Scanning as i32,
        cause: cause as i32,
        reason: detail,
        fell_back_at_ms,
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
