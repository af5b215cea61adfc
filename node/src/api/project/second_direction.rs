//! Refuses to run a project and its reverse project at once where crossing updates would swap their values unnoticed.

use oms_core::{Failure, codes};
use oms_meta::{AntiEntropyObstacle, MetaState};
use oms_plan::spec_of;
use oms_proto::meta::ProjectRecord;

/// Checks the two directions of a bidirectional project, as they are about to be.
///
/// # Errors
/// `OMS-API-0001` unless they detect crossing updates, or a spec rules those out.
pub(super) fn check_detection(state: &MetaState, directions: [&ProjectRecord; 2]) -> Result<(), Failure> {
    if directions.iter().any(|record| spec_of(record).one_writer_per_row) {
        return Ok(());
    }

    let obstacle = directions
        .iter()
        .find_map(|record| state.detection_obstacle(record));
    let cause = match obstacle {
        Some(AntiEntropyObstacle::Product) => "with PostgreSQL",
        Some(AntiEntropyObstacle::DmlFilter) => "with a `dml` filter",
        Some(AntiEntropyObstacle::PartialRows) => "with `incremental.partial_rows: apply`",
        _ => return Ok(()),
    };
    let message = format!(
        "{cause}, updates of one row at both ends are not detected, and each end would keep the other's value. If no row is \
         ever written at both ends, set `one_writer_per_row: true` in the reverse project. Reverse replication after a \
         switchover does not need it"
    );
    Err(Failure::new(codes::api::INVALID_ARGUMENT, message))
}
