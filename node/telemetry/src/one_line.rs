//! Keeps each event of the log in one line.

use std::io::{self, Write};

/// Escapes the line ends inside an event, which names and servers' messages may hold. The subscriber writes each event,
/// with its closing line end, in one call.
pub(crate) struct SingleLineWriter<W>(pub(crate) W);

impl<W: Write> Write for SingleLineWriter<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let mut line = Vec::with_capacity(event.len());
        for byte in event.strip_suffix(b"\n").unwrap_or(event) {
            match byte {
                b'\n' => line.extend(b"\\n"),
                b'\r' => line.extend(b"\\r"),
                other => line.push(*other),
            }
        }
        line.push(b'\n');
        self.0.write_all(&line)?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_begin_a_line() {
        let mut log = SingleLineWriter(Vec::new());
        log.write_all(b"INFO copied table=a\r\nERROR b\n").unwrap();
        assert_eq!(log.0, b"INFO copied table=a\\r\\nERROR b\n");
    }
}
