//! Drops a server's hidden tables when its last project is released.

use std::time::Duration;

use oms_core::Failure;
use tokio::time::timeout;

use crate::{Context, MetadataStore};

/// Empty tables that stay are no reason to hold up a release.
const DROP_TIMEOUT: Duration = Duration::from_secs(30);

/// Called after each component's removal, so that the last one finds the tables unused.
pub(super) async fn drop_unused(metadata: &dyn MetadataStore, context: &Context) -> Result<(), Failure> {
    let state = metadata.state()?;
    let record = state.project(context.id.project().as_str());
    // A forced release may leave a writer behind, which only the end record fences.
    let Some(record) = record.filter(|r| !r.release_forced) else {
        return Ok(());
    };
    let was_written_at_source = record
        .public
        .as_ref()
        .is_some_and(|p| !p.reverse_of.is_empty() || !p.switchovers.is_empty());
    let source = was_written_at_source.then_some(&record.source_id);
    for id in source
        .into_iter()
        .chain([&record.destination_id])
        .filter(|id| !state.is_server_in_use(id))
    {
        let end = metadata.data_source(&state, id)?;
        let Ok(database) = end.as_destination() else {
            continue;
        };
        let reason = match timeout(DROP_TIMEOUT, database.drop_hidden_tables()).await {
            Ok(Ok(())) => continue,
            Ok(Err(failure)) => failure.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        context.log.warn(format!(
            "omsnode_meta may remain at {:?}: {reason}",
            end.record.name
        ));
    }
    Ok(())
}
