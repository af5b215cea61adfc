//! Parses query events: statements that are logged as text.

use super::{compressed, error::EventError, event_header::EventHeader, event_kind};
use crate::capture::bytes_reader::{BytesReader, UnexpectedEnd};

/// A statement as logged. The text is in the client's character set.
#[derive(Clone, Debug)]
pub(crate) struct QueryEvent<'a> {
    /// The default database; empty for none.
    pub(crate) database: &'a [u8],
    /// The statement.
    pub(crate) statement: std::borrow::Cow<'a, [u8]>,
    /// The logged session state.
    pub(crate) session: SessionState<'a>,
}

/// The settings of the session that ran a statement, from the event's status variables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SessionState<'a> {
    /// The bits of `sql_mode`.
    pub(crate) sql_mode: u64,
    /// Number of the client's collation, if logged.
    pub(crate) client_collation: Option<u16>,
    /// Number of `collation_connection`, if logged.
    pub(crate) connection_collation: Option<u16>,
    /// Number of `collation_server`, if logged.
    pub(crate) server_collation: Option<u16>,
    /// `explicit_defaults_for_timestamp`, where the server logs it: MySQL 8.0 and later, MariaDB if it is on.
    pub(crate) explicit_timestamps: Option<bool>,
    /// `auto_increment_increment` and `auto_increment_offset`, logged unless both are 1.
    pub(crate) auto_increment: Option<(u16, u16)>,
    /// Name of the time zone, logged if the statement depended on it.
    pub(crate) time_zone: Option<&'a [u8]>,
    /// The fractional seconds of the statement's time, logged if it depended on it.
    pub(crate) microseconds: u32,
    /// The databases of all tables that the statement opened, those of its triggers, views and functions included, each
    /// ended by a zero. Only MySQL logs them, and at most 16.
    pub(crate) databases: &'a [u8],
}

impl<'a> QueryEvent<'a> {
    /// Reads the body of a QUERY, MariaDB compressed QUERY or EXECUTE_LOAD_QUERY event.
    pub(crate) fn parse(header: &EventHeader, body: &'a [u8], limit: usize) -> Result<Self, EventError> {
        let mut reader = BytesReader::new(body);
        reader.take(8)?;
        let database_length = usize::from(reader.u8()?);
        reader.take(2)?;
        let status_length = usize::from(reader.u16()?);
        if header.kind == event_kind::EXECUTE_LOAD_QUERY {
            reader.take(13)?;
        }

        let status = reader.take(status_length)?;
        let database = reader.take(database_length)?;
        if reader.u8()? != 0 {
            return Err(EventError::corrupt(
                "the database of the statement is not terminated",
            ));
        }

        let statement = if header.kind == event_kind::MARIADB_QUERY_COMPRESSED {
            compressed::inflate(reader.rest(), limit)?.into()
        } else {
            reader.rest().into()
        };
        Ok(Self {
            database,
            statement,
            session: SessionState::read(status),
        })
    }

    /// The body of a QUERY event without session state, which is read as UTF-8 in the default `sql_mode`.
    pub(crate) fn plain_body(database: &[u8], statement: &str) -> Option<Vec<u8>> {
        let thread_and_duration = [0; 8];
        let database_length = u8::try_from(database.len()).ok()?;
        let error_and_status_length = [0; 4];

        let parts = [
            &thread_and_duration[..],
            &[database_length],
            &error_and_status_length,
            database,
            &[0],
            statement.as_bytes(),
        ];
        Some(parts.concat())
    }

    /// The trimmed text of a plain QUERY event; `None` for other events. Statements that frame transactions are always
    /// logged in that form.
    pub(crate) fn framing_word(header: &EventHeader, body: &'a [u8]) -> Result<Option<&'a [u8]>, EventError> {
        if header.kind != event_kind::QUERY {
            return Ok(None);
        }
        Ok(match Self::parse(header, body, 0)?.statement {
            std::borrow::Cow::Borrowed(text) => Some(text.trim_ascii()),
            std::borrow::Cow::Owned(_) => None,
        })
    }
}

impl<'a> SessionState<'a> {
    /// Reads status variables. They have no lengths, so an unknown one ends the search; the order is fixed
    /// by the server.
    fn read(status: &'a [u8]) -> Self {
        let mut state = Self::default();
        let mut reader = BytesReader::new(status);
        // Truncated data yields nothing more.
        let _ = state.read_variables(&mut reader);
        state
    }

    fn read_variables(&mut self, reader: &mut BytesReader<'a>) -> Result<(), UnexpectedEnd> {
        while !reader.is_empty() {
            // The numbers are the servers' `Q_*_CODE`.
            match reader.u8()? {
                // Bit 24 of the options is MariaDB's `explicit_defaults_for_timestamp`. Whether an unset
                // bit means "off" depends on the server's version.
                0 => self.explicit_timestamps = (reader.uint(4)? & (1 << 24) != 0).then_some(true),
                1 => self.sql_mode = reader.uint(8)?,
                3 => self.auto_increment = Some((reader.u16()?, reader.u16()?)),
                4 => {
                    self.client_collation = Some(reader.u16()?);
                    self.connection_collation = Some(reader.u16()?);
                    self.server_collation = Some(reader.u16()?);
                }
                5 => self.time_zone = Some(short_string(reader)?),
                12 => self.databases = database_names(reader)?,
                // MySQL's and MariaDB's.
                13 | 128 => self.microseconds = u32::try_from(reader.uint(3)?).unwrap_or(0),
                16 => self.explicit_timestamps = Some(reader.u8()? != 0),

                // The other known variables are skipped, each by its size.
                2 => {
                    let length = reader.u8()?;
                    reader.take(usize::from(length) + 1)?;
                }
                6 => drop(short_string(reader)?),
                7 | 8 | 18 => drop(reader.take(2)?),
                9 | 17 | 129 => drop(reader.take(8)?),
                10 => drop(reader.take(4)?),
                11 => {
                    short_string(reader)?;
                    short_string(reader)?;
                }
                19 | 20 => drop(reader.take(1)?),
                // `character_set_collations` of MariaDB 11, which comes before the character set and the time zone.
                131 => {
                    let pairs = reader.u8()?;
                    reader.take(usize::from(pairs) * 4)?;
                }
                _ => return Ok(()),
            }
        }
        Ok(())
    }
}

/// Reads bytes that follow a one-byte length.
fn short_string<'a>(reader: &mut BytesReader<'a>) -> Result<&'a [u8], UnexpectedEnd> {
    let length = reader.u8()?;
    reader.take(usize::from(length))
}

/// Reads a count and that many names, each ended by a zero.
fn database_names<'a>(reader: &mut BytesReader<'a>) -> Result<&'a [u8], UnexpectedEnd> {
    /// The count for more than 16 databases, of which none is named.
    const TOO_MANY: u8 = 254;

    let count = reader.u8()?;
    if count == TOO_MANY {
        return Ok(&[]);
    }

    let names = reader.rest();
    for _ in 0..count {
        while reader.u8()? != 0 {}
    }
    Ok(names.get(..names.len() - reader.len()).unwrap_or_default())
}

/// Whether the last statement of a logged transaction says that it was rolled back. Servers log such a transaction if it
/// also did something that cannot be rolled back.
pub(crate) fn ends_in_rollback(text: &[u8]) -> bool {
    is_word(text, "ROLLBACK") || begins_with(text, "XA ROLLBACK")
}

/// Whether a statement is one of those with which servers frame and divide transactions.
pub(crate) fn is_framing(text: &[u8]) -> bool {
    ["BEGIN", "COMMIT", "ROLLBACK"]
        .iter()
        .any(|word| is_word(text, word))
        || ["XA", "SAVEPOINT", "ROLLBACK TO"]
            .iter()
            .any(|words| begins_with(text, words))
}

/// Whether a text is this word, in any case.
pub(crate) fn is_word(text: &[u8], word: &str) -> bool {
    text.eq_ignore_ascii_case(word.as_bytes())
}

/// Whether a text begins with this word, in any case, followed by white space or the end.
pub(crate) fn begins_with(text: &[u8], words: &str) -> bool {
    text.get(..words.len()).is_some_and(|head| is_word(head, words))
        && text
            .get(words.len())
            .is_none_or(|b| b.is_ascii_whitespace() || *b == b';')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_is_read_past_the_collations_of_mariadb_11() {
        let status = b"\x06\x03std\x83\x02\x21\x00\x00\x08\x2d\x00\x00\x09\x04\x08\x00\x08\x00\x00\x09\x05\x06+08:00\x80\x31\x27\x00";
        let session = SessionState::read(status);
        assert_eq!(session.client_collation, Some(8));
        assert_eq!(session.time_zone, Some(&b"+08:00"[..]));
        assert_eq!(session.microseconds, 0x2731);
    }
}
