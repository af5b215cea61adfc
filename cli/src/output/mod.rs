//! Writes all command output: tables, JSON, notes, warnings and errors. No other module writes to standard output or
//! standard error.
//!
//! Standard output carries data, so that it can be piped; notes, questions and errors go to standard
//! error. Colour is used on a terminal only. Text that comes from servers is freed of control
//! characters before it reaches a terminal.

pub(crate) mod actions;
mod bars;
pub(crate) mod health;
mod history;
mod human;
mod table;

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::Arc,
};

use serde::Serialize;

use crate::error::CliError;

pub(crate) use bars::{Bar, Bars};
pub(crate) use history::History;
pub(crate) use human::{TimeFormatter, amount, bytes, count, duration_ms, timestamp};
pub(crate) use table::Table;

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// For people
    Table,
    /// For programs: one document, or one object per line where the output is a stream
    Json,
}

/// The writer for standard output and standard error, with its format and colour settings.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    format: Format,
    colour: bool,
    live: bool,
    history: Arc<History>,
}

impl Output {
    /// Looks at the terminal and at NO_COLOR and TERM.
    pub(crate) fn new(format: Format, no_color: bool) -> Self {
        let terminal = io::stdout().is_terminal();
        let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_some_and(|value| value == "dumb");
        Self {
            format,
            colour: terminal && !no_color && !dumb && !set("NO_COLOR"),
            live: terminal && !dumb && format == Format::Table,
            history: Arc::new(History::new()),
        }
    }

    /// Whether programs read the output.
    pub(crate) fn is_json(&self) -> bool {
        self.format == Format::Json
    }

    /// Whether bars can be drawn.
    pub(crate) fn is_live(&self) -> bool {
        self.live
    }

    /// What the command need not report, shared by all of its watches.
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// Whether colours can be used.
    pub(crate) fn has_colour(&self) -> bool {
        self.colour
    }

    /// Writes one line of data. Nothing stays buffered.
    pub(crate) fn line(&self, text: &str) -> Result<(), CliError> {
        let mut out = io::stdout().lock();
        writeln!(out, "{}", printable(text))
            .and_then(|()| out.flush())
            .map_err(CliError::Output)
    }

    /// Writes a text as it is.
    pub(crate) fn raw(&self, text: &[u8]) -> Result<(), CliError> {
        let mut out = io::stdout().lock();
        out.write_all(text)
            .and_then(|()| out.flush())
            .map_err(CliError::Output)
    }

    /// Writes a table, which may hold colours of ours.
    pub(crate) fn table(&self, table: &Table) -> Result<(), CliError> {
        self.raw(format!("{}\n", table.render(self.colour)).as_bytes())
    }

    /// Writes one JSON document over several lines.
    pub(crate) fn json<T: Serialize>(&self, value: &T) -> Result<(), CliError> {
        self.line(&serde_json::to_string_pretty(value).map_err(unserialisable)?)
    }

    /// Writes one JSON object in one line.
    pub(crate) fn json_line<T: Serialize>(&self, value: &T) -> Result<(), CliError> {
        self.line(&serde_json::to_string(value).map_err(unserialisable)?)
    }

    /// Writes a document for programs or a line for people.
    pub(crate) fn done<T: Serialize>(&self, value: &T, message: &str) -> Result<(), CliError> {
        if self.is_json() {
            self.json(value)
        } else {
            self.line(message)
        }
    }

    /// Writes a document for programs or a table for people; in place of a table without rows, a note.
    pub(crate) fn list<T: Serialize, const N: usize>(
        &self,
        value: &T,
        names: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
        none: &str,
    ) -> Result<(), CliError> {
        let mut rows = rows.into_iter().peekable();
        if self.is_json() {
            return self.json(value);
        }
        if rows.peek().is_none() {
            return self.note(none);
        }
        let mut table = Table::new(&names);
        rows.for_each(|row| table.row(row));
        self.table(&table)
    }

    /// Prints an informational message that is not part of the command's data.
    pub(crate) fn note(&self, text: &str) -> Result<(), CliError> {
        match writeln!(io::stderr(), "{}", printable(text)) {
            // An unread note must neither end the command nor replace its exit code.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            written => written.map_err(CliError::Output),
        }
    }

    /// Warns of something that does not stop the command.
    pub(crate) fn warning(&self, text: &str) -> Result<(), CliError> {
        if self.is_json() {
            self.note(&serde_json::json!({ "warning": text }).to_string())
        } else {
            self.note(&warning_text(text))
        }
    }

    /// Prints a question and leaves the cursor after it.
    pub(crate) fn prompt(&self, text: &str) -> Result<(), CliError> {
        let mut err = io::stderr().lock();
        write!(err, "{}", printable(text))
            .and_then(|()| err.flush())
            .map_err(CliError::Output)
    }

    /// Says why a command failed, with the code and what to do.
    pub(crate) fn error(&self, error: &CliError) {
        self.project_error(error, "");
    }

    /// Like [`Output::error`], with the name of the command's project in the advice.
    pub(crate) fn project_error(&self, error: &CliError, project: &str) {
        self.error_with_advice(error, error.action(project));
    }

    /// Like [`Output::error`], with this advice in place of the code's.
    pub(crate) fn error_with_advice(&self, error: &CliError, advice: Option<String>) {
        let text = if self.is_json() {
            let mut body = serde_json::Map::new();
            if let Some(code) = error.code() {
                body.insert("code".to_owned(), code.into());
            }
            body.insert("message".to_owned(), error.to_string().into());
            if let Some(fields) = error.info().and_then(|info| info.fields.as_deref()) {
                body.insert("fields".to_owned(), serde_json::json!(fields));
            }
            if let Some(action) = advice {
                body.insert("action".to_owned(), action.into());
            }
            serde_json::json!({ "error": body }).to_string()
        } else {
            let (red, bold, plain) = if self.colour && io::stderr().is_terminal() {
                ("\x1b[1;31m", "\x1b[1m", "\x1b[0m")
            } else {
                ("", "", "")
            };
            let (sentence, detail) = error.sentence();
            let mut text = match error.code() {
                Some(code) => format!("{red}error[{code}]{plain}{bold}: {}{plain}", printable(&sentence)),
                None => format!("{red}error{plain}{bold}: {}{plain}", printable(&sentence)),
            };
            if !detail.is_empty() {
                text += &format!("\n  detail: {}", printable(&detail));
            }
            if let Some(action) = advice {
                text += &format!("\n  what to do: {}", printable(&action));
            }
            if let CliError::ProjectFailed { error, .. } = error
                && !error.code.is_empty()
            {
                text += &format!("\n  more: omsnode explain {}", printable(&error.code));
            }
            text
        };
        // There is nowhere left to report that standard error is closed.
        let _ = writeln!(io::stderr(), "{text}");
    }
}

/// Further lines are indented, so that they do not read as messages of their own.
fn warning_text(text: &str) -> String {
    format!("warning: {}", text.replace('\n', "\n  "))
}

fn unserialisable(error: serde_json::Error) -> CliError {
    CliError::Output(io::Error::other(error))
}

/// Replaces control characters other than line ends and tabs, so that no server's text can steer a
/// terminal.
pub(crate) fn printable(text: &str) -> String {
    let bad = |c: char| c.is_control() && c != '\n' && c != '\t';
    if text.contains(bad) {
        text.replace(bad, "\u{fffd}")
    } else {
        text.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_of_a_warning_is_indented() {
        assert_eq!(
            warning_text("it is so\nDo this."),
            "warning: it is so\n  Do this."
        );
    }

    #[test]
    fn no_text_steers_a_terminal() {
        assert_eq!(
            printable("a\x1b[2Jb\tc\n\u{9b}x\r"),
            "a\u{fffd}[2Jb\tc\n\u{fffd}x\u{fffd}"
        );
        assert_eq!(printable("größer 数据"), "größer 数据");
    }
}
