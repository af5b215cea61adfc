//! Runs the prechecks of a replication group.

use oms_actors::{CheckedSite, group_prechecks};
use oms_proto::v1::{GroupSpec, PrecheckItem, SiteState};
use tonic::Status;

use super::{Backend, status};

/// Checks the sites of a new or changed group, and lists what its links will do to their triggers, routines and events.
pub(super) async fn prechecks(
    backend: &Backend,
    spec: &GroupSpec,
) -> Result<(Vec<PrecheckItem>, Vec<String>), Status> {
    let state = backend.visible().await.map_err(status)?;
    let group = state.group(&spec.name).and_then(|group| group.public.as_ref());
    let mut sites = Vec::new();
    for name in &spec.sites {
        let data_source = backend.data_source(&state, name).map_err(status)?;
        let has_tables = group.map_or(sites.is_empty(), |group| {
            let mut known = group.sites.iter();
            known.any(|site| site.data_source == data_source.record.id && site.state() == SiteState::Active)
        });
        sites.push(CheckedSite {
            data_source,
            has_tables,
        });
    }
    let now_us = backend.metadata.now_ms().saturating_mul(1_000);
    Box::pin(group_prechecks(spec, &sites, now_us))
        .await
        .map_err(status)
}
