//! Opens the appliers of several lanes concurrently, because each takes about ten round trips.

use futures::future::join_all;
use oms_core::{Applier, Claim, Failure, LaneId};

/// Servers limit the logins that are under way.
const CONCURRENT_LOGINS: usize = 8;

/// The appliers of the lanes from `first` on, in order: some or all of those that are missing for `lanes` lanes.
pub(super) async fn open_appliers(
    claim: &dyn Claim,
    first: LaneId,
    lanes: usize,
) -> Result<Vec<Box<dyn Applier>>, Failure> {
    let count = lanes.saturating_sub(first.0 as usize).min(CONCURRENT_LOGINS);
    let mut opening = Vec::new();
    for lane in (first.0..).take(count) {
        opening.push(claim.applier(LaneId(lane)));
    }
    join_all(opening).await.into_iter().collect()
}
