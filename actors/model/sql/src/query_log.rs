//! Reads the slow and general logs of MySQL and MariaDB as a stream, and counts their statements by fingerprint.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, Read as _},
};

use crate::{Dialect, fingerprint, leading_tokens};

/// A statement is cut off after so many bytes, and is then reported as not checked.
const STATEMENT_BYTES: usize = 1 << 20;
/// The most statements that one request carries.
const MAX_STATEMENTS: usize = 20_000;
const TOTAL_BYTES: usize = 32 << 20;

/// The first statement of a fingerprint.
pub struct LoggedStatement {
    /// The session's default database; empty if the log does not record it.
    pub database: String,
    /// With literals.
    pub text: String,
    /// Executions of all statements with this fingerprint.
    pub executions: u64,
}

/// The statements of logs, one for each database and fingerprint.
#[derive(Default)]
pub struct LoggedStatements {
    statements: BTreeMap<(String, String), LoggedStatement>,
    bytes: usize,
    /// Executions for which there was no room.
    omitted: u64,
}

/// The state while one log is read.
#[derive(Default)]
struct LogState {
    /// The default databases by connection. A slow log has one for all, and says when it changes.
    databases: BTreeMap<u64, String>,
    connection: u64,
    /// The statement that is being read; `None` between statements.
    text: Option<String>,
    is_slow: bool,
    entries: u64,
}

impl LoggedStatements {
    /// The statements, and the number of executions that were left out.
    pub fn finish(self) -> (Vec<LoggedStatement>, u64) {
        (self.statements.into_values().collect(), self.omitted)
    }

    /// Adds a log, and gives the number of its statements.
    ///
    /// # Errors
    /// Those of the reader.
    pub fn read(&mut self, mut log: impl BufRead) -> io::Result<u64> {
        let (mut state, mut bytes) = (LogState::default(), Vec::new());
        while log
            .by_ref()
            .take(STATEMENT_BYTES as u64)
            .read_until(b'\n', &mut bytes)?
            > 0
        {
            let is_cut = !bytes.ends_with(b"\n");
            if is_cut {
                log.skip_until(b'\n')?;
            }
            self.line(
                &mut state,
                String::from_utf8_lossy(&bytes).trim_end_matches(['\r', '\n']),
            );
            // The cut may be inside a string, so that the literals of further lines would be taken for names.
            if is_cut {
                self.end_statement(&mut state);
            }
            bytes.clear();
        }
        self.end_statement(&mut state);
        Ok(state.entries)
    }

    fn line(&mut self, state: &mut LogState, line: &str) {
        // The first line of the banner that a server writes whenever it opens the log.
        if line.ends_with("started with:") || line.starts_with("# Time: ") {
            self.end_statement(state);
        } else if line.starts_with("# User@Host: ") {
            self.end_statement(state);
            (state.is_slow, state.text) = (true, Some(String::new()));
        } else if let Some((connection, command, argument)) = general_entry(line).filter(|_| !state.is_slow) {
            self.end_statement(state);
            state.connection = connection;
            match command {
                // A prepared statement is logged again with its parameters whenever it is executed.
                "Query" | "Execute" => state.text = Some(argument.to_owned()),
                "Init DB" => {
                    state.databases.insert(connection, argument.to_owned());
                }
                "Connect" => {
                    let rest = argument.split_once(" on ").map_or("", |(_, rest)| rest);
                    let database = rest.rsplit_once(" using ").map_or(rest, |(database, _)| database);
                    state.databases.insert(connection, database.trim().to_owned());
                }
                "Quit" => {
                    state.databases.remove(&connection);
                }
                _ => {}
            }
        } else if let Some(text) = &mut state.text {
            let is_preamble = state.is_slow && text.is_empty();
            if is_preamble && let Some(database) = used_database(line) {
                state.databases.insert(state.connection, database);
            } else if is_preamble
                && (line.starts_with('#') || line.starts_with("SET ") && line.contains("timestamp="))
            {
                // Statistics, and the session's clock.
            } else if text.len() < STATEMENT_BYTES {
                text.push_str(if text.is_empty() && state.is_slow {
                    ""
                } else {
                    "\n"
                });
                text.push_str(line);
            }
        }
    }

    fn end_statement(&mut self, state: &mut LogState) {
        let Some(text) = state.text.take().filter(|text| !text.trim().is_empty()) else {
            return;
        };
        if let Some(database) = used_database(&text) {
            state.databases.insert(state.connection, database);
            return;
        }
        state.entries += 1;
        let database = state
            .databases
            .get(&state.connection)
            .cloned()
            .unwrap_or_default();
        // Double quotes may enclose names. The node, which knows, groups further.
        let key = (
            database.clone(),
            fingerprint(&text, Dialect::CLIENT.with_modes(true, false)),
        );
        if let Some(known) = self.statements.get_mut(&key) {
            known.executions += 1;
        } else if self.statements.len() < MAX_STATEMENTS && self.bytes + text.len() <= TOTAL_BYTES {
            self.bytes += text.len();
            let statement = LoggedStatement {
                database,
                text,
                executions: 1,
            };
            self.statements.insert(key, statement);
        } else {
            self.omitted += 1;
        }
    }
}

/// The connection, command and argument of a line that begins an entry of a general log.
fn general_entry(line: &str) -> Option<(u64, &str, &str)> {
    let (time, rest) = line.split_once('\t')?;
    let (head, argument) = rest.trim_start().split_once('\t')?;
    let (connection, command) = head.split_once(' ')?;
    let is_time = time
        .bytes()
        .all(|b| b.is_ascii_digit() || b" -+:.TZ".contains(&b));
    let is_command = command.starts_with(|c: char| c.is_ascii_uppercase())
        && command.bytes().all(|b| b.is_ascii_alphabetic() || b == b' ');
    (is_time && is_command).then_some((connection.parse().ok()?, command, argument))
}

/// The database of a USE statement.
fn used_database(text: &str) -> Option<String> {
    let text = text.trim_start();
    if !text.get(..3)?.eq_ignore_ascii_case("use") {
        return None;
    }
    match leading_tokens(text, Dialect::CLIENT).as_slice() {
        [verb, database, ..] if verb.is("USE") => database.name(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(log: &str) -> Vec<(String, String, u64)> {
        let mut logged = LoggedStatements::default();
        logged.read(log.as_bytes()).unwrap();
        let statements = logged.finish().0.into_iter();
        statements.map(|s| (s.database, s.text, s.executions)).collect()
    }

    fn seen(database: &str, text: &str, executions: u64) -> (String, String, u64) {
        (database.to_owned(), text.to_owned(), executions)
    }

    const BANNER: &str = "mysqld, Version: 8.0.33 (x). started with:\nTcp port: 1  Unix socket: s\nTime    Id Command    Argument\n";

    #[test]
    fn a_general_log_has_a_database_for_each_connection() {
        let log = format!(
            "{BANNER}261229 19:39:48\t     8 Connect\tapp@h on a using TCP/IP\n\t\t     9 Connect\tapp@h on  using TCP/IP\n\
             \t\t     9 Query\tuse `b`\n\t\t     8 Query\tselect 1,\n  c from t\n\
             2026-12-29T19:45:47.197075Z\t    8 Prepare\tselect ?, c from t\n\
             2026-12-29T19:45:47.197075Z\t    8 Execute\tselect 2, c from t\n{BANNER}\
             \t\t     9 Query\tselect 3\n\t\t     9 Init DB\tc\n\t\t     9 Query\tselect 4\r\n\t\t     9 Quit\t\n"
        );
        assert_eq!(
            read(&log),
            [
                seen("a", "select 1,\n  c from t", 2),
                seen("b", "select 3", 1),
                seen("c", "select 4", 1)
            ]
        );
    }

    #[test]
    fn a_slow_log_keeps_its_database_until_it_names_another() {
        let entry = |lines: &str| {
            format!("# Time: 261229 19:39:48\n# User@Host: app[app] @  [h]\n# Query_time: 0.1\n{lines}\n")
        };
        let log = [
            BANNER.to_owned(),
            entry("use `a`;\nSET timestamp=1;\nselect 'x;\n# y' from t;"),
            entry("SET timestamp=2;\nselect 'z' from t;"),
            entry("SET timestamp=2;\n# administrator command: Quit;"),
            entry("use b;\nSET insert_id=5,timestamp=3;\ninsert into t values (1);"),
        ];
        assert_eq!(
            read(&log.concat()),
            [
                seen("a", "select 'x;\n# y' from t;", 2),
                seen("b", "insert into t values (1);", 1)
            ]
        );
        assert!(read("SELECT 1;\n").is_empty());
    }
}
