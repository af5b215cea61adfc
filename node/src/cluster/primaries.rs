//! The leader's loop that tracks the primary of each data source with failover hosts. Stores do this too, but not every
//! data source has a running Store.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use oms_actors::PrimaryWatch;
use tokio_util::sync::CancellationToken;

use crate::daemon::wiring::NodeMetadataStore;

/// Data sources that are looked at together.
const MAX_CONCURRENT_CHECKS: usize = 16;

/// Keeps their addresses at their primaries, while this node leads.
pub(crate) async fn follow(wiring: Arc<NodeMetadataStore>, cancel: CancellationToken) {
    let rounds = async {
        loop {
            tokio::time::sleep(PrimaryWatch::PAUSE).await;
            let look = |data_source| {
                let metadata = wiring.clone();
                async move {
                    let watch = PrimaryWatch {
                        metadata,
                        data_source,
                    };
                    if let Err(failure) = watch.look().await {
                        tracing::debug!(data_source = watch.data_source, "{failure}");
                    }
                }
            };
            stream::iter(watched(&wiring))
                .for_each_concurrent(MAX_CONCURRENT_CHECKS, look)
                .await;
        }
    };
    cancel.run_until_cancelled(rounds).await;
}

fn watched(wiring: &NodeMetadataStore) -> Vec<String> {
    let leads = wiring.metadata.leader() == Some(wiring.metadata.node_id());
    let Some(state) = wiring.metadata.state().ok().filter(|_| leads) else {
        return Vec::new();
    };
    let all = state.data_sources().filter_map(|record| record.public.as_ref());
    all.filter(|d| {
        d.connection
            .as_ref()
            .is_some_and(|c| !c.failover_hosts.is_empty())
    })
    .map(|d| d.id.clone())
    .collect()
}
