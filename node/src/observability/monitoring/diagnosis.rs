//! Finds a project's bottleneck from two samples of its progress.

use std::time::Duration;

use oms_proto::{
    peer::MeasureLinkResponse as Link,
    v1::{Bottleneck, Diagnosis, StepKind, StepProgress},
};

/// Incremental synchronization with less lag keeps up. An idle source's heartbeats alone make some seconds.
const MAX_HEALTHY_LAG_MS: u64 = 5_000;
/// A sync that takes longer holds the change log and the metadata back.
const MAX_HEALTHY_SYNC: Duration = Duration::from_secs(2);
/// A link that carries this share of what it was measured to carry is full.
const SATURATED_SHARE: f64 = 0.6;
/// Round trips of a chunk or a batch, at least.
const ROUND_TRIPS: f64 = 2.0;

/// A component's progress at the start and at the end of the observation period.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProgressInterval {
    pub(crate) before: StepProgress,
    pub(crate) after: StepProgress,
}

impl ProgressInterval {
    fn counter_increase(&self, of: fn(&StepProgress) -> u64) -> f64 {
        of(&self.after).saturating_sub(of(&self.before)) as f64
    }
}

/// The measurements from which a project's bottleneck is diagnosed.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiagnosisInput {
    pub(crate) length: Duration,
    /// Full import or incremental synchronization.
    pub(crate) worker: ProgressInterval,
    /// For incremental synchronization: the progress of its Store, if that runs and was seen.
    pub(crate) store: Option<ProgressInterval>,
    pub(crate) store_is_remote: bool,
    /// The spec limits the rate of full import.
    pub(crate) is_throttled: bool,
    pub(crate) source: Option<Link>,
    pub(crate) destination: Option<Link>,
    /// The nodes that read and write, each with how long it has waited for a sync of its disk.
    pub(crate) disk_waits: [(u64, Duration); 2],
}

type BottleneckVerdict = (Bottleneck, &'static str);

const SOURCE: BottleneckVerdict = (
    Bottleneck::Source,
    "Look at the source's load, locks and disk. More workers help while it has room.",
);
const DESTINATION: BottleneckVerdict = (
    Bottleneck::Destination,
    "Look at the destination's load, locks, indexes and disk. More workers or lanes help while it has room.",
);
const FAR_SOURCE: BottleneckVerdict = (
    Bottleneck::Network,
    "The link to the source is the bound. Run a node near it, and give the data source that region.",
);
const FAR_DESTINATION: BottleneckVerdict = (
    Bottleneck::Network,
    "The link to the destination is the bound. Run a node near it, and give the data source that region.",
);
const BUSY: BottleneckVerdict = (
    Bottleneck::Omsnode,
    "It waits for neither database. Look at the node's processors with `omsnode node history`.",
);

pub(crate) fn diagnose(r: &DiagnosisInput) -> Diagnosis {
    let (worker, seconds) = (&r.worker, r.length.as_secs_f64());
    let connections = |of: fn(&StepProgress) -> u64| worker.counter_increase(of) / 1e3 / seconds;
    let (reading, writing) = (connections(|p| p.reading_ms), connections(|p| p.writing_ms));
    let is_import = worker.after.kind() == StepKind::FullTransfer;
    let mut findings = vec![format!(
        "{:.0} rows/s and {:.2} MB/s, over {seconds:.0} s",
        worker.counter_increase(|p| p.rows) / seconds,
        worker.counter_increase(|p| p.bytes) / seconds / 1e6
    )];
    findings
        .extend(is_import.then(|| format!("connections that wait for the source: {reading:.1} on average")));
    findings.push(format!(
        "connections that wait for the destination: {writing:.1} on average"
    ));
    for (name, interval) in [("lag", Some(worker)), ("lag of capture", r.store.as_ref())] {
        findings
            .extend(interval.and_then(|i| Some(format!("{name}: {:.1} s", i.after.lag_ms? as f64 / 1e3))));
    }
    for (name, link) in [("source", r.source), ("destination", r.destination)] {
        findings.push(match link {
            Some(link) => format!(
                "link to the {name}: a round trip takes {:.1} ms, {:.1} MB/s are free",
                link.round_trip_us as f64 / 1e3,
                link.bytes_per_second as f64 / 1e6
            ),
            None => format!("link to the {name}: not measured, so it counts as part of the {name}"),
        });
    }
    let retrying = r
        .store
        .iter()
        .chain([worker])
        .find_map(|interval| interval.after.retrying.as_ref());
    findings.extend(retrying.map(|error| format!("retrying after {} {}", error.code, error.message)));
    let waits = r.store.iter().chain([worker]);
    let waits = waits.filter_map(|interval| interval.after.wait.as_ref()?.description.as_ref());
    findings.extend(waits.map(|description| format!("waiting {}", description.en)));
    let slow_disk = r.disk_waits.iter().find(|(_, wait)| *wait > MAX_HEALTHY_SYNC);
    findings.extend(
        slow_disk.map(|(node, wait)| format!("node {node} has waited {} s for its disk", wait.as_secs())),
    );
    let (bottleneck, advice) = match retrying.and_then(|error| error.code.split('-').nth(1)) {
        _ if slow_disk.is_some() => (
            Bottleneck::Omsnode,
            "The disk of a node's data directory hangs. Repair it; in a cluster the components move to another node.",
        ),
        Some("SRC") => (
            Bottleneck::Source,
            "The source fails or cannot be reached; `omsnode explain` knows the error.",
        ),
        Some("DST") => (
            Bottleneck::Destination,
            "The destination fails or cannot be reached; `omsnode explain` knows the error.",
        ),
        Some("API") => (
            Bottleneck::Network,
            "Another node cannot be reached. Look at the link between the nodes, or bring the components to one with `omsnode component move`.",
        ),
        _ if is_import => import(r, reading, writing),
        _ => incremental(r, writing),
    };
    Diagnosis {
        bottleneck: bottleneck as i32,
        step: worker.after.kind,
        findings,
        advice: advice.to_owned(),
    }
}

/// Whether the link explains the waits of so many connections: it is full, or round trips take half of their time.
fn is_far(r: &DiagnosisInput, link: Option<Link>, traffic: &ProgressInterval, connections: f64) -> bool {
    let seconds = r.length.as_secs_f64();
    link.is_some_and(|link| {
        let in_round_trips =
            traffic.counter_increase(|p| p.commits) * ROUND_TRIPS * link.round_trip_us as f64 / 1e6;
        traffic.counter_increase(|p| p.bytes) / seconds >= SATURATED_SHARE * link.bytes_per_second as f64
            || in_round_trips > connections * seconds / 2.0
    })
}

fn import(r: &DiagnosisInput, reading: f64, writing: f64) -> BottleneckVerdict {
    if r.worker.after.held_back {
        (
            Bottleneck::Destination,
            "The destination or its replicas ask for a pause; `omsnode project show` says why.",
        )
    } else if reading.max(writing) < 0.5 && r.is_throttled {
        (
            Bottleneck::Omsnode,
            "It keeps to the spec's limit; `omsnode project tune` changes that.",
        )
    } else if reading.max(writing) < 0.5 {
        BUSY
    } else if reading > writing {
        if is_far(r, r.source, &r.worker, reading) {
            FAR_SOURCE
        } else {
            SOURCE
        }
    } else if is_far(r, r.destination, &r.worker, writing) {
        FAR_DESTINATION
    } else {
        DESTINATION
    }
}

fn incremental(r: &DiagnosisInput, writing: f64) -> BottleneckVerdict {
    let lag_ms = r.worker.after.lag_ms.unwrap_or(u64::MAX);
    let capture = r
        .store
        .as_ref()
        .filter(|store| store.after.lag_ms.is_some_and(|ms| ms >= lag_ms / 2));
    if lag_ms < MAX_HEALTHY_LAG_MS {
        (Bottleneck::None, "Nothing: it keeps up with the source.")
    } else if let Some(store) = capture {
        if is_far(r, r.source, store, 1.0) {
            FAR_SOURCE
        } else {
            (
                Bottleneck::Source,
                "The source sends its log slowly. Look at its load and its disk.",
            )
        }
    } else if writing >= 0.5 {
        if is_far(r, r.destination, &r.worker, writing) {
            FAR_DESTINATION
        } else {
            DESTINATION
        }
    } else if r.worker.before.position == r.worker.after.position
        && r.store
            .as_ref()
            .is_none_or(|store| store.before.position == store.after.position)
    {
        (
            Bottleneck::Source,
            "Nothing arrives from the source. Look at whether it answers, and at the Store with `omsnode project logs`.",
        )
    } else if r.store_is_remote {
        (
            Bottleneck::Network,
            "Changes arrive slowly from the Store's node. Look at the link between the nodes, or bring both components to one with `omsnode component move`.",
        )
    } else {
        BUSY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEAR: Link = Link {
        round_trip_us: 200,
        bytes_per_second: 500_000_000,
        disk_wait_ms: 0,
    };
    const NARROW: Link = Link {
        bytes_per_second: 600_000,
        ..NEAR
    };
    const DISTANT: Link = Link {
        round_trip_us: 80_000,
        ..NEAR
    };

    /// Five seconds with 5 MB in 50 commits.
    fn interval(kind: StepKind, (reading_ms, writing_ms): (u64, u64), lag_ms: u64) -> ProgressInterval {
        let after = StepProgress {
            kind: kind as i32,
            bytes: 5_000_000,
            commits: 50,
            reading_ms,
            writing_ms,
            lag_ms: Some(lag_ms),
            position: "2".into(),
            ..Default::default()
        };
        ProgressInterval {
            before: StepProgress::default(),
            after,
        }
    }

    fn readings(
        worker: ProgressInterval,
        store: Option<ProgressInterval>,
        (source, destination): (Link, Link),
    ) -> DiagnosisInput {
        DiagnosisInput {
            length: Duration::from_secs(5),
            worker,
            store,
            source: Some(source),
            destination: Some(destination),
            ..Default::default()
        }
    }

    #[test]
    fn an_import_is_bound_by_what_it_waits_for() {
        for (waits, links, expected) in [
            ((10_000, 1_000), (NEAR, NARROW), Bottleneck::Source),
            ((10_000, 1_000), (NARROW, NEAR), Bottleneck::Network),
            ((1_000, 10_000), (DISTANT, NEAR), Bottleneck::Destination),
            ((1_000, 10_000), (NEAR, DISTANT), Bottleneck::Network),
            ((500, 500), (NEAR, NEAR), Bottleneck::Omsnode),
        ] {
            assert_eq!(
                diagnose(&readings(interval(StepKind::FullTransfer, waits, 0), None, links)).bottleneck(),
                expected,
                "{waits:?}"
            );
        }
    }

    #[test]
    fn lag_is_traced_to_where_it_arises() {
        for (lags, writing_ms, links, expected) in [
            ((900, 0), 5_000, (NARROW, NARROW), Bottleneck::None),
            ((60_000, 59_000), 5_000, (NEAR, NEAR), Bottleneck::Source),
            ((60_000, 59_000), 0, (NARROW, NEAR), Bottleneck::Network),
            ((60_000, 0), 20_000, (NARROW, NEAR), Bottleneck::Destination),
            ((60_000, 0), 5_000, (NEAR, NARROW), Bottleneck::Network),
            ((60_000, 0), 100, (NEAR, NEAR), Bottleneck::Omsnode),
        ] {
            let (worker, store) = (
                interval(StepKind::IncrTransfer, (0, writing_ms), lags.0),
                interval(StepKind::TransferIncrLogPull, (0, 0), lags.1),
            );
            assert_eq!(
                diagnose(&readings(worker, Some(store), links)).bottleneck(),
                expected,
                "{lags:?} {writing_ms}"
            );
        }
    }

    #[test]
    fn a_hanging_disk_is_named() {
        let worker = interval(StepKind::IncrTransfer, (0, 0), 60_000);
        let mut input = readings(worker, None, (NEAR, NEAR));
        input.disk_waits = [(3, Duration::from_secs(12)), (1, Duration::ZERO)];

        let diagnosis = diagnose(&input);
        assert_eq!(diagnosis.bottleneck(), Bottleneck::Omsnode);
        assert!(
            diagnosis
                .findings
                .contains(&"node 3 has waited 12 s for its disk".to_owned())
        );
    }
}
