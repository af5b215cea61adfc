//! The fixture of the replication group tests: the group `shop`, driven by the command line as in the guide.
#![allow(clippy::print_stderr, reason = "tests")]

use std::process::{Command, Output, Stdio};

use oms_proto::v1::{Connection, CreateDataSourceRequest, Group, RowConflict, TlsMode};
use oms_testbed::{OmsNode, Server, ServerKind, ServerOptions, SlowLink, data_source_kind};
use tempfile::TempDir;

/// The names of the sites, in the order of their priority.
const SITES: [&str; 3] = ["east", "west", "north"];

/// Runs commands at one node. If the test fails, it prints the group's state and its components' logs.
pub(crate) struct GroupClient {
    address: String,
    folder: TempDir,
}

impl GroupClient {
    pub(crate) fn new(node: &OmsNode) -> Self {
        Self {
            address: node.advertised().to_owned(),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// Runs a command however it ends.
    pub(crate) fn attempt(&self, arguments: &str) -> Output {
        Command::new(OmsNode::binary().unwrap())
            .current_dir(self.folder.path())
            .args(["--server", self.address.as_str()])
            .args(arguments.split(' '))
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn run(&self, arguments: &str) -> String {
        let output = self.attempt(arguments);
        assert!(output.status.success(), "{arguments}: {}", printed(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Writes `shop.yaml`. `options` are further lines of it.
    pub(crate) fn write_spec(&self, sites: &str, options: &str) {
        let spec = format!("name: shop\nsites: [{sites}]\ndatabases: [shop]\n{options}\n");
        std::fs::write(self.folder.path().join("shop.yaml"), spec).unwrap();
    }

    /// Returns when exactly these sites are active.
    pub(crate) fn apply(&self, sites: &str, options: &str) {
        self.write_spec(sites, options);
        self.run("group apply -f shop.yaml --timeout 3m");
    }

    pub(crate) fn wait(&self) {
        self.run("group wait shop --timeout 3m");
    }

    /// `None` while the node cannot answer.
    pub(crate) fn group(&self) -> Option<Group> {
        serde_json::from_slice(&self.attempt("--output json group show shop").stdout).ok()
    }

    pub(crate) fn conflicts(&self) -> Vec<RowConflict> {
        let lines = self.run("--output json group conflicts shop");
        lines
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }
}

impl Drop for GroupClient {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let links = self.group().unwrap_or_default().links;
        let logs = links
            .iter()
            .map(|link| format!("project logs {} -n 25", link.name));
        let state = ["group show shop", "component list", "alert list"].map(str::to_owned);
        for arguments in state.into_iter().chain(logs) {
            eprintln!("$ omsnode {arguments}\n{}", printed(&self.attempt(&arguments)));
        }
    }
}

/// Standard output and standard error.
pub(crate) fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), output.stderr.as_slice()].concat()).into_owned()
}

/// One node and the servers of the sites, which are registered as `east`, `west` and `north`.
pub(crate) struct GroupBed {
    // First, so that it can still ask the node when it is dropped.
    pub(crate) shop: GroupClient,
    pub(crate) node: OmsNode,
    pub(crate) servers: Vec<Server>,
    /// The link between the node and the last site.
    pub(crate) network: SlowLink,
    _folder: TempDir,
}

impl GroupBed {
    pub(crate) async fn start(kind: ServerKind, sites: usize) -> Self {
        Box::pin(Self::of_kinds(&vec![kind; sites])).await
    }

    pub(crate) async fn of_kinds(kinds: &[ServerKind]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("node");
        let starts = kinds
            .iter()
            .map(|kind| Box::pin(Server::start(*kind, ServerOptions::source())));
        let (servers, node) = tokio::join!(
            futures::future::try_join_all(starts),
            Box::pin(OmsNode::start(&data))
        );
        let (servers, node) = (servers.unwrap(), node.unwrap());
        let last = servers.last().unwrap().port();
        let network = SlowLink::without_delay(last).await.unwrap();
        for (name, server) in SITES.into_iter().zip(&servers) {
            let grant = format!("GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'", server.oms_user());
            server.client().await.unwrap().query_drop(&grant).await.unwrap();
            let port = if server.port() == last {
                network.port()
            } else {
                server.port()
            };
            let request = CreateDataSourceRequest {
                name: name.to_owned(),
                connection: Some(Connection {
                    kind: data_source_kind(server.kind()) as i32,
                    host: server.host().to_owned(),
                    port: u32::from(port),
                    user: server.oms_user().to_owned(),
                    tls: TlsMode::Disable as i32,
                    ..Default::default()
                }),
                password: server.password().to_owned(),
                ..Default::default()
            };
            let mut data_sources = node.data_sources().await.unwrap();
            data_sources.create_data_source(request).await.unwrap();
        }
        Self {
            shop: GroupClient::new(&node),
            node,
            servers,
            network,
            _folder: folder,
        }
    }
}

impl Drop for GroupBed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.node.log();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("{}", lines[lines.len().saturating_sub(80)..].join("\n"));
        }
    }
}
