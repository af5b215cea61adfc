//! Measures the processor time of servers and nodes, for the summary of `deploy/test`.

use std::{fs::OpenOptions, io::Write as _};

/// Appends `PROGRAM TICKS` of a running process to the file that `TESTBED_CPU` names.
pub(super) fn record(program: &str, pid: u32) {
    let Some(path) = std::env::var_os("TESTBED_CPU") else {
        return;
    };
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // One write, so that lines of several tests do not mix.
    let line = format!("{program} {}\n", ticks(&stat));
    let file = OpenOptions::new().create(true).append(true).open(path);
    // A lost figure must not fail a test.
    let _ = file.and_then(|mut file| file.write_all(line.as_bytes()));
}

/// User and system time of a process and of its ended children: fields 14 to 17 of proc_pid_stat(5).
fn ticks(stat: &str) -> u64 {
    let after_name = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    let times = after_name.split(' ').skip(11).take(4);
    times.filter_map(|field| field.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::ticks;

    #[test]
    fn the_four_times_are_added() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 80 70 60 1000 200 30 4 20 0 1";
        assert_eq!(ticks(stat), 1234);
        assert_eq!(ticks(""), 0);
    }
}
