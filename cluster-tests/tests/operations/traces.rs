//! Spans reach a collector over http and https, and a trace goes from one node to another.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::{Arc, Mutex},
};

use oms_testbed::OmsNode;
use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTraceServiceRequest, ExportTraceServiceResponse,
        trace_service_server::{TraceService, TraceServiceServer},
    },
    trace::v1::Span,
};
use tonic::{
    Request, Response, Status,
    transport::{Identity, Server, ServerTlsConfig, server::TcpIncoming},
};

use super::{
    move_shop,
    programs::{ExternalServer, command},
    shell::Shell,
    shop, sql, until,
};

#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<Span>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let scopes = request
            .into_inner()
            .resource_spans
            .into_iter()
            .flat_map(|resource| resource.scope_spans);
        self.0
            .lock()
            .unwrap()
            .extend(scopes.flat_map(|scope| scope.spans));
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// With its port.
    fn start(mut server: Server) -> (Self, u16) {
        let (collector, incoming) = (
            Self::default(),
            TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap(),
        );
        let port = incoming.local_addr().unwrap().port();
        tokio::spawn(
            server
                .add_service(TraceServiceServer::new(collector.clone()))
                .serve_with_incoming(incoming),
        );
        (collector, port)
    }

    fn spans(&self) -> Vec<Span> {
        self.0.lock().unwrap().clone()
    }
}

/// A certificate for 127.0.0.1 that is its own authority, in `cert.pem`.
fn identity(dir: &Path) -> Identity {
    let argv = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=collector \
                 -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    let made = command("openssl", &argv.split_whitespace().collect::<Vec<_>>())
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    Identity::from_pem(
        fs::read(dir.join("cert.pem")).unwrap(),
        fs::read(dir.join("key.pem")).unwrap(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trace_crosses_two_nodes() {
    let dir = tempfile::tempdir().unwrap();
    oms_connector::install_crypto_provider();
    let tls = ServerTlsConfig::new().identity(identity(dir.path()));
    let (first, plain_port) = Collector::start(Server::builder());
    let (second, tls_port) = Collector::start(Server::builder().tls_config(tls).unwrap());
    let mut scenario = shop().await;
    scenario.node.stop().unwrap();
    scenario.node.set_environment(&[
        (
            "OMSNODE_TELEMETRY__OTLP_ENDPOINT".to_owned(),
            format!("http://127.0.0.1:{plain_port}"),
        ),
        ("OMSNODE_TELEMETRY__TRACE_PERCENT".to_owned(), "100".to_owned()),
    ]);
    scenario.node.restart().await.unwrap();
    move_shop(&scenario).await;
    sql(
        &scenario.source,
        &["UPDATE shop.items SET v = 'a secret' WHERE id = 1"],
    )
    .await;
    until("all kinds of spans", async || {
        let names: BTreeSet<String> = first.spans().into_iter().map(|span| span.name).collect();
        ["StartProject", "step", "chunk", "apply"]
            .iter()
            .all(|name| names.contains(*name))
            .then_some(())
    })
    .await;
    assert!(!format!("{:?}", first.spans()).contains("a secret"));

    let shell = Shell::at(&scenario.node);
    let token = shell.ok("token create");
    let joined = ExternalServer::start("", |address| {
        let argv = [
            "join",
            &scenario.node.address(),
            "--token",
            token.trim(),
            "--data-dir",
            "data",
            "--listen",
            address,
        ];
        let mut node = command(OmsNode::binary().unwrap().to_str().unwrap(), &argv);
        node.env(
            "OMSNODE_TELEMETRY__OTLP_ENDPOINT",
            format!("https://127.0.0.1:{tls_port}"),
        );
        // The node traces nothing of its own accord.
        node.env("OMSNODE_TELEMETRY__TRACE_PERCENT", "0")
            .env("SSL_CERT_FILE", dir.path().join("cert.pem"));
        node.env_remove("OMSNODE_TESTBED_DIR")
            .env("OMSNODE_DISK_RESERVE_MB", "64");
        node
    })
    .await;
    let (parent, child) = until("a span of the second node below one of the first", async || {
        shell.json("project history test");
        let child = second
            .spans()
            .into_iter()
            .find(|span| span.name == "GetHistory")?;
        Some((
            first
                .spans()
                .into_iter()
                .find(|span| span.span_id == child.parent_span_id)?,
            child,
        ))
    })
    .await;
    assert_eq!(
        (parent.name.as_str(), parent.trace_id),
        ("GetHistory", child.trace_id),
        "{}",
        joined.log()
    );
}
