//! Prepares an application's statements at the destination, and separates refusals from inconclusive results.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::Workload;
use oms_core::{Failure, META_DATABASE, codes};
use oms_mysql_family::connection::ServerInfo;
use oms_plan::Findings;
use oms_proto::v1::FindingSeverity;
use oms_schema::NameMapping;
use oms_sql::{Dialect, Token, TokenKind, leading_tokens};
use tokio::time::{Instant, sleep};

use super::{
    MORE_TIME, OUT_OF_TIME, STATEMENTS,
    calls::{CallOutcome, RoutineCalls},
    scratch::ScratchSchema,
    session::ApplicationSession,
    statement::{Statement, names},
};
use crate::{
    routines::{RoutineTarget, rename_in},
    server::StatementRefusal,
};

pub(super) const SYNTAX_ERRORS: [u16; 2] = [1064, 1149];
/// A privilege is missing. Servers say so after they have parsed the statement.
pub(super) const ACCESS_DENIED_ERRORS: [u16; 5] = [1044, 1142, 1143, 1227, 1370];
const NO_TABLE: [u16; 5] = [1046, 1049, 1051, 1109, 1146];
const NO_ROUTINE: [u16; 3] = [1305, 1370, 1630];
/// A character set, variable, feature or collation is missing, whatever the tables are.
pub(super) const NO_FEATURE: [u16; 4] = [1115, 1193, 1235, 1273];
/// An index that a hint names, or a FULLTEXT index, is missing.
const NO_INDEX: [u16; 2] = [1176, 1191];
/// Further errors whose messages quote only names.
const OF_NAMES: [u16; 12] = [
    1052, 1054, 1055, 1067, 1093, 1101, 1176, 1191, 1229, 1238, NO_DEFAULT, 1582,
];
/// An omitted column has no default. The switchover may give it one by a trigger.
pub(super) const NO_DEFAULT: u16 = 1364;
/// The statement may work without being prepared.
const NOT_PREPARABLE: [u16; 3] = [1295, 1390, 1461];

/// A log's statement below this length was not cut off.
const SURELY_WHOLE_BYTES: usize = 512 << 10;

/// A statement that the destination prepares.
pub(super) struct AcceptedStatement<'s> {
    pub(super) statement: &'s Statement,
    /// Default database and text at the destination.
    pub(super) database: String,
    pub(super) text: String,
}

/// The result for a statement that the destination does not prepare, with the title of its finding.
enum PrepareFailure {
    Refused(String),
    Unknown(&'static str, &'static str),
}

/// Prepares an application's statements.
pub(super) struct PrepareCheck<'a> {
    source: &'a mut ApplicationSession,
    destination: &'a mut ApplicationSession,
    workload: &'a Workload<'a>,
    target: RoutineTarget,
    /// The source's stored routines, and the selected tables and views that the destination lacks; in lower case.
    routines: BTreeSet<String>,
    absent: BTreeSet<String>,
    calls: RoutineCalls,
    /// For each name that was called: whether only the source has it built in.
    functions: BTreeMap<String, bool>,
}

impl<'a> PrepareCheck<'a> {
    pub(super) async fn new(
        source: &'a mut ApplicationSession,
        destination: &'a mut ApplicationSession,
        workload: &'a Workload<'a>,
    ) -> Result<Self, Failure> {
        let renames = NameMapping {
            lower_case: destination.server.info.lower_case_table_names == 1,
            ..workload.names.clone()
        };
        let (mut routines, mut existing) = (BTreeSet::new(), BTreeSet::new());
        let mut calls = RoutineCalls::new(workload.rehearsed);
        for database in renames.databases.keys() {
            for program in source.server.catalog().programs(database).await? {
                routines.insert(program.name.to_lowercase());
                calls.add(&program.kind, database, &program.name);
            }
        }
        let tables = renames.tables.keys();
        let databases: BTreeSet<String> = tables.map(|from| renames.table(from).database).collect();
        for database in &databases {
            for object in destination.server.catalog().objects(database).await? {
                existing.insert(object.name.to_string().to_lowercase());
            }
        }
        let tables = renames.tables.iter();
        let absent = tables
            .filter(|(_, to)| !existing.contains(&to.to_string().to_lowercase()))
            .map(|(from, _)| from.table.to_lowercase())
            .collect();
        // Nobody converts the character sets and collations that an application names.
        let collations = source.server.collations().await?;
        let unconverted = ServerInfo {
            charsets: source.server.info.charsets.clone(),
            ..destination.server.info.clone()
        };
        Ok(Self {
            target: RoutineTarget::new(&renames, &source.server.info, &unconverted, collations),
            source,
            destination,
            workload,
            routines,
            absent,
            calls,
            functions: BTreeMap::new(),
        })
    }

    /// The names of the source's stored routines, in lower case.
    pub(super) fn into_routines(self) -> BTreeSet<String> {
        self.routines
    }

    /// Reports the statements that the destination does not prepare, and returns the others.
    pub(super) async fn run<'s>(
        &mut self,
        statements: &'s [Statement],
        scratch: &mut ScratchSchema<'_>,
        findings: &mut Findings,
    ) -> Result<Vec<AcceptedStatement<'s>>, Failure> {
        let deadline = Instant::now() + self.workload.budget;
        let renames = self.workload.names.tables.iter().any(|(from, to)| from != to);
        let mut accepted = Vec::new();
        for statement in statements {
            if Instant::now() >= deadline {
                let finding = findings.entry(FindingSeverity::NotChecked, STATEMENTS, OUT_OF_TIME);
                statement.report(finding.action(MORE_TIME), "");
                continue;
            }
            let Some(callable) = Box::pin(self.callable(statement, findings)).await? else {
                continue;
            };
            let renamed = match renames {
                true => rename_in(&callable, &statement.database, self.source.dialect, &self.target),
                false => Ok(callable),
            };
            let mut text = match renamed {
                Ok(text) => text,
                Err(why) => {
                    let title = "statements in which the project's new names cannot be put";
                    statement.report(
                        findings.entry(FindingSeverity::NotChecked, STATEMENTS, title),
                        &why,
                    );
                    continue;
                }
            };
            let mut database = self.target.database(&statement.database);
            self.destination.enter(&database).await?;
            // The original text goes first: a table's name may be a reserved word there.
            let mut answer = self.destination.prepare(&text).await?;
            let dialect = self.source.dialect;
            if answer
                .as_ref()
                .is_err_and(|refusal| !SYNTAX_ERRORS.contains(&refusal.code))
                && !names(&leading_tokens(&statement.text, dialect)).is_disjoint(&self.absent)
                && let Some(redirected) = Box::pin(scratch.redirect(&database, &text, dialect)).await?
            {
                (database, text) = (META_DATABASE.to_owned(), redirected);
                self.destination.enter(&database).await?;
                answer = self.destination.prepare(&text).await?;
            }
            let Err(refusal) = answer else {
                accepted.push(AcceptedStatement {
                    statement,
                    database,
                    text,
                });
                continue;
            };
            let began = Instant::now();
            let error =
                scratch.restore_names(describe(&refusal, &text, dialect, self.workload.with_literals));
            match self.classify_error(statement, refusal.code, &error).await? {
                PrepareFailure::Refused(cause) => statement.report_refusal(&cause, findings),
                PrepareFailure::Unknown(title, action) => {
                    let finding = findings.entry(FindingSeverity::NotChecked, STATEMENTS, title);
                    // The message of a missing table names the database that stood in.
                    statement.report(
                        finding.action(action),
                        if NO_TABLE.contains(&refusal.code) {
                            ""
                        } else {
                            &error
                        },
                    );
                }
            }
            sleep(began.elapsed()).await;
        }
        Ok(accepted)
    }

    /// The text to prepare. `None`: the statement is reported for a stored routine that it calls.
    async fn callable(
        &mut self,
        statement: &Statement,
        findings: &mut Findings,
    ) -> Result<Option<String>, Failure> {
        let (dialect, server) = (self.source.dialect, &mut self.destination.server);
        match self.calls.check(statement, dialect, server, &self.target).await? {
            CallOutcome::Prepare(text) => return Ok(Some(text)),
            CallOutcome::Refused(routine, why) => {
                let title =
                    format!("statements that call {routine}, which the switchover cannot create: {why}");
                let finding = findings
                    .entry(FindingSeverity::Blocker, STATEMENTS, &title)
                    .code(codes::precheck::STATEMENT_REFUSED)
                    .action("Port the routine, create it at the destination, and assess again.");
                statement.report(finding, "");
            }
            CallOutcome::Untried(routine) => {
                let title = "statements that call a stored routine which the destination lacks, and which was not tried there";
                let finding = findings.entry(FindingSeverity::NotChecked, STATEMENTS, title).action(
                    "Assess again after the schema migration, with the privileges that `omsnode grants` prints. Only a \
                     switchover moves routines, and only those of the selected databases: create others at the destination.",
                );
                statement.report(finding, &routine);
            }
        }
        Ok(None)
    }

    /// A refusal counts only if the source does not refuse the same text for a like reason, or if it is a syntax error in a log.
    async fn classify_error(
        &mut self,
        statement: &Statement,
        code: u16,
        error: &str,
    ) -> Result<PrepareFailure, Failure> {
        self.source.enter(&statement.database).await?;
        let at_source = self.source.prepare(&statement.text).await?.err();
        let tokens = leading_tokens(&statement.text, self.source.dialect);
        if at_source
            .as_ref()
            .is_some_and(|refusal| !ACCESS_DENIED_ERRORS.contains(&refusal.code))
        {
            // A log has the text that the application sent, unlike a digest. No server prepares several statements at once.
            let is_whole = !self.workload.statements.is_empty()
                && statement.text.len() < SURELY_WHOLE_BYTES
                && !tokens.iter().any(|token| token.is(";"));
            // MariaDB also logs the statements of stored programs, whose variables the source refuses with other errors.
            if is_whole
                && SYNTAX_ERRORS.contains(&code)
                && at_source.is_some_and(|refusal| SYNTAX_ERRORS.contains(&refusal.code))
            {
                return Ok(PrepareFailure::Refused(format!(
                    "{error}; the source does not prepare them either"
                )));
            }
            return Ok(PrepareFailure::Unknown(
                "statements that the source does not prepare either: they are cut off or wrong, or use temporary tables",
                "A slow or general log has whole statements: give it with --log.",
            ));
        }
        if SYNTAX_ERRORS.contains(&code) {
            return Ok(PrepareFailure::Refused(error.to_owned()));
        }
        if let Some(function) = self.missing_function(&tokens).await? {
            return Ok(PrepareFailure::Refused(format!("it has no function {function}")));
        }
        let names = names(&tokens);
        let is_hidden = NO_TABLE.contains(&code) || ACCESS_DENIED_ERRORS.contains(&code);
        Ok(if is_hidden && !names.is_disjoint(&self.absent) {
            PrepareFailure::Unknown(
                "statements on views or tables that the destination does not have yet",
                "Assess again after the schema migration.",
            )
        } else if code == NO_DEFAULT {
            PrepareFailure::Unknown(
                "statements that omit a column which has no default at the destination now",
                "See this report's findings about that column: the switchover restores some defaults by triggers.",
            )
        } else if NO_INDEX.contains(&code) && self.workload.awaits_indexes {
            PrepareFailure::Unknown(
                "statements that need an index which the destination may not have yet",
                "Assess again when the postponed indexes are created.",
            )
        } else if NO_ROUTINE.contains(&code) && !names.is_disjoint(&self.routines) {
            PrepareFailure::Unknown(
                "statements that call stored routines which the destination's account does not find or may not execute",
                "Assess with an account that has the application's privileges.",
            )
        } else if ACCESS_DENIED_ERRORS.contains(&code) || NOT_PREPARABLE.contains(&code) {
            PrepareFailure::Unknown(
                "statements that the destination's account may not prepare, or that cannot be prepared",
                "Assess with an account that has the application's privileges.",
            )
        } else if at_source.is_none() || NO_FEATURE.contains(&code) {
            PrepareFailure::Refused(error.to_owned())
        } else {
            PrepareFailure::Unknown(
                "statements that the destination refuses, and that the source's account may not prepare for comparison",
                "Assess with an account that has the application's privileges.",
            )
        })
    }

    /// The first function of the statement that only the source has built in. Servers look for tables before functions.
    async fn missing_function(&mut self, tokens: &[Token<'_>]) -> Result<Option<String>, Failure> {
        let is_missing = |code: u16| [NO_ROUTINE.as_slice(), &[1044, 1046]].concat().contains(&code);
        for (name, next) in tokens.iter().zip(tokens.iter().skip(1)) {
            let function = name.text.to_lowercase();
            if name.kind != TokenKind::Word
                || name.is_literal()
                || !next.is("(")
                || self.routines.contains(&function)
            {
                continue;
            }
            if !self.functions.contains_key(&function) {
                // A built-in function that takes other arguments is refused with another error.
                let call = format!("SELECT {function}(NULL)");
                let there = self.destination.prepare(&call).await?;
                let mut is_lost = there.is_err_and(|refusal| is_missing(refusal.code));
                if is_lost {
                    let here = self.source.prepare(&call).await?;
                    is_lost = !here.is_err_and(|r| is_missing(r.code) || SYNTAX_ERRORS.contains(&r.code));
                }
                self.functions.insert(function.clone(), is_lost);
            }
            if self.functions.get(&function) == Some(&true) {
                return Ok(Some(function));
            }
        }
        Ok(None)
    }
}

/// A server's error about this text, for a report. Messages may quote literals and rows, so only known ones are shown.
pub(super) fn describe(
    refusal: &StatementRefusal,
    text: &str,
    dialect: Dialect,
    with_literals: bool,
) -> String {
    if SYNTAX_ERRORS.contains(&refusal.code) {
        let near = refusal.message.split_once("near '").map(|(_, near)| near);
        let near = near
            .and_then(|near| near.rsplit_once("' at line"))
            .map(|(near, _)| near);
        let offset = near
            .filter(|near| !near.is_empty())
            .and_then(|near| text.rfind(near));
        let tokens = leading_tokens(text, dialect);
        let Some(at) = offset.and_then(|offset| tokens.iter().position(|token| token.end() > offset)) else {
            return "a syntax error".to_owned();
        };
        let around = tokens.iter().take(at + 1).skip(at.saturating_sub(1));
        let words: Vec<&str> = around
            .map(|t| if t.is_literal() { "?" } else { t.text })
            .collect();
        return format!("a syntax error near {}", words.join(" "));
    }
    let harmless: [&[u16]; 5] = [
        &ACCESS_DENIED_ERRORS,
        &NO_TABLE,
        &NO_ROUTINE,
        &NO_FEATURE,
        &OF_NAMES,
    ];
    // With ANSI_QUOTES a server takes a string for a name. Messages cut long names off.
    let is_quoted = |token: &Token<'_>| {
        let value = match &token.kind {
            TokenKind::String(value) => value.as_str(),
            _ => token.text,
        };
        let start: String = value.chars().take(16).collect();
        token.is_literal() && !start.is_empty() && refusal.message.contains(&format!("'{start}"))
    };
    let is_harmless =
        harmless.concat().contains(&refusal.code) && !leading_tokens(text, dialect).iter().any(is_quoted);
    match with_literals || is_harmless {
        true => refusal.to_string(),
        false => match VALUE_ERRORS.iter().find(|(code, _)| *code == refusal.code) {
            Some((code, name)) => format!("error {code}: {name}"),
            None => format!("error {} (--show-literals prints its message)", refusal.code),
        },
    }
}

/// Errors whose messages quote a value, and what they mean.
const VALUE_ERRORS: [(u16, &str); 9] = [
    (1062, "a duplicate key"),
    (1210, "a function has incorrect arguments"),
    (1264, "a value is out of its column's range"),
    (1265, "a value is truncated"),
    (1292, "an incorrect value"),
    (1366, "a value does not fit its column's type or character set"),
    (1406, "a value is too long for its column"),
    (
        1690,
        "a number is out of range, such as the sum of a huge LIMIT and an OFFSET",
    ),
    (3140, "invalid JSON"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_described_without_literals() {
        let text = "DELETE FROM t WHERE n = 'alice' RETURNING id";
        for (code, message, expected) in [
            (
                1064,
                "to use near 'id' at line 1",
                "a syntax error near RETURNING id",
            ),
            (
                1064,
                "to use near 'lice' RETURNING id' at line 1",
                "a syntax error near = ?",
            ),
            (1064, "alice", "a syntax error"),
            (1292, "Incorrect value: 'alice'", "error 1292: an incorrect value"),
            (
                1054,
                "Unknown column 'alice'",
                "error 1054 (--show-literals prints its message)",
            ),
            (1054, "Unknown column 'n'", "error 1054: Unknown column 'n'"),
        ] {
            let message = message.to_owned();
            let refusal = StatementRefusal { code, message };
            assert_eq!(describe(&refusal, text, Dialect::CLIENT, false), expected);
        }
    }
}
