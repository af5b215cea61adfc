//! Adds the sequences that column defaults use to the migration plan: a table cannot be created without them.

use std::collections::BTreeSet;

use oms_core::{Failure, ObjectKind, TableName, codes};
use oms_mysql_family::catalog::Catalog;
use oms_schema::{MigrationPlan, NameMapping, ObjectError, ObjectState, TableDefinition};

/// Puts the statements that create a table's sequences before its own. The switchover advances the sequences of the
/// project's `databases`; a table that needs another one fails.
pub(super) async fn add_to(
    plan: &mut MigrationPlan,
    source: &mut Catalog<'_>,
    databases: &BTreeSet<String>,
    renames: &NameMapping,
) -> Result<(), Failure> {
    for object in &mut plan.objects {
        let record = &mut object.record;
        let has_any = object
            .definition
            .as_ref()
            .is_some_and(|d| !d.sequences("").is_empty());
        if record.name.kind != ObjectKind::Table || record.state != ObjectState::Ready || !has_any {
            continue;
        }
        let Ok(definition) = TableDefinition::parse(&record.source_definition) else {
            continue;
        };
        for sequence in definition.sequences(&record.source.database) {
            match statement(source, &sequence, databases, renames).await {
                Ok(create) => record.statements.insert(0, create),
                Err(failure) if failure.is_transient() => return Err(failure),
                Err(failure) => record.failed(ObjectError::new(failure.code(), failure.text())),
            }
        }
    }
    Ok(())
}

async fn statement(
    source: &mut Catalog<'_>,
    sequence: &TableName,
    databases: &BTreeSet<String>,
    renames: &NameMapping,
) -> Result<String, Failure> {
    if !databases.contains(&sequence.database) {
        let message =
            format!("it takes a default from the sequence {sequence}, whose database is not in the project");
        return Err(Failure::new(codes::schema::CONSTRUCT_NOT_SUPPORTED, message));
    }
    let shown = source.create_sequence(sequence).await?;
    // Only the name is in backticks.
    let Some((_, options)) = shown.rsplit_once('`') else {
        return Err(Failure::new(codes::schema::STATEMENT_NOT_UNDERSTOOD, shown).context(sequence));
    };
    Ok(format!(
        "CREATE SEQUENCE IF NOT EXISTS {}{options}",
        renames.table(sequence)
    ))
}
