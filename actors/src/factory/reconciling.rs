//! Builds the settings for reconciling rows after the source has lost part of its log.

use std::sync::Arc;

use oms_connector::{DataSource, SourceOptions};
use oms_core::{ComponentKind, Position};
use oms_plan::{captured_tables, facts, server_charsets, transformed};
use oms_proto::{meta::ProjectRecord, v1::LostChanges};
use oms_types::ProjectId;

use crate::{Live, Metadata, ReconcileSettings};

/// Whether the project compares all rows then, as it is now. Not before incremental synchronization has begun: until then the
/// destination holds no state of the source.
pub(super) fn is_wanted(metadata: Metadata, project: &ProjectId) -> Live<bool> {
    let project = project.to_string();
    Live::new(move || {
        let Ok(state) = metadata.state() else { return false };
        let Some(record) = state.project(&project) else {
            return false;
        };
        let spec = record.public.as_ref().and_then(|p| p.spec.as_ref());
        let asked = spec
            .and_then(|s| s.incremental)
            .is_some_and(|i| i.lost_changes() == LostChanges::Reconcile);
        asked && facts(record, ComponentKind::IncrSync).is_some_and(|f| !f.applied.is_empty())
    })
}

/// How incremental synchronization compares all rows. `None`: the source cannot show them as they were.
pub(super) fn how(
    metadata: Metadata,
    project: &ProjectId,
    source: &DataSource,
    record: &ProjectRecord,
) -> Option<ReconcileSettings> {
    if !source.capabilities().as_of_reads {
        return None;
    }
    let follows_ddl = oms_plan::spec_of(record).replicates_ddl();
    let (source, record) = (source.clone(), record.clone());
    let as_of = move |position: &Position| {
        let rows = source.as_source()?.source(SourceOptions {
            tables: captured_tables(&record),
            as_of: Some(position.clone()),
            ..SourceOptions::default()
        })?;
        Ok(transformed(rows, &record).0)
    };
    Some(ReconcileSettings {
        wanted: is_wanted(metadata, project),
        follows_ddl,
        as_of: Arc::new(as_of),
        charsets: server_charsets(),
    })
}
