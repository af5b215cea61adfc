//! Words a duration for messages.

use std::time::Duration;

/// A duration in whole seconds, minutes or hours, rounded down.
pub fn approximate_duration(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}
