//! The full import of a project.

use std::sync::Arc;

use oms_apply::ImportConfig;
use oms_connector::SourceOptions;
use oms_core::{ComponentKind, Failure};
use oms_plan::{captured_tables, facts, mappings, options::full, position, steps_include, transformed};
use oms_proto::v1::StepKind;

use super::Assignment;
use crate::{Behavior, FullImport, FullImportSettings, Live, components::cascade_scope};

impl Assignment<'_> {
    pub(super) fn full_import(&self) -> Result<Arc<dyn Behavior>, Failure> {
        let (project, spec) = (self.project, &self.spec);
        let (metadata, id, first) = (self.metadata(), self.id.project().clone(), full::tuning(spec));
        let tuning = Live::new(move || {
            let state = metadata.state().ok();
            let record = state.as_ref().and_then(|s| s.project(id.as_str()));
            let spec = record.and_then(|r| r.public.as_ref()?.spec.as_ref());
            spec.map_or(first, full::tuning)
        });
        let settings = FullImportSettings {
            tables: mappings(project),
            config: ImportConfig {
                check_empty: !project.existing_rows_accepted,
                ..full::config(spec)
            },
            tuning,
            log_position: steps_include(project, StepKind::IncrTransfer),
        };
        let store = facts(project, ComponentKind::Store).unwrap_or_default();
        let source = self.source.as_source()?.source(SourceOptions {
            tables: captured_tables(project),
            // Rows as of the start of capture, where the source has them: then no change is in both.
            as_of: position(Some(&store.store_start))?,
            lock_tables: full::resolved(spec).lock_keyless_tables,
            ..self.source_options(&self.id.to_string())
        })?;
        let (source, left_out) = transformed(source, project);
        let sink = self.sink(&source)?;
        let import =
            FullImport::new(source, sink, settings).cascading(cascade_scope(spec, &project.selection));
        Ok(Arc::new(import.leaving_out(left_out)))
    }
}
