//! The steps of a converted DDL statement, and the postconditions that show whether a step has run.

use oms_core::TableName;
use serde::{Deserialize, Serialize};

use crate::{Flavor, IndexKind, TableDefinition, definition::same_name, syntax};

/// One statement for the destination, as the schema history stores it.
///
/// Steps are executed in order, and the caller records which step is next before running it. After a crash,
/// [`DdlStep::has_run`] determines whether that step ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DdlStep {
    /// The statement. All names are complete.
    pub sql: String,
    /// Whether running it twice does the same as running it once.
    pub repeatable: bool,
    /// The conditions that hold at the destination after the step, and not before it.
    pub facts: Vec<DdlPostcondition>,
    /// The time to which the destination's session clock is set, in microseconds since the epoch: existing rows get
    /// that time.
    #[serde(default)]
    pub now_us: Option<i64>,
    /// The session that it needs.
    #[serde(default)]
    pub session: DdlSession,
    /// If set, the statement is a query that must find no row: a row stops the project, for this reason.
    #[serde(default)]
    pub guard: Option<String>,
}

/// The session settings of a step that differ from the destination's usual ones (strict mode, UTC).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DdlSession {
    /// How far its time zone is ahead of UTC, in seconds.
    pub offset_s: i32,
    /// Values that do not fit are cut.
    pub non_strict: bool,
    /// `NO_AUTO_VALUE_ON_ZERO`.
    pub keeps_zero: bool,
    /// `auto_increment_increment` and `auto_increment_offset`, where they matter.
    pub auto_increment: Option<(u16, u16)>,
}

impl DdlSession {
    /// The statement that turns any other of these sessions into this one.
    pub fn to_sql(&self, flavor: Flavor) -> String {
        let modes = [
            (!self.non_strict, "STRICT_ALL_TABLES"),
            (flavor != Flavor::OceanBase, "NO_ENGINE_SUBSTITUTION"),
            (self.keeps_zero, "NO_AUTO_VALUE_ON_ZERO"),
        ];
        let modes: Vec<&str> = modes
            .iter()
            .filter(|(on, _)| *on)
            .map(|(_, name)| *name)
            .collect();
        let (sign, minutes) = (
            if self.offset_s < 0 { '-' } else { '+' },
            self.offset_s.unsigned_abs() / 60,
        );
        let counter = self.auto_increment.map(|(increment, offset)| {
            format!(", auto_increment_increment = {increment}, auto_increment_offset = {offset}")
        });
        format!(
            "SET sql_mode = '{}', time_zone = '{sign}{:02}:{:02}'{}",
            modes.join(","),
            minutes / 60,
            minutes % 60,
            counter.unwrap_or_default()
        )
    }
}

impl DdlStep {
    /// A step that sends the statement unchanged, once.
    pub fn verbatim(sql: &str) -> Self {
        Self::new(sql.to_owned(), true, Vec::new())
    }

    /// A step that only sets a table's comment, and so makes the server log a statement about that table.
    pub fn set_comment(table: &TableName, comment: &str) -> Self {
        Self::verbatim(&format!("ALTER TABLE {table} COMMENT {}", syntax::text(comment)))
    }

    /// A statement of the user's. Whether it ran can be known only from the answer to it.
    pub fn of_user(sql: &str) -> Self {
        Self::new(sql.to_owned(), Self::is_setting(sql), Vec::new())
    }

    /// The SQL to send: the settings that `session` lacks, then the statement.
    pub fn statements(&self, session: &mut DdlSession, flavor: Flavor) -> Vec<String> {
        let mut list = Vec::new();
        if std::mem::replace(session, self.session) != self.session {
            list.push(self.session.to_sql(flavor));
        }
        if let Some(now) = self.now_us {
            let (seconds, rest) = (now.div_euclid(1_000_000), now.rem_euclid(1_000_000));
            list.push(format!("SET timestamp = {seconds}.{rest:06}"));
        }
        list.push(self.sql.clone());
        list
    }

    /// Whether a statement sets something of its session, which the next session does not have.
    pub fn is_setting(sql: &str) -> bool {
        let word = sql.split_whitespace().next();
        word.is_some_and(|word| word.eq_ignore_ascii_case("SET"))
    }

    pub(super) fn new(sql: String, repeatable: bool, facts: Vec<DdlPostcondition>) -> Self {
        Self {
            sql,
            repeatable,
            facts,
            now_us: None,
            session: DdlSession::default(),
            guard: None,
        }
    }

    /// Stops the project if the table has a row, or one of which the condition is true.
    pub(super) fn guard(table: &TableName, condition: Option<&str>, reason: String) -> Self {
        let condition = condition.map(|c| format!(" WHERE {c}")).unwrap_or_default();
        Self {
            guard: Some(format!("{table}: {reason}")),
            ..Self::new(
                format!("SELECT 1 FROM {table}{condition} LIMIT 1"),
                true,
                Vec::new(),
            )
        }
    }

    /// Whether the step need not run (again), given the destination's tables as they are now. A
    /// repeatable step always may.
    pub fn has_run(&self, table: &dyn Fn(&TableName) -> Option<TableDefinition>) -> bool {
        !self.repeatable && self.facts.iter().all(|fact| fact.holds(table))
    }
}

/// A condition that can be checked at the destination: a table, or a part of it, exists or does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DdlPostcondition {
    /// The table.
    pub table: TableName,
    /// The part of it.
    pub part: DdlPart,
    /// Whether the part is there.
    pub there: bool,
}

/// A table or a part of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DdlPart {
    /// The table itself.
    Table,
    /// A column.
    Column(String),
    /// The primary key over these columns.
    PrimaryKey(Vec<String>),
    /// A key by name.
    Index(String),
    /// A foreign key by name.
    ForeignKey(String),
    /// A check by name.
    Check(String),
    /// A check by its condition.
    Condition(String),
    /// A partition by name.
    Partition(String),
    /// Being partitioned.
    Partitioning,
}

impl DdlPostcondition {
    pub(super) fn new(table: &TableName, part: DdlPart, there: bool) -> Self {
        Self {
            table: table.clone(),
            part,
            there,
        }
    }

    /// Whether the postcondition holds for the destination's tables.
    pub fn holds(&self, table: &dyn Fn(&TableName) -> Option<TableDefinition>) -> bool {
        let found = table(&self.table).is_some_and(|t| self.part.is_in(&t));
        found == self.there
    }
}

impl DdlPart {
    fn is_in(&self, table: &TableDefinition) -> bool {
        match self {
            Self::Table => true,
            Self::Column(name) => table.column(name).is_some(),
            Self::PrimaryKey(columns) => table.primary_key().is_some_and(|key| {
                key.whole_columns().is_some_and(|found| {
                    found.len() == columns.len() && found.iter().zip(columns).all(|(a, b)| same_name(a, b))
                })
            }),
            Self::Index(name) => table
                .indexes
                .iter()
                .any(|i| i.kind != IndexKind::Primary && same_name(&i.name, name)),
            Self::ForeignKey(name) => table.foreign_keys.iter().any(|k| same_name(&k.name, name)),
            Self::Check(name) => table
                .checks
                .iter()
                .any(|c| c.name.as_deref().is_some_and(|n| same_name(n, name))),
            Self::Condition(text) => table
                .checks
                .iter()
                .any(|c| syntax::comparable(&c.expression) == syntax::comparable(text)),
            Self::Partition(name) => table
                .partitioning
                .as_ref()
                .is_some_and(|p| p.definitions.iter().any(|d| same_name(&d.name, name))),
            Self::Partitioning => table.partitioning.is_some(),
        }
    }
}
