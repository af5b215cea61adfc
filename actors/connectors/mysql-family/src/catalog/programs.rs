//! Reads stored programs: triggers, routines and events.

use std::collections::BTreeMap;

use mysql_async::Row;
use oms_core::{Failure, codes};

use super::{Catalog, Trigger, number, quoted, text};
use crate::connection::{Side, bound, failure};

/// A trigger whose body begins so does nothing in the sessions that omsnode writes with: they set the variable.
pub const TRIGGER_GUARD: &str = "IF @omsnode_writes IS NULL THEN ";

/// Whether the `action_statement` of a trigger begins with the guard. OceanBase shows the trigger's header there, too.
fn is_guarded(action: &str) -> bool {
    let Some((header, _)) = action.split_once(TRIGGER_GUARD) else {
        return false;
    };
    let words: Vec<String> = header.split_whitespace().map(str::to_lowercase).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let body = words.windows(2).position(|pair| pair == ["each", "row"]);
    let between = body.and_then(|at| words.get(at + 2..));
    header.is_empty() || matches!(between, Some([] | ["follows" | "precedes", _]))
}

/// A trigger, stored procedure, stored function or event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredProgram {
    /// `trigger`, `procedure`, `function` or `event`; at MariaDB also `package` and `package body`.
    pub kind: String,
    /// The routine's name in its database.
    pub name: String,
}

/// A program with the session settings that it was created under and runs with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProgramDefinition {
    /// As in [`StoredProgram`].
    pub kind: String,
    /// The routine's database.
    pub database: String,
    /// The routine's name.
    pub name: String,
    /// The table of a trigger.
    pub table: String,
    /// The output of `SHOW CREATE`. The texts in `information_schema` lose characters beyond U+FFFF.
    pub statement: String,
    /// The routine's `sql_mode`.
    pub sql_mode: String,
    /// The routine's `collation_connection`, which its literals have.
    pub collation: String,
    /// The time zone of an event.
    pub time_zone: String,
    /// `user@host`, without quotes.
    pub definer: String,
    /// The place of a trigger among those of the same table, timing and event.
    pub order: u32,
    /// Whether an event is enabled.
    pub enabled: bool,
}

/// How often triggers are listed while they change.
const TRIGGER_READS: u32 = 3;

impl Catalog<'_> {
    /// The triggers of a database that would fire for rows that omsnode writes, as far as the account sees them.
    pub async fn firing_triggers(&mut self, database: &str) -> Result<Vec<Trigger>, Failure> {
        let mut attempts = 1..TRIGGER_READS;
        loop {
            let mut triggers = self.triggers(database).await?;
            if triggers.is_empty() {
                return Ok(triggers);
            }
            let guards = self.trigger_guards(database).await?;

            // A trigger that is being replaced may be missing in the second answer, which says nothing about its guard.
            let is_complete = triggers.iter().all(|trigger| guards.contains_key(&trigger.name));
            if is_complete || attempts.next().is_none() {
                triggers.retain(|trigger| guards.get(&trigger.name) != Some(&true));
                return Ok(triggers);
            }
        }
    }

    /// The names of the triggers of a database whose bodies begin with [`TRIGGER_GUARD`].
    pub async fn guarded_triggers(&mut self, database: &str) -> Result<Vec<String>, Failure> {
        let guards = self.trigger_guards(database).await?;
        Ok(guards
            .into_iter()
            .filter_map(|(name, is_guarded)| is_guarded.then_some(name))
            .collect())
    }

    /// For each trigger of a database, whether it has the guard.
    async fn trigger_guards(&mut self, database: &str) -> Result<BTreeMap<String, bool>, Failure> {
        let query = "SELECT trigger_name AS a, action_statement AS b FROM information_schema.triggers \
                     WHERE trigger_schema = ?";
        let rows = self.rows_if_any(query, database).await?;
        Ok(rows
            .iter()
            .map(|row| (text(row, 0), is_guarded(&text(row, 1))))
            .collect())
    }

    /// The definition of a program of this `kind` (see [`StoredProgram`]).
    ///
    /// # Errors
    /// `OMS-SRC-0005`/`OMS-DST-0005` when the account may not read it.
    pub async fn create_program(
        &mut self,
        database: &str,
        kind: &str,
        name: &str,
    ) -> Result<ProgramDefinition, Failure> {
        let side = self.side;
        let full = format!("{}.{}", quoted(database), quoted(name));
        let (keyword, details) = match kind {
            "trigger" => (
                "TRIGGER",
                "SELECT trigger_name AS a, definer AS b, event_object_table AS c, action_order AS d, sql_mode AS e \
                 FROM information_schema.triggers WHERE trigger_schema = ? AND trigger_name = ?",
            ),
            "event" => (
                "EVENT",
                "SELECT event_name AS a, definer AS b, '' AS c, status AS d \
                 FROM information_schema.events WHERE event_schema = ? AND event_name = ?",
            ),
            "function" => (
                "FUNCTION",
                "SELECT routine_name AS a, definer AS b, '' AS c, '' AS d, sql_mode AS e FROM information_schema.routines \
                 WHERE routine_schema = ? AND routine_name = ? AND routine_type = 'FUNCTION'",
            ),
            "procedure" => (
                "PROCEDURE",
                "SELECT routine_name AS a, definer AS b, '' AS c, '' AS d, sql_mode AS e FROM information_schema.routines \
                 WHERE routine_schema = ? AND routine_name = ? AND routine_type = 'PROCEDURE'",
            ),
            _ => {
                let message = format!("{full} is a {kind}, which only MariaDB has");
                return Err(Failure::new(codes::src::TYPE_NOT_SUPPORTED, message));
            }
        };
        let show = format!("SHOW CREATE {keyword} {full}");
        let shown = self.conn.query_first::<Row, _>(&show).await;
        let shown = shown.map_err(|e| failure(e, side).context(&show))?;
        let part = |i| shown.as_ref().map(|r| text(r, i)).unwrap_or_default();
        // An event has its time zone before the statement.
        let shift = usize::from(kind == "event");
        let statement = part(2 + shift);
        if statement.is_empty() {
            let code = match side {
                Side::Source => codes::src::PRIVILEGE_MISSING,
                Side::Destination => codes::dst::PRIVILEGE_MISSING,
            };
            return Err(Failure::new(
                code,
                format!(
                    "the body of the {kind} {full} is hidden from this account: GRANT SELECT ON mysql.proc (MariaDB, MySQL 5.7), \
                     GRANT SHOW_ROUTINE ON *.* (MySQL 8 and later) or GRANT SELECT ON *.* (OceanBase)"
                ),
            ));
        }
        let rows = self.rows(details, &[database, name]).await?;
        // Names of triggers may differ in case alone.
        let row = rows.iter().find(|r| text(r, 0) == name).or(rows.first());
        let detail = |i| row.map(|r| text(r, i)).unwrap_or_default();
        let order = row.and_then(|r| number(r, 3)).unwrap_or_default();
        Ok(ProgramDefinition {
            kind: kind.to_owned(),
            database: database.to_owned(),
            name: name.to_owned(),
            table: detail(2),
            statement,
            // OceanBase's SHOW CREATE cuts it off after 128 characters.
            sql_mode: Some(detail(4))
                .filter(|whole| part(1).len() == 128 && whole.starts_with(&part(1)))
                .unwrap_or_else(|| part(1)),
            collation: part(4 + shift),
            time_zone: if kind == "event" { part(2) } else { String::new() },
            // OceanBase quotes both parts.
            definer: detail(1).replace("'@'", "@").trim_matches('\'').to_owned(),
            order: order.try_into().unwrap_or(u32::MAX),
            enabled: detail(3) == "ENABLED",
        })
    }

    /// All programs of a database that the account sees, by kind and name.
    pub async fn programs(&mut self, database: &str) -> Result<Vec<StoredProgram>, Failure> {
        let query = "SELECT LOWER(routine_type) AS a, routine_name AS b FROM information_schema.routines \
                     WHERE routine_schema = ?";
        let optional = [
            "SELECT 'trigger' AS a, trigger_name AS b FROM information_schema.triggers WHERE trigger_schema = ?",
            "SELECT 'event' AS a, event_name AS b FROM information_schema.events WHERE event_schema = ?",
        ];
        self.prefetch(
            [query]
                .iter()
                .chain(&optional)
                .map(|query| bound(query, &[database]))
                .collect(),
        )
        .await?;
        let mut rows = self.rows(query, &[database]).await?;
        for query in optional {
            rows.extend(self.rows_if_any(query, database).await?);
        }
        let mut programs: Vec<StoredProgram> = rows
            .iter()
            .map(|row| StoredProgram {
                kind: text(row, 0),
                name: text(row, 1),
            })
            .collect();
        programs.sort_by(|a, b| (&a.kind, &a.name).cmp(&(&b.kind, &b.name)));
        Ok(programs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_guard_at_the_start_of_the_body_counts() {
        let guarded = |before: &str| is_guarded(&format!("{before}{TRIGGER_GUARD}DO 1; END IF"));
        assert!(guarded(""));
        assert!(guarded("trigger x before insert on t for each row  "));
        assert!(guarded(
            "TRIGGER `z` BEFORE INSERT ON `t` FOR EACH ROW FOLLOWS `y` "
        ));
        assert!(!guarded("BEGIN DO 2; "));
        assert!(!guarded("TRIGGER x BEFORE INSERT ON t FOR EACH ROW BEGIN DO 2; "));
        assert!(!is_guarded("DO 1"));
    }
}
