//! Collects the progress samples and network measurements for a project's bottleneck diagnosis.

use std::time::Duration;

use oms_core::{ComponentKind, Failure, codes};
use oms_meta::MetaState;
use oms_plan::spec_of;
use oms_proto::{
    meta::{ComponentRecord, ProjectRecord},
    peer::{MeasureLinkRequest, MeasureLinkResponse},
    v1::{ComponentState, Diagnosis, StepProgress},
};
use tokio::time::Instant;

use super::MonitoringApi;
use crate::{
    api::project,
    cluster::peer::measure_link,
    observability::monitoring::{DiagnosisInput, ProgressInterval, diagnose},
};

/// For how long a project is watched.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(5);

fn running(record: &ProjectRecord, kind: ComponentKind) -> Option<(&ProjectRecord, &ComponentRecord)> {
    let found = record
        .components
        .iter()
        .find(|c| c.kind == kind.as_str() && c.state() == ComponentState::Running);
    found.map(|component| (record, component))
}

impl MonitoringApi {
    pub(super) async fn diagnose(&self, name: &str) -> Result<Diagnosis, Failure> {
        let (visible, state) = (self.0.visible().await?, self.0.metadata.state()?);
        let record = project::find(&visible, name)?;
        let worker =
            running(record, ComponentKind::FullImport).or_else(|| running(record, ComponentKind::IncrSync));
        let worker = worker.ok_or_else(|| {
            Failure::new(
                codes::api::WRONG_STATE,
                "neither full import nor incremental synchronization runs; `omsnode project show` says why",
            )
        })?;
        let store = running(record, ComponentKind::Store)
            .or_else(|| running(state.project(&record.log_project)?, ComponentKind::Store));
        let store = store.filter(|_| worker.1.kind == ComponentKind::IncrSync.as_str());

        let begun = Instant::now();
        let before = (self.progress(Some(worker)).await, self.progress(store).await);
        tokio::time::sleep(OBSERVATION_PERIOD).await;
        let after = (self.progress(Some(worker)).await, self.progress(store).await);
        let length = begun.elapsed();
        let interval = |before: Option<StepProgress>, after: Option<StepProgress>| {
            before
                .zip(after)
                .map(|(before, after)| ProgressInterval { before, after })
        };
        let seen = interval(before.0, after.0).ok_or_else(|| {
            Failure::new(
                codes::api::UNAVAILABLE,
                format!("node {} does not show {}", worker.1.node, worker.1.kind),
            )
        })?;
        let reader = store.unwrap_or(worker).1.node;
        let (source, destination) = tokio::join!(
            self.link(&state, reader, &record.source_id, false),
            self.link(&state, worker.1.node, &record.destination_id, true)
        );

        let disk_waits = [(reader, source), (worker.1.node, destination)].map(|(node, link)| {
            (
                node,
                Duration::from_millis(link.map_or(0, |link| link.disk_wait_ms)),
            )
        });
        let is_measured = |link: &MeasureLinkResponse| link.bytes_per_second > 0;
        let spec = spec_of(record);
        Ok(diagnose(&DiagnosisInput {
            length,
            worker: seen,
            store: interval(before.1, after.1),
            store_is_remote: reader != worker.1.node,
            is_throttled: spec
                .full
                .is_some_and(|full| full.max_rows_per_second > 0 || full.max_bytes_per_second > 0),
            source: source.filter(is_measured),
            destination: destination.filter(is_measured),
            disk_waits,
        }))
    }

    async fn progress(&self, of: Option<(&ProjectRecord, &ComponentRecord)>) -> Option<StepProgress> {
        let (record, component) = of?;
        self.0.observer.component(record, component).await?.progress
    }

    /// As that node measures it; `None` if it cannot.
    async fn link(
        &self,
        state: &MetaState,
        node: u64,
        data_source: &str,
        upload: bool,
    ) -> Option<MeasureLinkResponse> {
        let request = MeasureLinkRequest {
            data_source: data_source.to_owned(),
            upload,
        };
        let measured = if node == self.0.metadata.node_id() {
            measure_link(&self.0, request).await.ok()?
        } else {
            let peer = self.0.peer(state, node).ok()?;
            peer.peer_service()
                .measure_link(peer.request(request))
                .await
                .ok()?
                .into_inner()
        };
        Some(measured)
    }
}
