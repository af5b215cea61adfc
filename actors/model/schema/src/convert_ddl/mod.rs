//! DDL replication: converts a statement from the source's log to statements for the destination.
//!
//! The table's definitions before and after the statement are both converted as in schema migration. Their difference
//! is what must change at the destination; the statement's clauses map old columns to new ones. Replication stops at a
//! statement whose effect cannot be derived this way, or would differ at the destination.

mod alter;
mod alteration;
mod auto_increment;
mod chosen;
mod clock;
mod computed;
mod dependents;
mod diff;
mod existing_rows;
mod foreign_keys;
mod json_text;
mod non_strict;
mod original;
mod partition;
mod recode;
mod rename;
mod reused_names;
mod step;
mod table;
mod time_zone;
mod values;
mod view;

use oms_core::{TableName, codes};

pub use step::{DdlPart, DdlPostcondition, DdlSession, DdlStep};

use crate::{
    AlterClause, AlterTable, ConversionNote, ConversionRefusal, ConvertOptions, DdlStatement,
    DestinationTraits, OtherStatementKind, SchemaTracker, SourceTraits, StatementContext, TableDefinition,
    convert_database, syntax,
};

/// The objects that a project replicates and their destination names, as input to DDL conversion.
pub trait DdlSelection {
    /// Returns the destination name of a table that is replicated, or would be if it existed; otherwise `None`.
    fn destination(&self, table: &TableName) -> Option<TableName>;

    /// Returns the destination name of a database whose DDL is replicated; otherwise `None`.
    fn database(&self, name: &str) -> Option<String>;

    /// Returns the reason, if any, why DDL on a selected table cannot be replicated: its destination table belongs to
    /// another source table.
    fn obstacle(&self, table: &TableName) -> Option<String> {
        let _ = table;
        None
    }

    /// In a reverse project, returns the destination's present definition of a table. For an empty table name, it has the
    /// character set and collation of the database.
    fn original(&self, _destination: &TableName) -> Option<&TableDefinition> {
        None
    }

    /// Returns whether both tables have the same row filter and column projection, so that one can be renamed to the
    /// other.
    fn is_chosen_alike(&self, one: &TableName, other: &TableName) -> bool {
        let _ = (one, other);
        true
    }
}

/// The input of DDL conversion: a statement and everything that determines how it is converted.
#[derive(Clone, Copy)]
pub struct DdlRequest<'a> {
    /// The statement.
    pub statement: &'a DdlStatement,
    /// The settings of the session that ran it.
    pub context: &'a StatementContext,
    /// The source's schema before the statement.
    pub before: &'a SchemaTracker,
    /// The source's schema after the statement.
    pub after: &'a SchemaTracker,
    /// The source's families and collations.
    pub source: &'a SourceTraits,
    /// The destination's capabilities.
    pub destination: &'a DestinationTraits,
    /// The user's conversion options.
    pub options: &'a ConvertOptions,
    /// The replicated objects.
    pub selection: &'a dyn DdlSelection,
}

/// Whether a statement is out of scope, ignored, converted or unsupported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DdlOutcome {
    /// The statement is about nothing that is moved.
    Nothing(String),
    /// The statement is about something that is moved and changes nothing that matters at the destination.
    Ignored(String),
    /// The steps say the same at the destination; the notes say what they do not.
    Converted,
    /// The statement cannot be replicated: the reader of the log stops before it.
    Unsupported(ConversionRefusal),
}

/// The result of converting a statement: its outcome, destination steps and notes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConvertedDdl {
    /// The outcome of the conversion.
    pub outcome: DdlOutcome,
    /// The steps to execute, in order.
    pub steps: Vec<DdlStep>,
    /// The changes and omissions that the conversion made.
    pub notes: Vec<ConversionNote>,
    /// Tables of the destination as they are to be when all steps ran; `None` for those that are gone.
    pub expected: Vec<(TableName, Option<TableDefinition>)>,
}

/// The result of converting one part of a statement.
type PartialConversion = std::result::Result<ConvertedDdl, ConversionRefusal>;

impl ConvertedDdl {
    fn with_outcome(outcome: DdlOutcome) -> Self {
        Self {
            outcome,
            steps: Vec::new(),
            notes: Vec::new(),
            expected: Vec::new(),
        }
    }

    fn nothing(why: impl Into<String>) -> Self {
        Self::with_outcome(DdlOutcome::Nothing(why.into()))
    }

    fn ignored(why: impl Into<String>) -> Self {
        Self::with_outcome(DdlOutcome::Ignored(why.into()))
    }

    fn step(sql: String, repeatable: bool, facts: Vec<DdlPostcondition>) -> Self {
        let mut converted = Self::with_outcome(DdlOutcome::Converted);
        converted.steps.push(DdlStep::new(sql, repeatable, facts));
        converted
    }

    /// Appends the next part's result; an outcome that does something wins.
    fn and(&mut self, next: Self) {
        if next.outcome == DdlOutcome::Converted || matches!(self.outcome, DdlOutcome::Nothing(_)) {
            self.outcome = next.outcome;
        }
        self.steps.extend(next.steps);
        self.notes.extend(next.notes);
        for (name, table) in next.expected {
            self.expected.retain(|(other, _)| *other != name);
            self.expected.push((name, table));
        }
    }
}

fn refuse<T>(reason: impl Into<String>) -> std::result::Result<T, ConversionRefusal> {
    Err(ConversionRefusal {
        code: codes::schema::CONSTRUCT_NOT_SUPPORTED,
        reason: reason.into(),
    })
}

/// Converts a statement. The same request always gives the same result.
pub fn convert_ddl(request: &DdlRequest<'_>) -> ConvertedDdl {
    match convert(request) {
        Ok(converted) => converted,
        Err(refusal) => ConvertedDdl::with_outcome(DdlOutcome::Unsupported(refusal)),
    }
}

fn convert(r: &DdlRequest<'_>) -> PartialConversion {
    match r.statement {
        DdlStatement::CreateTable(create) if create.temporary => {
            Ok(ConvertedDdl::nothing("a temporary table"))
        }
        DdlStatement::CreateTableLike(create) if create.temporary => {
            Ok(ConvertedDdl::nothing("a temporary table"))
        }
        DdlStatement::CreateTable(create) => {
            let unless = create.if_not_exists;
            table::create(
                r,
                &create.table,
                unless,
                create.or_replace,
                create.query.is_some(),
            )
        }
        DdlStatement::CreateTableLike(create) => {
            table::create(r, &create.table, create.if_not_exists, create.or_replace, false)
        }
        DdlStatement::DropTable { temporary: true, .. } => Ok(ConvertedDdl::nothing("a temporary table")),
        DdlStatement::DropTable { tables, .. } => table::drop(r, tables),
        DdlStatement::TruncateTable { table } => table::truncate(r, table),
        DdlStatement::RenameTable { pairs, .. } => rename::tables(r, pairs),
        DdlStatement::AlterTable(alter) => alter::table(r, alter),
        DdlStatement::CreateIndex { table, index, .. } => {
            let clause = AlterClause::AddIndex {
                index: index.clone(),
                if_not_exists: true,
            };
            alter::table(r, &one(table, clause))
        }
        DdlStatement::DropIndex { table, name, .. } => {
            let clause = AlterClause::DropIndex {
                name: name.clone(),
                if_exists: true,
            };
            alter::table(r, &one(table, clause))
        }
        DdlStatement::CreateDatabase { name, .. } => database(r, name, false),
        DdlStatement::AlterDatabase { name, .. } => database(r, name, true),
        DdlStatement::DropDatabase { name, .. } => match r.selection.database(name) {
            Some(_) => refuse(format!("the database {name} is dropped with everything in it")),
            None => Ok(ConvertedDdl::nothing("a database that is not replicated")),
        },
        DdlStatement::CreateView(create) => view::create(r, create),
        DdlStatement::DropView { views, .. } => Ok(view::drop(r, views)),
        DdlStatement::Sequence { names, .. } => {
            match names.iter().find(|name| r.selection.destination(name).is_some()) {
                Some(name) => refuse(format!("{name} is a sequence")),
                None => Ok(ConvertedDdl::nothing("sequences that are not selected")),
            }
        }
        DdlStatement::Other(other) if other.kind == OtherStatementKind::Rows => refuse(format!(
            "{} changes rows in the form of a statement; the source must log rows",
            other.words
        )),
        DdlStatement::Other(other) => Ok(ConvertedDdl::nothing(format!("{} defines no table", other.words))),
    }
}

fn one(table: &TableName, clause: AlterClause) -> AlterTable {
    AlterTable {
        table: table.clone(),
        if_exists: false,
        clauses: vec![clause],
    }
}

fn database(r: &DdlRequest<'_>, name: &str, alter: bool) -> PartialConversion {
    match r.selection.database(name) {
        Some(to) => database_as(r, name, &to, alter),
        None => Ok(ConvertedDdl::nothing("a database that is not replicated")),
    }
}

/// Creates or alters the destination's database `to` as the source has `name`.
fn database_as(r: &DdlRequest<'_>, name: &str, to: &str, alter: bool) -> PartialConversion {
    let Some(definition) = r.after.database(name) else {
        return refuse(format!("the definition of the database {name} is not known"));
    };
    let mut options = r.options.for_tables(&[]);
    options.renames.databases.insert(name.to_owned(), to.to_owned());
    let converted = convert_database(definition, r.source, r.destination, &options);
    let mut result = ConvertedDdl::with_outcome(DdlOutcome::Converted);
    for statement in converted.statements {
        let create = format!("CREATE DATABASE IF NOT EXISTS {}", syntax::identifier(to));
        let rest = statement.sql.strip_prefix(create.as_str()).unwrap_or("");
        let change = alter.then(|| format!("ALTER DATABASE {}{rest}", syntax::identifier(to)));
        // One without tables may not be there yet.
        for sql in std::iter::once(statement.sql.clone()).chain(change) {
            result.steps.push(DdlStep::new(sql, true, Vec::new()));
        }
    }
    result.notes = converted.notes;
    Ok(result)
}
