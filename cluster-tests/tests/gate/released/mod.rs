//! The gRPC API, the error codes, the flags and the metrics of each release are still there.

mod api;
mod flags;
mod metrics;
#[allow(dead_code, reason = "the tests of stored data use the rest")]
#[path = "../../released/releases.rs"]
mod releases;

use std::collections::BTreeSet;

use releases::{LATEST, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, Release};

const RELEASES: [Release; 5] = [LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10];

/// [`Release::assert_kept`] of every release.
fn assert_kept(name: &str, now: &BTreeSet<String>) {
    for release in RELEASES {
        release.assert_kept(name, now);
    }
}

#[test]
#[ignore = "writes the fixtures"]
fn write_fixtures() {
    LATEST.save(
        "codes.txt",
        oms_types::catalogue().map(|code| code.to_string()).collect(),
    );
    LATEST.save("constants.txt", api::constants());
    LATEST.save("protobuf.txt", api::listing(oms_proto::DESCRIPTORS));
    LATEST.save("flags.txt", flags::flags());
    LATEST.save("metrics.txt", metrics::metrics());
}
