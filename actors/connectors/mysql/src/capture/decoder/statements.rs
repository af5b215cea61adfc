//! Decodes the statements that are logged as text.

use oms_core::{DdlContext, EventCoordinates, LogEvent, LoggedDdl, codes};

use super::{BinlogDecoder, transaction::LoggedStatement};
use crate::capture::{
    event::{
        error::EventError,
        event_header::EventHeader,
        query_event::{QueryEvent, is_word},
    },
    statement::{
        ProjectNames, StatementClass,
        access::{ObjectAccess, emptied_at_start},
        statement_text::StatementText,
    },
};

impl BinlogDecoder {
    pub(super) fn statement(
        &mut self,
        header: &EventHeader,
        body: &[u8],
        last: bool,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        let event = QueryEvent::parse(header, body, self.limit)?;
        let text = event.statement.trim_ascii();
        if is_word(text, "BEGIN") || is_word(text, "COMMIT") {
            if let (Some(own), Some(open)) = (&self.own, &mut self.open)
                && open.begun
                && own.seems_own(event.session.sql_mode)
            {
                open.begun = false;
                out.push(LogEvent::Abort);
            }
            return Ok(());
        }
        let database = String::from_utf8_lossy(event.database).into_owned();
        let read = StatementText::from_event(header, &event, last);
        let tokens = read.tokens();
        let effects = self.open.as_mut().and_then(|open| open.effects.take());
        let (mut statement, mut meaning) = (read.text, StatementClass::Definition);
        let (mut defines, mut leads) = (true, false);
        if let Some(tokens) = &tokens {
            meaning = self.names.classify(&database, tokens);
            defines = ProjectNames::may_define_tables(tokens);
            leads = self.tables.follows_definitions() && ProjectNames::creates_table(tokens);
            if let Some(table) = emptied_at_start(tokens).filter(|name| self.names.is_in_memory(name)) {
                statement = format!("TRUNCATE TABLE {table}");
                (meaning, leads) = (StatementClass::Definition, true);
            } else if let Some(access) = ObjectAccess::of_statement(&database, tokens)
                && let Some(what) = self.names.describe_writes(&access, effects.as_deref())
            {
                return Err(EventError::with_code(
                    codes::src::LOG_FORMAT,
                    format!(
                        "a statement ({}, default database `{database}`) was logged as text and {what}",
                        verb(&statement)
                    ),
                ));
            }
        }
        let mut context = DdlContext {
            truncated: Vec::new(),
            sql_mode: read.sql_mode,
            server_collation: event.session.server_collation,
            explicit_timestamps: event.session.explicit_timestamps,
            auto_increment: event.session.auto_increment,
            time_zone: event
                .session
                .time_zone
                .map(|name| String::from_utf8_lossy(name).into_owned()),
            now_us: i64::from(header.timestamp) * 1_000_000 + i64::from(event.session.microseconds),
            exact: read.exact,
            in_transaction: false,
            unrelated: meaning != StatementClass::Definition,
            coordinates: self.coordinates.as_ref().map(|at| {
                let id = self.open.as_ref().and_then(|open| open.id.as_ref());
                Box::new(EventCoordinates {
                    gtid: id.map(ToString::to_string),
                    ..at.clone()
                })
            }),
        };
        let follows = self.tables.follows_definitions() && meaning == StatementClass::Other && defines;
        let begun = self.open.as_ref().is_some_and(|o| o.begun);
        match meaning {
            // A capture leaves out the rows and this statement.
            StatementClass::PartialRollback if begun => Err(EventError::unknown(
                "a transaction that was rolled back to a savepoint was captured by an older version",
            )),
            // CREATE TABLE … SELECT, whose rows follow in the same transaction; the emptying of a MEMORY table.
            StatementClass::Definition | StatementClass::Other if leads && !last && !begun => {
                context.in_transaction = true;
                out.push(LogEvent::Ddl(Box::new(LoggedDdl {
                    database,
                    statement,
                    position: self.last.clone(),
                    source_time_us: i64::from(header.timestamp) * 1_000_000,
                    context,
                })));
                Ok(())
            }
            StatementClass::Definition if !last => Err(EventError::definition(format!(
                "a statement that may change the definition of tables of the project is part of a transaction: {}",
                verb(&statement)
            ))),
            _ => {
                if let Some(open) = &mut self.open
                    && last
                {
                    open.statement = Some(Box::new(LoggedStatement {
                        defines: meaning == StatementClass::Definition || follows,
                        database,
                        text: statement,
                        context,
                    }));
                }
                Ok(())
            }
        }
    }
}

/// The first words of a statement, which hold no values.
fn verb(statement: &str) -> String {
    let words = statement.split_whitespace().take(2);
    words
        .map(|w| {
            w.chars()
                .take_while(|c| c.is_ascii_alphabetic() || *c == '_')
                .collect::<String>()
        })
        .collect::<Vec<_>>()
        .join(" ")
}
