//! Finds the rows that a conflict has left without their parent, and gives them to the parent's winner.

use oms_core::{Disposition, Failure, MissingParent, TableName, codes};
use oms_sql::quote_identifier;

use super::{
    restore::{AS_APPLICATION, is_literal},
    session::{Session, SqlError},
};

/// The rows of one transaction.
const PART_ROWS: u64 = 10_000;

/// The errors for a column, a database and a table that does not exist.
const UNKNOWN_OBJECT: [u16; 3] = [1054, 1049, 1146];

fn refused(parent: &MissingParent, why: &str) -> Failure {
    Failure::new(codes::apply::NOT_RESTORABLE, format!("{}: {why}", parent.child))
}

/// The condition that columns equal these values. `None` if one is not a literal: the record comes from a table of the
/// destination, so anything else could inject SQL.
fn condition<'c>(cells: impl IntoIterator<Item = (&'c String, &'c String)>) -> Option<String> {
    let equals = |(column, value): (&String, &String)| {
        is_literal(value).then(|| format!("{}={value}", quote_identifier(column)))
    };
    let parts: Vec<String> = cells.into_iter().map(equals).collect::<Option<_>>()?;
    Some(parts.join(" AND "))
}

fn of_cells(cells: &[(String, String)]) -> Option<String> {
    condition(cells.iter().map(|(column, value)| (column, value)))
}

async fn exists(session: &mut Session, table: &TableName, condition: &str) -> Result<bool, SqlError> {
    let query = format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1");
    Ok(!session.rows::<u8>(query).await?.is_empty())
}

/// The condition that finds the orphans, if there are any.
async fn find(session: &mut Session, parent: &MissingParent) -> Result<Option<String>, Failure> {
    let values = parent.reference.iter().map(|(_, value)| value);
    let conditions = condition(parent.referenced.iter().zip(values)).zip(of_cells(&parent.reference));
    let (is_parent, is_child) =
        conditions.ok_or_else(|| refused(parent, "the reference was not recorded"))?;

    let found = async {
        let has_parent = exists(session, &parent.table, &is_parent).await?;
        Ok::<bool, SqlError>(!has_parent && exists(session, &parent.child, &is_child).await?)
    };
    match found.await {
        Ok(has_orphans) => Ok(has_orphans.then_some(is_child)),
        Err(error)
            if error
                .number
                .is_some_and(|number| UNKNOWN_OBJECT.contains(&number)) =>
        {
            Ok(None)
        }
        Err(error) => Err(error.failure),
    }
}

/// Implements [`oms_core::Sink::has_orphans`].
pub(super) async fn remain(session: &mut Session, parent: &MissingParent) -> Result<bool, Failure> {
    Ok(find(session, parent).await?.is_some())
}

/// Implements [`oms_core::Sink::reassign_orphans`]. After an error the session must be dropped.
pub(super) async fn reassign(session: &mut Session, parent: &MissingParent) -> Result<u64, Failure> {
    let explained = |error: SqlError| match error.failure.disposition() {
        Disposition::Retry => error.failure,
        _ => refused(parent, error.failure.detail()),
    };
    let Some(is_orphan) = find(session, parent).await? else {
        return Ok(0);
    };

    let mut is_winner = None;
    for condition in parent.winner.iter().filter_map(|key| of_cells(key)) {
        if exists(session, &parent.table, &condition)
            .await
            .map_err(explained)?
        {
            is_winner = Some(condition);
            break;
        }
    }
    let is_winner = is_winner.ok_or_else(|| {
        refused(
            parent,
            &format!(
                "no row of {} has taken the place of the missing one",
                parent.table
            ),
        )
    })?;

    // The derived table lets a table refer to itself.
    let assignment = |((column, _), referenced): (&(String, String), &String)| {
        format!(
            "{}=(SELECT v FROM (SELECT {} v FROM {} WHERE {is_winner} LIMIT 1) winner)",
            quote_identifier(column),
            quote_identifier(referenced),
            parent.table
        )
    };
    let assignments: Vec<String> = parent
        .reference
        .iter()
        .zip(&parent.referenced)
        .map(assignment)
        .collect();
    let update = format!(
        "UPDATE {} SET {} WHERE {is_orphan} LIMIT {PART_ROWS}",
        parent.child,
        assignments.join(",")
    );
    let lock = format!(
        "SELECT 1 FROM {} WHERE {is_winner} LIMIT 1 FOR UPDATE",
        parent.table
    );

    session.run(AS_APPLICATION).await?;
    let mut reassigned = 0;
    loop {
        // Without the winner, the update would clear the references.
        session.run(b"BEGIN").await?;
        if session.rows::<u8>(lock.clone()).await?.is_empty() {
            return Err(refused(parent, "the winner was deleted meanwhile"));
        }

        let outcome = session.run(update.as_bytes()).await.map_err(explained)?;
        session.run(b"COMMIT").await?;
        reassigned += outcome.affected;
        if outcome.affected < PART_ROWS {
            return Ok(reassigned);
        }
    }
}
