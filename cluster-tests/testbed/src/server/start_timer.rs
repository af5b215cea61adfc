//! Measures the starts of servers, for the summary of `deploy/test`.

use std::{fs::OpenOptions, io::Write as _, time::Instant};

/// When dropped, appends `SERVER SECONDS` to the file that `TESTBED_STARTS` names.
pub(super) struct StartTimer {
    server: &'static str,
    began: Instant,
}

impl StartTimer {
    pub(super) fn new(server: &'static str) -> Self {
        Self {
            server,
            began: Instant::now(),
        }
    }
}

impl Drop for StartTimer {
    fn drop(&mut self) {
        let Some(path) = std::env::var_os("TESTBED_STARTS") else {
            return;
        };
        // One write, so that lines of several tests do not mix.
        let line = format!("{} {:.2}\n", self.server, self.began.elapsed().as_secs_f64());
        let file = OpenOptions::new().create(true).append(true).open(path);
        // A lost figure must not fail a test.
        let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
    }
}
