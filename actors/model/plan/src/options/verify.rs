//! The `verify` section of a spec: verification options.

use oms_meta::has_step;
use oms_proto::v1::{self, Concurrency, OnExistingRows, ProjectSpec, StepKind};
use oms_verify::{ReadRateLimit, VerifyOptions, VerifyPreset};

use super::or;

/// The section with its defaults. `changing`: changes are applied meanwhile, in either direction; where not, reading a
/// difference again can only show the same.
pub fn resolved(spec: &ProjectSpec, changing: bool) -> v1::VerifyOptions {
    let (verify, defaults) = (spec.verify.unwrap_or_default(), VerifyOptions::default());
    v1::VerifyOptions {
        concurrency: or(verify.concurrency, Concurrency::Normal as i32),
        max_differences: or(verify.max_differences, defaults.max_differences),
        recheck_rounds: or(
            verify.recheck_rounds,
            if changing { defaults.recheck_rounds } else { 2 },
        ),
        ..verify
    }
}

/// The settings of the verifier; `changing` as for [`resolved`].
pub fn config(spec: &ProjectSpec, changing: bool) -> VerifyOptions {
    let verify = resolved(spec, changing);
    let preset = match verify.concurrency() {
        Concurrency::Stable => VerifyPreset::Stable,
        // The others are refused in specs.
        Concurrency::Normal | Concurrency::Unspecified | Concurrency::Auto | Concurrency::Custom => {
            VerifyPreset::Normal
        }
        Concurrency::Fast => VerifyPreset::Fast,
    };
    VerifyOptions {
        workers: preset.workers(),
        max_differences: verify.max_differences,
        recheck_rounds: verify.recheck_rounds,
        ignore_destination_only: spec
            .full
            .is_some_and(|f| f.on_existing_rows() == OnExistingRows::Ignore),
        pacing: ReadRateLimit {
            rows_per_second: Some(verify.max_rows_per_second).filter(|n| *n > 0),
            bytes_per_second: Some(verify.max_bytes_per_second).filter(|n| *n > 0),
        },
        ..VerifyOptions::default()
    }
}

pub(crate) fn check(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let Some(verify) = spec.verify else { return };
    if matches!(verify.concurrency(), Concurrency::Auto | Concurrency::Custom) {
        problems.push("verify.concurrency: stable, normal or fast".to_owned());
    }
    let can_repeat = has_step(spec, StepKind::IncrTransfer) && has_step(spec, StepKind::FullVerifier);
    if verify.again_after_seconds > 0 && !can_repeat {
        problems.push(
            "verify.again_after_seconds: has no effect without the steps `incremental` and `verification`"
                .to_owned(),
        );
    }
}
