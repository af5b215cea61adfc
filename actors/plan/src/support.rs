//! Says what a project can do with single tables while it replicates, and why not.

use oms_core::Capabilities;
use oms_meta::has_step;
use oms_proto::v1::{OnExistingRows, ProjectSpec, RebuildPolicy, StepKind};

use crate::options::incremental::start_at_us;

/// Something that incremental synchronization does to one table while the others flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableOperation {
    /// Add it to the project.
    Add,
    /// Recopy or repair it. Parking needs this, too: it is the way back.
    Copy,
    /// Replace it at the destination, on request.
    Rebuild,
    /// The same after a schema change, without being asked.
    AutomaticRebuild,
}

/// Why a project of this spec cannot do that; `None`: it can.
pub fn table_obstacle(
    operation: TableOperation,
    spec: &ProjectSpec,
    source: &Capabilities,
) -> Option<String> {
    let of_copy = || copy_obstacle(spec, source);
    match operation {
        TableOperation::Add => add_obstacle(spec, source),
        TableOperation::Copy => of_copy(),
        TableOperation::Rebuild => of_copy().or_else(|| rebuild_obstacle(spec, source)),
        TableOperation::AutomaticRebuild => of_copy().or_else(|| automatic_obstacle(spec).map(str::to_owned)),
    }
}

fn add_obstacle(spec: &ProjectSpec, source: &Capabilities) -> Option<String> {
    if spec.rules.is_some() {
        return Some(
            "the project selects by rules; objects can be added only to projects that select by name"
                .to_owned(),
        );
    }
    (!source.shared_log).then(|| {
        format!(
            "which tables of {} are captured is fixed when the project is created; make another project for the new ones",
            source.product
        )
    })
}

fn copy_obstacle(spec: &ProjectSpec, source: &Capabilities) -> Option<String> {
    if source.cells {
        return Some(format!(
            "single tables of {} cannot be copied while its changes are applied",
            source.product
        ));
    }
    let has_all_rows = has_step(spec, StepKind::FullTransfer)
        || !spec.reverse_of.is_empty()
        || !spec.start_position.is_empty()
        || start_at_us(spec).is_some();
    let obstacle = if spec.publishes() {
        "single tables cannot be sent to a queue again"
    } else if !has_all_rows || !has_step(spec, StepKind::IncrTransfer) {
        "single tables are copied only in a project with the step `incremental`, and with the step `full`, `start_position`, `incremental.start_at` or `reverse_of`"
    } else if spec.merge_tables {
        "merged tables cannot be copied while changes are applied"
    } else if spec.is_bidirectional() || spec.conflicts.is_some() {
        "a copy would lose the rows that were written at the destination"
    } else {
        return None;
    };
    Some(obstacle.to_owned())
}

fn rebuild_obstacle(spec: &ProjectSpec, source: &Capabilities) -> Option<String> {
    (source.column_changes && !spec.replicates_ddl()).then(|| {
        format!(
            "tables of {} are rebuilt only with `incremental.ddl: follow`; `omsnode project set PROJECT incremental.ddl=follow` turns it on",
            source.product
        )
    })
}

fn automatic_obstacle(spec: &ProjectSpec) -> Option<&'static str> {
    if !spec.replicates_ddl() {
        Some("DDL is not replicated")
    } else if spec
        .incremental
        .is_some_and(|i| i.rebuild() == RebuildPolicy::Ask)
    {
        Some("`incremental.rebuild` is `ask`")
    } else if !has_step(spec, StepKind::StructTransfer) {
        Some("the project did not create the destination's tables")
    } else if spec
        .full
        .is_some_and(|full| full.on_existing_rows() == OnExistingRows::Ignore)
    {
        Some("the destination has rows of its own")
    } else if spec.incremental.is_some_and(|i| i.dml.is_some()) {
        Some("a DML filter keeps the destination's rows different from the source's")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{DdlSynchronization, FullOptions, IncrementalOptions, KafkaOptions};

    use super::*;

    fn possible(spec: &ProjectSpec, source: &Capabilities) -> [bool; 3] {
        use TableOperation as O;
        [O::Copy, O::Rebuild, O::AutomaticRebuild].map(|o| table_obstacle(o, spec, source).is_none())
    }

    #[test]
    fn only_tables_that_hold_nothing_else_are_replaced_unasked() {
        let (log, mut spec) = (Capabilities::NONE, ProjectSpec::default());
        let catalog = Capabilities {
            column_changes: true,
            ..log
        };
        assert_eq!(possible(&spec, &log), [true, true, false]);
        assert_eq!(possible(&spec, &catalog), [true, false, false]);
        spec.incremental = Some(IncrementalOptions {
            ddl: DdlSynchronization::Follow as i32,
            ..Default::default()
        });
        assert_eq!(possible(&spec, &catalog), [true; 3]);
        spec.full = Some(FullOptions {
            on_existing_rows: OnExistingRows::Ignore as i32,
            ..Default::default()
        });
        assert_eq!(possible(&spec, &log), [true, true, false]);
        spec.kafka = Some(KafkaOptions::default());
        assert_eq!(possible(&spec, &log), [false; 3]);
    }
}
