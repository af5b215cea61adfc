//! Renders the statement that creates a source's trigger, stored routine or event at the destination. No I/O.
//!
//! A body is not parsed: names, character sets and collations are replaced in its text, and the destination validates
//! the rest.

mod body;
pub(crate) mod cascades;
pub(crate) mod constructs;
pub(crate) mod guarded_trigger;
mod parts;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeSet;

use body::RoutineRewriter;
use oms_core::TableName;
use oms_mysql_family::{
    catalog::{ProgramDefinition, TRIGGER_GUARD},
    connection::{Flavor, ServerInfo},
    precheck::account_name,
};
use oms_schema::NameMapping;
use oms_sql::{Dialect, leading_tokens, quote_identifier};
use parts::RoutineParts;

/// The destination's names, character sets and collations, for which routines are rendered.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoutineTarget {
    renames: NameMapping,
    source_folds: bool,
    destination_folds: bool,
    charsets: BTreeSet<String>,
    collations: BTreeSet<String>,
    /// MySQL 8 has removed the mode NO_AUTO_CREATE_USER, which means nothing for a routine that creates no accounts.
    lacks_auto_create_user: bool,
    /// OceanBase fires triggers for rows that foreign keys change, and does not know the time zone `SYSTEM`.
    pub(crate) is_oceanbase: bool,
    /// Columns that are renamed or left out, with their tables at the source.
    pub(crate) changed_columns: Vec<(TableName, String)>,
    /// Tables of the source that the destination does not have. An empty table name stands for a whole database.
    pub(crate) absent: Vec<TableName>,
}

impl RoutineTarget {
    pub(crate) fn new(
        renames: &NameMapping,
        source: &ServerInfo,
        destination: &ServerInfo,
        collations: BTreeSet<String>,
    ) -> Self {
        Self {
            renames: renames.clone(),
            source_folds: source.lower_case_table_names != 0,
            destination_folds: destination.lower_case_table_names != 0,
            charsets: destination.charsets.clone(),
            collations,
            lacks_auto_create_user: destination.flavor == Flavor::Mysql
                && !destination.version.starts_with("5."),
            is_oceanbase: destination.flavor == Flavor::OceanBase,
            changed_columns: Vec::new(),
            absent: Vec::new(),
        }
    }

    /// For routines that stay on this server.
    pub(crate) async fn unchanged(
        server: &mut crate::server::ServerSession,
    ) -> Result<Self, oms_core::Failure> {
        let collations = server.collations().await?;
        Ok(Self::new(
            &NameMapping::default(),
            &server.info,
            &server.info,
            collations,
        ))
    }

    /// Whether two names of databases or tables are the same at the source.
    fn is_same_name(&self, a: &str, b: &str) -> bool {
        a == b || (self.source_folds && a.to_lowercase() == b.to_lowercase())
    }

    /// The destination's name of a database.
    pub(crate) fn database(&self, name: &str) -> String {
        let known = self.renames.databases.keys().find(|d| self.is_same_name(d, name));
        self.renames.database(known.map_or(name, String::as_str))
    }

    /// The destination's name of a table or view that moves.
    pub(crate) fn table(&self, database: &str, table: &str) -> Option<TableName> {
        let mut moved = self.renames.tables.keys();
        let from =
            moved.find(|t| self.is_same_name(&t.table, table) && self.is_same_name(&t.database, database))?;
        Some(self.renames.table(from))
    }

    /// The database that a routine is created in: a trigger is where its table is.
    pub(crate) fn database_of(&self, program: &ProgramDefinition) -> String {
        let table = self.table(&program.database, &program.table);
        table.map_or_else(|| self.database(&program.database), |t| t.database)
    }
}

/// The statements that create a routine at the destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RenderedRoutine {
    /// To be executed before it. They change the session's database, `sql_mode`, collation and time zone.
    pub(crate) session: Vec<String>,
    /// Notes on the replacements of names that the destination does not know.
    pub(crate) notes: Vec<String>,
    /// For a trigger: creates [`PROBE_TRIGGER`], which has the same body and never runs it.
    pub(crate) probe: Option<String>,
    /// Creates it under the name [`SCRATCH`]; a trigger on the table of that name.
    pub(crate) rehearsal: String,
    /// For a trigger: its table at the destination.
    pub(crate) table: String,
    /// The statement from its kind on.
    pub(crate) rest: String,
}

impl RenderedRoutine {
    /// The CREATE statement, with a definer (`user@host`) or as the account that executes it. An event is created disabled.
    pub(crate) fn statement(&self, definer: Option<&str>) -> String {
        match definer {
            Some(definer) => format!("CREATE DEFINER = {} {}", account_name(definer), self.rest),
            None => format!("CREATE {}", self.rest),
        }
    }
}

/// A statement of a session in this database of the source, with the destination's names.
///
/// # Errors
/// When a reference to a renamed object is ambiguous.
pub(crate) fn rename_in(
    statement: &str,
    database: &str,
    dialect: Dialect,
    target: &RoutineTarget,
) -> Result<String, String> {
    let program = ProgramDefinition {
        database: database.to_owned(),
        statement: statement.to_owned(),
        ..ProgramDefinition::default()
    };
    let (tokens, there) = (leading_tokens(statement, dialect), target.database(database));
    let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else {
        return Ok(statement.to_owned());
    };
    let renamed = RoutineRewriter::new(&program, target, &there).text(&tokens)?;
    // Versioned comments may open before the first token and close after the last.
    let before = statement.get(..first.start).unwrap_or_default();
    let after = statement.get(last.end()..).unwrap_or_default();
    Ok(format!("{before}{renamed}{after}"))
}

/// Whether a function or procedure is known to run with its caller's rights.
pub(crate) fn has_invokers_rights(program: &ProgramDefinition) -> bool {
    RoutineParts::parse(program).is_some_and(|parts| parts.has_invokers_rights())
}

/// The name of the trigger that tests whether a server accepts another.
pub(crate) const PROBE_TRIGGER: &str = "omsnode_probe";

/// The name of scratch objects at the destination.
pub(crate) const SCRATCH: &str = "_omsnode_probe";

/// A setting's value, which has no backslashes, in quotes.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "").replace('\'', "''"))
}

/// The routine for the destination.
///
/// # Errors
/// Why only a user can port it.
pub(crate) fn render(program: &ProgramDefinition, target: &RoutineTarget) -> Result<RenderedRoutine, String> {
    let parts = RoutineParts::parse(program).ok_or("its definition is not understood")?;
    let database = target.database_of(program);
    let mut rewriter = RoutineRewriter::new(program, target, &database);
    let mut rest = format!("{} {}", parts.keywords, quote_identifier(&program.name));
    let named = rest.len();
    let scratch = quote_identifier(SCRATCH);
    let (mut probe, mut on_scratch, mut table) = (None, None, String::new());
    match program.kind.as_str() {
        "trigger" => {
            let moved = target.table(&program.database, &program.table);
            table = moved.map_or_else(|| program.table.clone(), |t| t.table);
            let header = format!("{} ON {} FOR EACH ROW", parts.timing(), quote_identifier(&table));
            let body = rewriter.text(parts.body())?;
            rest.push_str(&format!(" {header} {body}"));
            on_scratch = Some(format!(" {} ON {scratch} FOR EACH ROW {body}", parts.timing()));
            let body = body.trim_end_matches(|c: char| c == ';' || c.is_whitespace());
            probe = Some(format!(
                "CREATE TRIGGER {PROBE_TRIGGER} {header} IF 1 = 0 THEN {body}; END IF"
            ));
        }
        "event" => {
            let (schedule, comment) = parts.schedule();
            let comment = comment.map(|c| format!(" COMMENT {c}")).unwrap_or_default();
            rest.push_str(&format!(" {schedule} DISABLE{comment} DO "));
            rest.push_str(&rewriter.text(parts.body())?);
        }
        _ => rest.push_str(&rewriter.text(parts.after_name())?),
    }
    let modes = program.sql_mode.split(',');
    let modes: Vec<&str> = modes
        .filter(|m| !(target.lacks_auto_create_user && *m == "NO_AUTO_CREATE_USER"))
        .collect();
    let collation = match program.collation.contains('_') {
        true => rewriter.collation(&program.collation),
        // OceanBase names only the character set of a trigger.
        false => "utf8mb4_general_ci".to_owned(),
    };
    let mut session = vec![
        format!("USE {}", quote_identifier(&database)),
        format!("SET SESSION sql_mode = {}", literal(&modes.join(","))),
        format!("SET SESSION collation_connection = {}", literal(&collation)),
    ];
    if target.is_oceanbase && program.time_zone == "SYSTEM" {
        session.push("SET SESSION time_zone = DEFAULT".to_owned());
    } else if !program.time_zone.is_empty() {
        session.push(format!("SET SESSION time_zone = {}", literal(&program.time_zone)));
    }
    let definition = on_scratch.as_deref().or(rest.get(named..)).unwrap_or_default();
    let rehearsal = format!("CREATE {} {scratch}{definition}", parts.keywords);
    Ok(RenderedRoutine {
        session,
        notes: rewriter.into_notes(),
        probe,
        rehearsal,
        table,
        rest,
    })
}

/// Rewrites a trigger to do nothing for rows that omsnode writes.
pub(crate) fn guarded(trigger: &ProgramDefinition) -> Option<ProgramDefinition> {
    let parts = RoutineParts::parse(trigger)?;
    let last = parts.body().iter().rev().find(|t| !t.is(";"))?;
    let (header, body) = trigger
        .statement
        .get(..last.end())?
        .split_at_checked(parts.body().first()?.start)?;
    Some(ProgramDefinition {
        statement: match body.starts_with(TRIGGER_GUARD) {
            true => trigger.statement.clone(),
            false => format!("{header} {TRIGGER_GUARD}{body}; END IF"),
        },
        ..trigger.clone()
    })
}

/// Whether a routine of the destination does what `rendered`, made of `routine`, would. Spelling and character sets do not count.
pub(crate) fn is_same(
    program: &ProgramDefinition,
    rendered: &RenderedRoutine,
    there: &ProgramDefinition,
) -> bool {
    let wanted = ProgramDefinition {
        statement: rendered.statement(None),
        ..program.clone()
    };
    match (RoutineParts::parse(&wanted), RoutineParts::parse(there)) {
        (Some(wanted), Some(there)) => wanted.canonical_form() == there.canonical_form(),
        _ => false,
    }
}

/// When a trigger fires, as in `BEFORE INSERT`.
pub(crate) fn timing(trigger: &ProgramDefinition) -> String {
    RoutineParts::parse(trigger)
        .map(|p| p.timing())
        .unwrap_or_default()
}

/// A table or database that the routine names and the destination does not have.
pub(crate) fn absent_name(program: &ProgramDefinition, target: &RoutineTarget) -> Option<String> {
    body::absent_name(program, target, RoutineParts::parse(program)?.body())
}
