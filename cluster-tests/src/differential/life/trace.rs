//! The operation log of a life-cycle run, which is printed when it fails.

use std::{fmt::Display, time::Instant};

/// Operations, statements and commands in order, each with the seconds since the start.
pub(super) struct OperationLog {
    start: Instant,
    pub(super) text: String,
}

impl OperationLog {
    pub(super) fn new() -> Self {
        Self {
            start: Instant::now(),
            text: String::new(),
        }
    }

    pub(super) fn seconds(&self) -> f64 {
        self.start.elapsed().as_secs_f64()
    }

    pub(super) fn add(&mut self, line: impl Display) {
        let line = format!("{:7.2} {line}\n", self.seconds());
        self.text.push_str(&line);
    }
}
