//! Adds the stored functions that views call to the migration plan: a view cannot be created without them.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, ObjectKind, TableName, codes};
use oms_mysql_family::{
    catalog::{Catalog, StoredProgram},
    precheck::Grants,
};
use oms_schema::{ConversionNote, MigrationPlan, ObjectError, ObjectRecord, ObjectState, ViewDefinition};
use oms_sql::quote_identifier;

use crate::routines::{RoutineTarget, render};

/// A function or procedure of the source, as (kind, name).
type Routine = (String, TableName);

/// Plans the stored functions that views call, using the catalogues of both servers.
pub(super) struct FunctionPlanner<'a, 'c> {
    pub(super) source: &'a mut Catalog<'c>,
    pub(super) destination: &'a mut Catalog<'c>,
    pub(super) target: RoutineTarget,
    /// The destination account's grants.
    pub(super) grants: Grants,
    /// The project's databases at the source. Routines of others are not created.
    pub(super) databases: BTreeSet<String>,
    /// Statements that give the session its settings back.
    pub(super) restore: Vec<String>,
}

/// The views of a plan that are to be created, with the functions that each calls.
fn callers(plan: &MigrationPlan) -> Vec<(usize, Vec<TableName>)> {
    let calls = |record: &ObjectRecord| {
        let view = ViewDefinition::parse(&record.source_definition).ok()?;
        view.functions(&record.source.database)
            .ok()
            .filter(|f| !f.is_empty())
    };
    let records = plan.objects.iter().map(|o| &o.record).enumerate();
    records
        .filter(|(_, r)| r.name.kind == ObjectKind::View && r.state == ObjectState::Ready)
        .filter_map(|(at, record)| Some((at, calls(record)?)))
        .collect()
}

/// Whether a view of the plan calls a function.
pub(super) fn are_called(plan: &MigrationPlan) -> bool {
    !callers(plan).is_empty()
}

/// Whether a routine's text calls a routine of this name. A call in a comment or a text counts, too: that routine is then
/// created before the switchover, which does no harm.
fn calls(statement: &str, routine: &StoredProgram) -> bool {
    let (text, name) = (
        statement.replace('`', "").to_lowercase(),
        routine.name.to_lowercase(),
    );
    let is_name = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
    text.match_indices(&name).any(|(at, _)| {
        let (before, after) = (
            text.get(..at).unwrap_or(""),
            text.get(at + name.len()..).unwrap_or(""),
        );
        let is_call = match routine.kind.as_str() {
            "function" => after.trim_start().starts_with('('),
            "procedure" => !after.starts_with(is_name) && before.contains("call"),
            _ => false,
        };
        is_call && !before.ends_with(is_name)
    })
}

impl FunctionPlanner<'_, '_> {
    /// Puts the statements that create missing routines before those of each view that needs them. A view whose routines
    /// cannot be read or created fails with the reason.
    pub(super) async fn add_to(mut self, plan: &mut MigrationPlan) -> Result<(), Failure> {
        let (mut here, mut there) = (BTreeMap::new(), BTreeSet::new());
        for database in &self.databases {
            here.insert(database.clone(), self.source.programs(database).await?);
            for program in self.destination.programs(&self.target.database(database)).await? {
                there.insert((
                    program.kind,
                    TableName::new(database, program.name.to_lowercase()),
                ));
            }
        }
        for (at, functions) in callers(plan) {
            let Some(record) = plan.objects.get_mut(at).map(|o| &mut o.record) else {
                continue;
            };
            match self
                .create_statements(functions, &here, &there, &mut record.notes)
                .await
            {
                Ok(statements) => drop(record.statements.splice(0..0, statements)),
                Err(failure) if failure.is_transient() => return Err(failure),
                Err(failure) => record.failed(ObjectError::new(failure.code(), failure.text())),
            }
        }
        Ok(())
    }

    /// The statements for functions and for what they call, those that are called first.
    async fn create_statements(
        &mut self,
        functions: Vec<TableName>,
        here: &BTreeMap<String, Vec<StoredProgram>>,
        there: &BTreeSet<Routine>,
        notes: &mut Vec<ConversionNote>,
    ) -> Result<Vec<String>, Failure> {
        let mut open: Vec<Routine> = functions
            .into_iter()
            .map(|f| ("function".to_owned(), f))
            .collect();
        let (mut seen, mut statements) = (BTreeSet::new(), Vec::new());
        while let Some((kind, name)) = open.pop() {
            let key = (
                kind.clone(),
                TableName::new(&name.database, name.table.to_lowercase()),
            );
            if !self.databases.contains(&name.database) || there.contains(&key) || !seen.insert(key) {
                continue;
            }
            let read = self
                .source
                .create_program(&name.database, &kind, &name.table)
                .await;
            let program = read.map_err(|failure| match failure.code() {
                // Servers say of a routine that the account may not see that it does not exist.
                code if code == codes::src::STATEMENT_FAILED => Failure::new(
                    codes::src::PRIVILEGE_MISSING,
                    format!(
                        "the {kind} {name} does not exist or is hidden from the source's account: GRANT SELECT ON mysql.proc \
                         (MariaDB, MySQL 5.7) or GRANT SHOW_ROUTINE ON *.* (MySQL 8 and later), or create it at the destination"
                    ),
                ),
                _ => failure,
            })?;
            let rendered = render(&program, &self.target).map_err(|why| {
                let message = format!(
                    "it needs the {kind} {name}, which must be created at the destination by hand: {why}"
                );
                Failure::new(codes::schema::CONSTRUCT_NOT_SUPPORTED, message)
            })?;
            let database = self.target.database(&name.database);
            if !self.grants.has_on_database("CREATE ROUTINE", &database) {
                let message = format!(
                    "it needs the {kind} {name}: GRANT CREATE ROUTINE, EXECUTE ON {}.* TO the destination's account",
                    quote_identifier(&database)
                );
                return Err(Failure::new(codes::dst::PRIVILEGE_MISSING, message));
            }
            for (database, programs) in here {
                let named = *database == name.database || program.statement.contains(database.as_str());
                let called = programs.iter().filter(|p| named && calls(&program.statement, p));
                open.extend(called.map(|p| (p.kind.clone(), TableName::new(database, &p.name))));
            }
            let note = |what: &str, from: String, to: &str| ConversionNote {
                object: format!("{kind} {name}"),
                what: what.to_owned(),
                from,
                to: to.to_owned(),
                lossy: false,
                loss: None,
            };
            let definer = program.definer.clone();
            notes.push(note(
                "created before the view; definer",
                definer,
                "the account that migrates",
            ));
            notes.extend(
                rendered
                    .notes
                    .iter()
                    .map(|n| note("its text", "as at the source".to_owned(), n)),
            );
            let create = rendered.statement(None);
            statements.splice(0..0, rendered.session.into_iter().chain([create]));
        }
        if !statements.is_empty() {
            statements.extend(self.restore.iter().cloned());
        }
        Ok(statements)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_found_by_whole_names() {
        let text =
            "CREATE FUNCTION f() RETURNS INT BEGIN CALL d.`Prepare`; RETURN `Tax` (net) + subtotal(1); END";
        let is_called = |kind: &str, name: &str| {
            let (kind, name) = (kind.to_owned(), name.to_owned());
            calls(text, &StoredProgram { kind, name })
        };
        assert!(is_called("function", "tax") && is_called("procedure", "prepare"));
        assert!(
            !is_called("function", "net") && !is_called("function", "total") && !is_called("trigger", "tax")
        );
    }
}
