//! Persists a component's log in files, as JSON lines.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use oms_core::ComponentId;

use crate::LogLine;

/// A file that has so many bytes becomes the older one of the two.
const ROTATE_AT_BYTES: u64 = 256 << 10;

/// The files of one component's log. They are not synced, so a machine crash may lose the last lines.
pub(crate) struct LogFile {
    newer: PathBuf,
    older: PathBuf,
}

impl LogFile {
    pub(crate) fn new(dir: &Path, id: &ComponentId) -> Self {
        Self {
            newer: dir.join(format!("{id}.log")),
            older: dir.join(format!("{id}.log.1")),
        }
    }

    /// The lines that can be read, the oldest first.
    pub(crate) fn read(&self) -> VecDeque<LogLine> {
        let bytes = [&self.older, &self.newer]
            .map(|path| fs::read(path).unwrap_or_default())
            .concat();
        bytes
            .split(|byte| *byte == b'\n')
            .filter_map(|line| serde_json::from_slice(line).ok())
            .collect()
    }

    pub(crate) fn append(&self, line: &LogLine) -> io::Result<()> {
        let mut file = File::options().create(true).append(true).open(&self.newer)?;
        // The break comes first, so that a line that was cut off takes no other with it.
        file.write_all(format!("\n{}", serde_json::to_string(line)?).as_bytes())?;
        match file.metadata()?.len() >= ROTATE_AT_BYTES {
            true => fs::rename(&self.newer, &self.older),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogLevel;

    #[test]
    fn the_last_lines_are_kept_in_bounded_room() {
        let dir = tempfile::tempdir().unwrap();
        let file = LogFile::new(dir.path(), &"p_1.store".parse().unwrap());
        fs::write(&file.newer, "{\"at_ms\":").unwrap();
        for at_ms in 0..2_000 {
            file.append(&LogLine {
                at_ms,
                level: LogLevel::Info,
                message: "a\n".repeat(200),
            })
            .unwrap();
            assert!(at_ms > 0 || file.read().len() == 1);
        }
        let times: Vec<i64> = file.read().iter().map(|line| line.at_ms).collect();
        assert!((400..850).contains(&times.len()), "{}", times.len());
        assert!(times.iter().copied().eq(times[0]..2_000));
    }
}
