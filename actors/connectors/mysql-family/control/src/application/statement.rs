//! Selects the statements that concern a project, one for each fingerprint.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use oms_connector::Workload;
use oms_core::codes;
use oms_plan::{FindingEntry, Findings};
use oms_proto::v1::{ApplicationStatement, FindingSeverity};
use oms_sql::{Dialect, Token, fingerprint, leading_tokens};

use super::STATEMENTS;

/// The first tokens of the statements that are prepared.
const VERBS: [&str; 8] = [
    "SELECT", "WITH", "(", "INSERT", "REPLACE", "UPDATE", "DELETE", "CALL",
];

/// The system schemas that omsnode's own sessions read. Those sessions have no default database.
const CATALOGS: [&str; 3] = [
    "information_schema",
    "performance_schema",
    oms_core::META_DATABASE,
];

/// The settings that drivers make before they choose a database.
const LOGIN_SETTINGS: [&str; 3] = ["names", "sql_mode", "time_zone"];

/// The kinds of statements that are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StatementKind {
    /// A query, DML or CALL.
    Prepared,
    Set,
    /// CREATE and ALTER of tables and indexes.
    Ddl,
}

impl StatementKind {
    fn of(tokens: &[Token<'_>]) -> Option<Self> {
        let has = |places: usize, words: &[&str]| {
            tokens
                .iter()
                .take(places)
                .any(|t| words.iter().any(|word| t.is(word)))
        };
        if has(1, &VERBS) {
            Some(Self::Prepared)
        } else if has(1, &["SET"]) && !has(4, &["GLOBAL", "PERSIST", "PASSWORD"]) {
            Some(Self::Set)
        } else {
            (has(1, &["CREATE", "ALTER"]) && has(4, &["TABLE", "INDEX"])).then_some(Self::Ddl)
        }
    }
}

/// A statement that stands for all of its fingerprint.
#[derive(Debug)]
pub(super) struct Statement {
    pub(super) kind: StatementKind,
    /// The default database at the source.
    pub(super) database: String,
    /// With literals: not for a report.
    pub(super) text: String,
    /// Its text in a report.
    shown: String,
    executions: u64,
}

impl Statement {
    /// Adds it to a finding.
    pub(super) fn report(&self, finding: FindingEntry<'_>, detail: &str) {
        finding.statement(&self.shown, detail, self.executions);
    }

    /// Adds the statement to the blocker with this cause.
    pub(super) fn report_refusal(&self, cause: &str, findings: &mut Findings) {
        let title = format!("statements that the destination refuses: {cause}");
        let finding = findings.entry(FindingSeverity::Blocker, STATEMENTS, &title);
        let code = codes::precheck::STATEMENT_REFUSED;
        self.report(finding.code(code).action(code.action()), "");
    }
}

/// The names in a statement, in lower case.
pub(super) fn names(tokens: &[Token<'_>]) -> BTreeSet<String> {
    let names = tokens.iter().filter_map(Token::name);
    names.map(|name| name.to_lowercase()).collect()
}

/// The statements that run in a selected database or name a selected table, the most frequent first.
pub(super) fn select(
    given: &[ApplicationStatement],
    workload: &Workload<'_>,
    dialect: Dialect,
    findings: &mut Findings,
) -> Vec<Statement> {
    let mut databases_of: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for table in workload.names.tables.keys() {
        let databases = databases_of.entry(table.table.to_lowercase()).or_default();
        databases.push(&table.database);
    }
    let (mut groups, mut others) = (BTreeMap::<(String, String), Statement>::new(), 0u64);
    for statement in given {
        let tokens = leading_tokens(&statement.text, dialect);
        let names = names(&tokens);
        let mut named = names.iter().filter_map(|name| databases_of.get(name)).flatten();
        let mut selected = workload.names.databases.keys();
        let kind = StatementKind::of(&tokens);
        let database = if statement.database.is_empty() && kind == Some(StatementKind::Set) {
            // omsnode's own sessions set several variables at once.
            let is_single = !tokens.iter().any(|token| token.is(","));
            (is_single && LOGIN_SETTINGS.iter().any(|name| names.contains(*name))).then(String::new)
        } else if statement.database.is_empty() {
            // A log does not show the database of a session that began before it.
            let is_ours = !CATALOGS.iter().any(|catalog| names.contains(*catalog));
            named
                .next()
                .filter(|_| is_ours)
                .map(|database| (*database).to_owned())
        } else {
            let is_ours = selected.any(|database| database.eq_ignore_ascii_case(&statement.database))
                || named.any(|database| names.contains(&database.to_lowercase()));
            is_ours.then(|| statement.database.clone())
        };
        let (Some(database), Some(kind)) = (database, kind) else {
            others = others.saturating_add(statement.executions);
            continue;
        };
        let text = statement.text.trim().trim_end_matches(';');
        let masked = fingerprint(text, dialect);
        let group = groups.entry((database.clone(), masked.clone()));
        let group = group.or_insert_with(|| Statement {
            kind,
            database,
            text: text.to_owned(),
            shown: if workload.with_literals {
                text.to_owned()
            } else {
                masked
            },
            executions: 0,
        });
        group.executions = group.executions.saturating_add(statement.executions);
    }
    if others > 0 {
        let title = format!(
            "executions that are no query, DML, CALL, SET or table definition, or concern other databases, and are left out: {others}"
        );
        let severity = match groups
            .values()
            .all(|statement| statement.kind == StatementKind::Set)
        {
            true => FindingSeverity::NotChecked,
            false => FindingSeverity::Note,
        };
        findings.entry(severity, STATEMENTS, &title);
    }
    let mut statements: Vec<Statement> = groups.into_values().collect();
    statements.sort_by_key(|statement| Reverse(statement.executions));
    statements
}
