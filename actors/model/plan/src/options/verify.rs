//! The `verify` section of a spec: verification options.

use oms_meta::has_step;
use oms_proto::v1::{self, Concurrency, ProjectSpec, StepKind};

use super::or;

/// The default of `max_differences`.
pub const MAX_DIFFERENCES: u64 = 10_000;
/// The default of `recheck_rounds` while changes are applied.
pub const RECHECK_ROUNDS: u32 = 20;

/// The section with its defaults. `changing`: changes are applied meanwhile, in either direction; where not, reading a
/// difference again can only show the same.
pub fn resolved(spec: &ProjectSpec, changing: bool) -> v1::VerifyOptions {
    let verify = spec.verify.unwrap_or_default();
    v1::VerifyOptions {
        concurrency: or(verify.concurrency, Concurrency::Normal as i32),
        max_differences: or(verify.max_differences, MAX_DIFFERENCES),
        recheck_rounds: or(verify.recheck_rounds, if changing { RECHECK_ROUNDS } else { 2 }),
        ..verify
    }
}

pub(crate) fn check(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let Some(verify) = spec.verify else { return };
    if matches!(verify.concurrency(), Concurrency::Auto | Concurrency::Custom) {
        problems.push("verify.concurrency: stable, normal or fast".to_owned());
    }
    let can_repeat = has_step(spec, StepKind::IncrTransfer)
        && (has_step(spec, StepKind::FullVerifier) || spec.kafka.is_some());
    if verify.again_after_seconds > 0 && verify.only_on_request {
        problems.push("verify.again_after_seconds: leave it out with `verify.only_on_request`".to_owned());
    }
    if verify.again_after_seconds > 0 && !can_repeat {
        problems.push(
            "verify.again_after_seconds: has no effect without the steps `incremental` and `verification`"
                .to_owned(),
        );
    }
}
