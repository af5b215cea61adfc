//! The gRPC API, the error codes, the flags and the metrics of the latest release are still there.

mod api;
mod flags;
mod metrics;
#[allow(dead_code, reason = "the tests of stored data use the rest")]
#[path = "../../released/releases.rs"]
mod releases;

use releases::LATEST;

#[test]
#[ignore = "writes the fixtures"]
fn write_fixtures() {
    LATEST.save(
        "codes.txt",
        oms_types::catalogue().map(|code| code.to_string()).collect(),
    );
    LATEST.save("protobuf.txt", api::listing(oms_proto::DESCRIPTORS));
    LATEST.save("flags.txt", flags::flags());
    LATEST.save("metrics.txt", metrics::metrics());
}
