//! Errors of incremental apply and full import.

use oms_core::{Failure, LoggedDdl, Position, TableName, codes};
use thiserror::Error;

/// The errors that stop applying, other than connector failures.
#[derive(Debug, Error)]
pub enum ApplyError {
    /// A change lacks a generated column whose values are written.
    #[error(
        "the source does not log generated column {column:?} of {table}, and the destination does not compute it: \
         make it a generated column there, or leave it out with omit_columns"
    )]
    GeneratedNotLogged {
        /// The source table.
        table: TableName,
        /// The column's name.
        column: String,
    },
    /// An image lacks a column that is needed to find conflicts.
    #[error("a change of {table} does not carry the value of column number {column} (from 0)")]
    PartialImage {
        /// The source table.
        table: TableName,
        /// Index of the column.
        column: usize,
    },
    /// A statement changed a table of the component.
    #[error("{kind} in database `{database}`, ending at {position}: {statement}")]
    DdlNotFollowed {
        /// First words of the statement.
        kind: String,
        /// The statement's default database.
        database: String,
        /// The statement, shortened.
        statement: String,
        /// The position after it.
        position: Box<Position>,
    },
    /// Two positions are not ordered.
    #[error("{reached} was reached, which cannot be compared with {what} {bound}")]
    PositionsNotComparable {
        /// The position after a transaction of the log.
        reached: Box<Position>,
        /// The purpose of the bound.
        what: &'static str,
        /// The bound.
        bound: Box<Position>,
    },
    /// The feed or a lane did what its contract excludes.
    #[error("{0}")]
    Protocol(String),
}

impl From<ApplyError> for Failure {
    fn from(error: ApplyError) -> Self {
        let code = match &error {
            ApplyError::PartialImage { .. } | ApplyError::GeneratedNotLogged { .. } => {
                codes::apply::PARTIAL_IMAGE
            }
            ApplyError::DdlNotFollowed { .. } => codes::apply::DDL_NOT_FOLLOWED,
            ApplyError::PositionsNotComparable { .. } => codes::apply::POSITION_NOT_COMPARABLE,
            ApplyError::Protocol(_) => codes::apply::INTERNAL,
        };
        let failure = Failure::new(code, error.to_string());
        match &error {
            ApplyError::GeneratedNotLogged { table, column } => {
                failure.about_table(table).about_column(column)
            }
            ApplyError::PartialImage { table, .. } => failure.about_table(table),
            ApplyError::DdlNotFollowed { position, .. } => failure.at_position(position),
            ApplyError::PositionsNotComparable { .. } | ApplyError::Protocol(_) => failure,
        }
    }
}

impl ApplyError {
    /// The error for a statement that changes a table and is not replicated.
    pub fn not_followed(ddl: &LoggedDdl) -> Self {
        Self::DdlNotFollowed {
            kind: statement_kind(&ddl.statement),
            database: ddl.database.clone(),
            statement: shortened(&ddl.statement),
            position: Box::new(ddl.position.clone()),
        }
    }
}

/// The first two words of a statement, comments left out.
fn statement_kind(statement: &str) -> String {
    let mut rest = statement.trim_start();
    while let Some(comment) = rest.strip_prefix("/*") {
        rest = comment.split_once("*/").map_or("", |(_, r)| r).trim_start();
    }
    let words: Vec<_> = rest
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .filter(|word| !word.is_empty())
        .take(2)
        .map(str::to_ascii_uppercase)
        .collect();
    words.join(" ")
}

const SHOWN_CHARACTERS: usize = 200;

fn shortened(statement: &str) -> String {
    let mut characters = statement.chars();
    let mut text: String = characters.by_ref().take(SHOWN_CHARACTERS).collect();
    if characters.next().is_some() {
        text.push('…');
    }
    text
}
