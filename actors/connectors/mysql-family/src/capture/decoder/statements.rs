//! Decodes the statements that are logged as text.
//!
//! Such a statement has no row images, so one that may have written rows of the project is an error. A statement that is
//! not known to be harmless counts as DDL of the project, and so does one that cannot be tokenized. DDL is emitted when its
//! transaction ends, with the position after it. Inside a transaction it is an error, except for a CREATE TABLE … SELECT
//! and the emptying of a MEMORY table, which are emitted before the transaction's rows.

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
        effects::IndirectWrites,
        statement_text::StatementText,
    },
};

/// A statement and what it means for the project.
struct ClassifiedStatement {
    source: StatementText,
    class: StatementClass,
    /// The statement may change a table, database or stored routine, in the project or not.
    may_define_tables: bool,
    /// The statement is DDL that rows may follow in the same transaction.
    may_precede_rows: bool,
}

impl BinlogDecoder {
    /// Decodes a query event. `is_last`: the event ends its transaction.
    pub(super) fn decode_statement(
        &mut self,
        header: &EventHeader,
        body: &[u8],
        is_last: bool,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), EventError> {
        let event = QueryEvent::parse(header, body, self.max_event)?;
        let text = event.statement.trim_ascii();
        if is_word(text, "BEGIN") || is_word(text, "COMMIT") {
            self.abort_if_own_session(event.session.sql_mode, out);
            return Ok(());
        }

        let database = String::from_utf8_lossy(event.database).into_owned();
        let source = StatementText::from_event(header, &event, is_last);
        let effects = self.open.as_mut().and_then(|open| open.effects.take());
        let statement = self.classify(&database, source, effects.as_deref())?;
        let mut context = self.ddl_context(header, &event, &statement);

        // With DDL replication, DDL outside the project is emitted too, and marked as unrelated.
        let is_unrelated_ddl = self.tables.follows_definitions()
            && statement.class == StatementClass::Other
            && statement.may_define_tables;
        let has_rows = self.open.as_ref().is_some_and(|open| open.begun);

        match statement.class {
            // The capture removes this statement together with the rows that it undoes.
            StatementClass::PartialRollback if has_rows => Err(EventError::unknown(
                "a transaction that was rolled back to a savepoint was captured by an older version",
            )),
            StatementClass::Definition | StatementClass::Other
                if statement.may_precede_rows && !is_last && !has_rows =>
            {
                context.in_transaction = true;
                out.push(LogEvent::Ddl(Box::new(LoggedDdl {
                    database,
                    statement: statement.source.text,
                    position: self.last_position.clone(),
                    source_time_us: i64::from(header.timestamp) * 1_000_000,
                    context,
                })));
                Ok(())
            }
            StatementClass::Definition if !is_last => Err(EventError::definition(format!(
                "a statement that may change the definition of tables of the project is part of a transaction: {}",
                first_words(&statement.source.text)
            ))),

            // The end of the transaction emits the statement, with the position after it.
            _ => {
                if let Some(open) = &mut self.open
                    && is_last
                {
                    open.statement = Some(Box::new(LoggedStatement {
                        is_ddl: statement.class == StatementClass::Definition || is_unrelated_ddl,
                        database,
                        text: statement.source.text,
                        context,
                    }));
                }
                Ok(())
            }
        }
    }

    /// Withdraws the rows emitted so far if the `sql_mode` is a sink's; see [`super::OwnWrites::seems_own`].
    fn abort_if_own_session(&mut self, sql_mode: u64, out: &mut Vec<LogEvent>) {
        if let (Some(own), Some(open)) = (&self.own_writes, &mut self.open)
            && open.begun
            && own.seems_own(sql_mode)
        {
            open.begun = false;
            out.push(LogEvent::Abort);
        }
    }

    /// Classifies a statement. Fails if it may have written rows of the project.
    fn classify(
        &self,
        database: &str,
        source: StatementText,
        effects: Option<&IndirectWrites>,
    ) -> Result<ClassifiedStatement, EventError> {
        let Some(tokens) = source.tokens() else {
            return Ok(ClassifiedStatement {
                source,
                class: StatementClass::Definition,
                may_define_tables: true,
                may_precede_rows: false,
            });
        };
        let mut statement = ClassifiedStatement {
            source,
            class: self.names.classify(database, &tokens),
            may_define_tables: ProjectNames::may_define_tables(&tokens),
            may_precede_rows: self.tables.follows_definitions() && ProjectNames::creates_table(&tokens),
        };

        // A restart empties MEMORY tables, which the server logs as a DELETE.
        if let Some(table) = emptied_at_start(&tokens).filter(|name| self.names.is_in_memory(name)) {
            statement.source.text = format!("TRUNCATE TABLE {table}");
            statement.class = StatementClass::Definition;
            statement.may_precede_rows = true;
            return Ok(statement);
        }

        if let Some(access) = ObjectAccess::of_statement(database, &tokens)
            && let Some(what) = self.names.describe_writes(&access, effects)
        {
            return Err(EventError::with_code(
                codes::src::LOG_FORMAT,
                format!(
                    "a statement ({}, default database `{database}`) was logged as text and {what}",
                    first_words(&statement.source.text)
                ),
            ));
        }
        Ok(statement)
    }

    /// Collects the settings of the session that ran a statement.
    fn ddl_context(
        &self,
        header: &EventHeader,
        event: &QueryEvent<'_>,
        statement: &ClassifiedStatement,
    ) -> DdlContext {
        let session = &event.session;
        let coordinates = self.coordinates.as_ref().map(|current| {
            let id = self.open.as_ref().and_then(|open| open.id.as_ref());
            Box::new(EventCoordinates {
                gtid: id.map(ToString::to_string),
                ..current.clone()
            })
        });

        DdlContext {
            truncated: Vec::new(),
            sql_mode: statement.source.sql_mode,
            server_collation: session.server_collation,
            explicit_timestamps: session.explicit_timestamps,
            auto_increment: session.auto_increment,
            time_zone: session
                .time_zone
                .map(|name| String::from_utf8_lossy(name).into_owned()),
            now_us: i64::from(header.timestamp) * 1_000_000 + i64::from(session.microseconds),
            exact: statement.source.exact,
            in_transaction: false,
            unrelated: statement.class != StatementClass::Definition,
            coordinates,
        }
    }
}

/// The first words of a statement, which hold no values.
fn first_words(statement: &str) -> String {
    let words = statement.split_whitespace().take(2);
    words
        .map(|word| {
            word.chars()
                .take_while(|c| c.is_ascii_alphabetic() || *c == '_')
                .collect::<String>()
        })
        .collect::<Vec<_>>()
        .join(" ")
}
