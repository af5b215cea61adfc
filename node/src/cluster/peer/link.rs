//! Measures the network link from this node to a data source.

use std::time::Duration;

use oms_actors::MetadataStore as _;
use oms_core::{Failure, codes};
use oms_proto::peer::{MeasureLinkRequest, MeasureLinkResponse};

use crate::api::Backend;

const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(12);

pub(crate) async fn measure_link(
    backend: &Backend,
    request: MeasureLinkRequest,
) -> Result<MeasureLinkResponse, Failure> {
    let data_source = backend
        .wiring
        .data_source(&*backend.metadata.state()?, &request.data_source)?;
    let speed = tokio::time::timeout(MEASUREMENT_TIMEOUT, data_source.link_speed(request.upload)).await;
    let speed = speed.map_err(|_| {
        Failure::new(
            codes::api::UNAVAILABLE,
            format!(
                "the link was not measured within {} s",
                MEASUREMENT_TIMEOUT.as_secs()
            ),
        )
    })??;

    let round_trip = speed.as_ref().map_or(Duration::ZERO, |speed| speed.round_trip);
    Ok(MeasureLinkResponse {
        round_trip_us: u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX),
        bytes_per_second: speed.map_or(0, |speed| speed.bytes_per_second),
        disk_wait_ms: u64::try_from(backend.lease.disk.wait().as_millis()).unwrap_or(u64::MAX),
    })
}
