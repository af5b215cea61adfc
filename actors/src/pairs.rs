//! Loads the table schemas of the source and the destination, and pairs their columns.

use std::sync::Arc;

use oms_apply::CascadeScope;
use oms_core::{Failure, Sink, Source, TableName, TableNameMapping, TablePair, TableSchema, codes};

/// Reads the definitions of all tables at both sides and pairs their columns by name.
///
/// # Errors
/// `OMS-DST-0009` names every destination table that is missing; those of [`TablePair::by_name`].
pub(crate) async fn load_pairs(
    source: &dyn Source,
    sink: &dyn Sink,
    mappings: &[TableNameMapping],
) -> Result<Arc<Vec<TablePair>>, Failure> {
    let names: Vec<_> = mappings.iter().map(|m| m.source.clone()).collect();
    let targets: Vec<_> = mappings.iter().map(|m| m.destination.clone()).collect();
    let at_source = source.load_tables(&names).await?;
    let at_destination = match sink.announces() {
        true => at_source
            .iter()
            .zip(&targets)
            .map(|(table, to)| Some(as_published(table, to)))
            .collect(),
        false => sink.load_tables(&targets).await?,
    };
    let missing: Vec<_> = targets
        .iter()
        .zip(&at_destination)
        .filter(|(_, found)| found.is_none())
        .map(|(name, _)| name.to_string())
        .collect();
    if !missing.is_empty() {
        return Err(Failure::new(codes::dst::TABLE_MISSING, missing.join(", ")));
    }
    let pairs = at_source
        .into_iter()
        .zip(at_destination.into_iter().flatten())
        .map(|(s, d)| TablePair::by_name(Arc::new(s), Arc::new(d)))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(Arc::new(pairs))
}

/// A table as messages have it: with what the source computes.
pub(crate) fn as_published(table: &TableSchema, to: &TableName) -> TableSchema {
    let mut schema = table.clone();
    schema.name = to.clone();
    for column in &mut schema.columns {
        column.generated = None;
    }
    schema.columns.reintern();
    schema
}

/// The pairs with just the foreign keys whose actions are reproduced: none without a scope, or where the source logs them.
///
/// # Errors
/// Those of [`CascadeScope::reproduced`].
pub(crate) async fn with_reproduced_keys(
    pairs: Arc<Vec<TablePair>>,
    source: &dyn Source,
    scope: Option<&CascadeScope>,
) -> Result<Arc<Vec<TablePair>>, Failure> {
    if pairs.iter().all(|pair| pair.source.cascades.is_empty()) {
        return Ok(pairs);
    }
    if let Some(scope) = scope
        && !source.logs_cascades().await?
    {
        return scope.reproduced(&pairs).map(Arc::new);
    }
    let mut pairs = Arc::unwrap_or_clone(pairs);
    for pair in pairs.iter_mut().filter(|pair| !pair.source.cascades.is_empty()) {
        Arc::make_mut(&mut pair.source).cascades.clear();
    }
    Ok(Arc::new(pairs))
}

/// Reads the definitions of all tables at both sides and pairs their columns by name. A table that
/// cannot be paired keeps its failure and does not stop the others; transient failures stop.
pub async fn load_pairs_each(
    source: &dyn Source,
    sink: &dyn Sink,
    mappings: &[TableNameMapping],
) -> Result<Vec<(TableNameMapping, Result<TablePair, Failure>)>, Failure> {
    match load_pairs(source, sink, mappings).await {
        Ok(pairs) => {
            return Ok(mappings
                .iter()
                .cloned()
                .zip(pairs.iter().cloned().map(Ok))
                .collect());
        }
        Err(failure) if failure.is_transient() => return Err(failure),
        // One of them: find out which.
        Err(_) => {}
    }
    let mut all = Vec::with_capacity(mappings.len());
    for mapping in mappings {
        let one = load_pairs(source, sink, std::slice::from_ref(mapping)).await;
        let one = match one {
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => Err(failure),
            Ok(pairs) => pairs.first().cloned().ok_or_else(|| {
                Failure::new(
                    codes::schema::DEFINITION_DIFFERS,
                    format!("{} was not read", mapping.source),
                )
            }),
        };
        all.push((mapping.clone(), one));
    }
    Ok(all)
}
