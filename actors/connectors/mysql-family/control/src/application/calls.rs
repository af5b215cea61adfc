//! Checks a statement's calls of stored routines, which the destination may get only at the switchover.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use oms_connector::RehearsedObjects;
use oms_core::Failure;
use oms_plan::ItemKind;
use oms_sql::{Dialect, Token, leading_tokens};

use super::statement::Statement;
use crate::{routines::RoutineTarget, server::ServerSession};

/// Words after which a name with parentheses is a table.
const BEFORE_TABLES: [&str; 5] = ["INTO", "INSERT", "REPLACE", "IGNORE", "WITH"];

/// The result of checking the routine calls of a statement.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CallOutcome {
    /// The text to prepare. A built-in function stands in for each routine that has passed its rehearsal and is not there yet.
    Prepare(String),
    /// The destination will not get this routine, for this reason.
    Refused(String, String),
    /// The destination lacks this routine, and it was not rehearsed.
    Untried(String),
}

/// A call of a stored procedure or function.
struct RoutineCall {
    /// `KIND/DATABASE.NAME` in lower case, with the source's database.
    item: String,
    database: String,
    /// Its text up to the first argument, and what may stand there instead.
    head: Range<usize>,
    stand_in: String,
}

/// The stored routines of both ends. All are named as the items of a switchover, in lower case.
#[derive(Default)]
pub(super) struct RoutineCalls {
    at_source: BTreeSet<String>,
    rehearsed: BTreeMap<String, Result<(), String>>,
    at_destination: BTreeSet<String>,
    /// The source's databases for which the destination's routines were read.
    listed: BTreeSet<String>,
}

fn item(kind: &str, database: &str, name: &str) -> String {
    let item = ItemKind::named(kind).item_in(database, name);
    item.to_string().to_lowercase()
}

impl RoutineCalls {
    pub(super) fn new(rehearsed: &RehearsedObjects) -> Self {
        let folded = rehearsed
            .iter()
            .map(|(name, result)| (name.to_lowercase(), result.clone()));
        Self {
            rehearsed: folded.collect(),
            ..Self::default()
        }
    }

    /// Adds a stored program of the source.
    pub(super) fn add(&mut self, kind: &str, database: &str, name: &str) {
        self.at_source.insert(item(kind, database, name));
    }

    /// Looks the routines up, because MariaDB prepares the CALL of a procedure that it does not have.
    pub(super) async fn check(
        &mut self,
        statement: &Statement,
        dialect: Dialect,
        destination: &mut ServerSession,
        target: &RoutineTarget,
    ) -> Result<CallOutcome, Failure> {
        let calls = self.calls(&statement.text, &statement.database, dialect);
        for call in &calls {
            if self.listed.insert(call.database.clone()) {
                let there = target.database(&call.database);
                for program in destination.catalog().programs(&there).await? {
                    self.at_destination
                        .insert(item(&program.kind, &call.database, &program.name));
                }
            }
        }
        Ok(self.outcome(&statement.text, &calls))
    }

    /// Every CALL, and the uses of the source's stored functions, in the order of the text.
    fn calls(&self, text: &str, default: &str, dialect: Dialect) -> Vec<RoutineCall> {
        let tokens = leading_tokens(text, dialect);
        let is = |at: usize, word: &str| tokens.get(at).is_some_and(|token| token.is(word));
        let mut calls = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            let Some(name) = token.name().filter(|_| !is(at + 1, ".")) else {
                continue;
            };
            let qualifier = at.checked_sub(2).filter(|_| is(at.saturating_sub(1), "."));
            let first = qualifier.unwrap_or(at);
            let is_procedure = first == 1 && is(0, "CALL");
            let opening = tokens.get(at + 1).filter(|next| next.is("("));
            let is_table = first > 0 && BEFORE_TABLES.iter().any(|word| is(first - 1, word));
            if !is_procedure && (opening.is_none() || is_table) {
                continue;
            }
            let database = qualifier.and_then(|at| tokens.get(at)).and_then(Token::name);
            let database = database.unwrap_or_else(|| default.to_owned());
            let (kind, verb, begins) = match is_procedure {
                true => ("procedure", "SELECT", 0),
                false => ("function", "", first),
            };
            let called = item(kind, &database, &name);
            if !is_procedure && !self.at_source.contains(&called) {
                continue;
            }
            let rest = match opening {
                None => ")",
                Some(_) if is(at + 2, ")") => "",
                Some(_) => ", ",
            };
            let start = tokens.get(begins).map_or(token.start, |first| first.start);
            calls.push(RoutineCall {
                item: called,
                database,
                head: start..opening.unwrap_or(token).end(),
                stand_in: format!("{verb} COALESCE(NULL{rest}"),
            });
        }
        calls
    }

    fn outcome(&self, text: &str, calls: &[RoutineCall]) -> CallOutcome {
        let (mut replaced, mut done, mut untried) = (String::new(), 0, None);
        for call in calls
            .iter()
            .filter(|call| !self.at_destination.contains(&call.item))
        {
            match self.rehearsed.get(&call.item) {
                Some(Ok(())) => {
                    replaced.push_str(text.get(done..call.head.start).unwrap_or_default());
                    replaced.push_str(&call.stand_in);
                    done = call.head.end;
                }
                Some(Err(why)) => return CallOutcome::Refused(call.item.clone(), why.clone()),
                None => untried = Some(call.item.clone()),
            }
        }
        replaced.push_str(text.get(done..).unwrap_or_default());
        untried.map_or(CallOutcome::Prepare(replaced), CallOutcome::Untried)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_is_prepared_refused_or_named_as_untried() {
        let mut routines = RoutineCalls::new(&RehearsedObjects::from([
            ("function/d.Rate".to_owned(), Ok(())),
            ("procedure/d.tidy".to_owned(), Ok(())),
            ("function/d.pinyin".to_owned(), Err("no gbk".to_owned())),
            ("function/d.ported".to_owned(), Err("no gbk".to_owned())),
        ]));
        for function in ["Rate", "pinyin", "ported", "later"] {
            routines.add("function", "d", function);
        }
        routines.at_destination.insert("function/d.ported".to_owned());
        let prepare = |text: &str| CallOutcome::Prepare(text.to_owned());
        let untried = |item: &str| CallOutcome::Untried(item.to_owned());
        let refused = || CallOutcome::Refused("function/d.pinyin".to_owned(), "no gbk".to_owned());
        for (text, expected) in [
            ("CALL tidy", prepare("SELECT COALESCE(NULL)")),
            (
                "call `d`.`Tidy`(rate(), @a)",
                prepare("SELECT COALESCE(NULL,  COALESCE(NULL), @a)"),
            ),
            (
                "SELECT d.rate(n), ported(1), 'rate(1)' FROM t",
                prepare("SELECT  COALESCE(NULL, n), ported(1), 'rate(1)' FROM t"),
            ),
            (
                "INSERT INTO pinyin (a) SELECT e.pinyin(1)",
                prepare("INSERT INTO pinyin (a) SELECT e.pinyin(1)"),
            ),
            ("SELECT later(1), pinyin('a')", refused()),
            ("CALL tidy(pinyin('a'))", refused()),
            ("SELECT later(1)", untried("function/d.later")),
            ("CALL other.hidden()", untried("procedure/other.hidden")),
        ] {
            let calls = routines.calls(text, "d", Dialect::CLIENT);
            assert_eq!(routines.outcome(text, &calls), expected, "{text}");
        }
    }
}
