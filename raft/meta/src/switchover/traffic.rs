//! Records that a client holds the applications' traffic, so that the next client knows what an interrupted one has left.

use oms_proto::{
    meta::ProjectRecord,
    v1::{Switchover, SwitchoverState, TrafficState},
};
use oms_types::codes;

use super::note;
use crate::state::{CommandResult, refuse};

/// Records that traffic is held, before the client holds anything. Idempotent.
pub(super) fn hold(switchover: &mut Switchover, now: i64) -> u64 {
    if switchover.traffic() != TrafficState::Held {
        switchover.set_traffic(TrafficState::Held);
        note(switchover, now, "holding traffic");
    }
    0
}

/// Records that the client has sent the traffic to the database that takes writes. Idempotent.
pub(super) fn release(record: &mut ProjectRecord, now: i64) -> CommandResult {
    let last = record
        .public
        .as_mut()
        .and_then(|project| project.switchovers.last_mut());
    let Some(switchover) = last else {
        return refuse(codes::api::WRONG_STATE, "the project has no switchover");
    };
    if !switchover.is_destination_ready() && switchover.state() != SwitchoverState::Canceled {
        return refuse(codes::api::WRONG_STATE, "neither end is ready for traffic");
    }

    if switchover.traffic() == TrafficState::Held {
        let held_ms = now.saturating_sub(switchover.write_stop_began_at_ms);
        switchover.traffic_held_ms = u64::try_from(held_ms).unwrap_or_default();
        note(switchover, now, format!("traffic is released after {held_ms} ms"));
    }
    switchover.set_traffic(TrafficState::Released);
    Ok(0)
}
