//! Exports trace spans and propagates their context between processes.

use std::collections::HashMap;

use opentelemetry::{
    Context, KeyValue,
    propagation::TextMapPropagator as _,
    trace::{Link, SpanKind, TraceId},
};
use opentelemetry_otlp::{
    SpanExporter, WithExportConfig as _, WithTonicConfig as _, tonic_types::transport::ClientTlsConfig,
};
use opentelemetry_sdk::{
    Resource,
    propagation::TraceContextPropagator,
    trace::{Sampler, SamplingResult, SdkTracerProvider, ShouldSample},
};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

use crate::{TelemetryError, TelemetryOptions};

/// The header, and the key of gRPC metadata, that carries a span's context (W3C Trace Context).
pub const TRACEPARENT: &str = "traceparent";

/// A trace sampler that keeps every step span; other spans are sampled by ratio or follow their parent.
#[derive(Clone, Debug)]
struct StepSampler(Sampler);

impl ShouldSample for StepSampler {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let sampler = if name == "step" {
            &Sampler::AlwaysOn
        } else {
            &self.0
        };
        sampler.should_sample(parent, trace, name, kind, attributes, links)
    }
}

/// Exports in batches from a bounded queue: a collector that is gone costs spans and nothing else.
pub(crate) fn provider(options: &TelemetryOptions) -> Result<SdkTracerProvider, TelemetryError> {
    let mut exporter = SpanExporter::builder()
        .with_tonic()
        .with_endpoint(&options.otlp_endpoint);
    if options.otlp_endpoint.starts_with("https://") {
        exporter = exporter.with_tls_config(ClientTlsConfig::new().with_native_roots());
    }
    let exporter = exporter
        .build()
        .map_err(|e| TelemetryError::Exporter(options.otlp_endpoint.clone(), e.to_string()))?;
    let resource = Resource::builder()
        .with_service_name("omsnode")
        .with_attribute(KeyValue::new("oms.node", options.node.clone()))
        .build();
    let share = Sampler::TraceIdRatioBased(f64::from(options.trace_percent) / 100.0);
    Ok(SdkTracerProvider::builder()
        .with_sampler(StepSampler(Sampler::ParentBased(Box::new(share))))
        .with_batch_exporter(exporter)
        .with_resource(resource)
        .build())
}

/// The value of [`TRACEPARENT`] for a call that the present span makes; `None` where nothing is traced.
pub fn traceparent() -> Option<String> {
    let mut headers: HashMap<String, String> = HashMap::new();
    TraceContextPropagator::new().inject_context(&Span::current().context(), &mut headers);
    headers.remove(TRACEPARENT)
}

/// Makes a span that has not been entered the child of a caller's.
pub fn continue_trace(span: &Span, traceparent: &str) {
    let headers = HashMap::from([(TRACEPARENT.to_owned(), traceparent.to_owned())]);
    // This call fails where nothing is traced.
    let _ = span.set_parent(TraceContextPropagator::new().extract(&headers));
}
