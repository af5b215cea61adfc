//! Tests that the packages of `deploy/package` run outside the repository, and that the Helm chart's pods form one cluster.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use oms_testbed::{
    LOAD_TABLES, Load, LoadOptions, OmsNode, PortLease, Server, ServerKind, ServerOptions, compare_tables,
    servers_folder,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::wording::{AWAITS_JOIN_TOKEN, AWAITS_NODE, NEEDS_LOGIN, NODE_READY};

const TIMEOUT: Duration = Duration::from_secs(120);

fn deploy(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(name)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// The standard output of a command that must succeed.
fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|e| panic!("{command:?}: {e}"));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {text}{errors}");
    text
}

/// Checks the files that both packages hold below their prefix.
fn check_prefix(prefix: &Path, zsh: &str) {
    let sections = run(Command::new("readelf").arg("-SW").arg(prefix.join("bin/omsnode")));
    assert!(sections.contains(".text"), "{sections}");
    assert!(
        !sections.contains(".symtab") && !sections.contains(".debug_line"),
        "{sections}"
    );
    let share = prefix.join("share");
    for (file, mark) in [
        ("bash-completion/completions/omsnode", "complete -F _omsnode"),
        ("fish/vendor_completions.d/omsnode.fish", "complete -c omsnode"),
        (zsh, "#compdef omsnode"),
        ("doc/omsnode/copyright", "Apache License"),
    ] {
        assert!(read(&share.join(file)).contains(mark), "{file}");
    }
    for page in ["omsnode", "omsnode-start", "omsnode-project"] {
        let text = run(Command::new("zcat").arg(share.join(format!("man/man1/{page}.1.gz"))));
        assert!(text.contains(".TH "), "{page}: {text}");
    }
}

/// Unpacks and checks the tarball; its binary and its settings.
fn unpack_tarball(tarball: &Path, prefix: &Path) -> (PathBuf, PathBuf) {
    fs::create_dir(prefix).unwrap();
    run(Command::new("tar")
        .arg("-xf")
        .arg(tarball)
        .arg("--strip-components=1")
        .arg("-C")
        .arg(prefix));
    check_prefix(prefix, "zsh/site-functions/_omsnode");
    let examples = prefix.join("share/doc/omsnode/examples");
    let unit = read(&examples.join("omsnode.service"));
    assert!(
        unit.contains("\nExecStart=/usr/local/bin/omsnode start "),
        "{unit}"
    );
    (prefix.join("bin/omsnode"), examples.join("omsnode.toml"))
}

/// Unpacks and checks the Debian package; its binary and its settings.
fn unpack_deb(deb: &Path, root: &Path) -> (PathBuf, PathBuf) {
    run(Command::new("dpkg-deb").arg("--raw-extract").arg(deb).arg(root));
    check_prefix(&root.join("usr"), "zsh/vendor-completions/_omsnode");
    run(Command::new("md5sum")
        .args(["--check", "DEBIAN/md5sums"])
        .current_dir(root));

    let field = |name: &str| run(Command::new("dpkg-deb").arg("--field").arg(deb).arg(name));
    assert_eq!(
        field("Version").trim(),
        env!("CARGO_PKG_VERSION").replace('-', "~")
    );
    let depends = field("Depends");
    for package in ["adduser", "libc6 (>= ", "libssl3", "zlib1g"] {
        assert!(depends.contains(package), "{depends}");
    }
    assert_eq!(
        read(&root.join("DEBIAN/conffiles")),
        "/etc/omsnode/omsnode.toml\n"
    );
    assert!(read(&root.join("DEBIAN/postinst")).contains("adduser --system"));
    for script in ["postinst", "prerm", "postrm"] {
        let text = read(&root.join("DEBIAN").join(script));
        let removes = |word: &str| ["rm", "deluser", "userdel"].contains(&word);
        assert!(!text.split_whitespace().any(removes), "{text}");
    }
    // dpkg removes what a package holds.
    assert!(!root.join("var").exists());

    let unit = read(&root.join("lib/systemd/system/omsnode.service"));
    for line in [
        "[Unit]",
        "User=omsnode",
        "ExecStart=/usr/bin/omsnode start --config /etc/omsnode/omsnode.toml --data-dir /var/lib/omsnode",
    ] {
        assert!(unit.lines().any(|l| l == line), "{unit}");
    }
    let drop_in = read(&root.join("usr/share/doc/omsnode/examples/omsnode-join.conf"));
    assert!(
        drop_in.contains("\nExecStart=/usr/bin/omsnode join "),
        "{drop_in}"
    );
    (
        root.join("usr/bin/omsnode"),
        root.join("etc/omsnode/omsnode.toml"),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tarball_and_the_deb_each_run_a_migration_long() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let mut package = Command::new(deploy("package"));
    package.args(["--fast", "--out", "the packages", "--binary"]);
    package.arg(fs::canonicalize(OmsNode::binary().unwrap()).unwrap());
    let printed = run(package.current_dir(dir));
    let files: Vec<PathBuf> = printed.lines().map(|line| dir.join(line)).collect();
    assert_eq!(files.len(), 2, "{printed}");
    assert_eq!(fs::read_dir(dir.join("the packages")).unwrap().count(), 2);
    let unpacked = [
        ("tarball", unpack_tarball(&files[0], &dir.join("local"))),
        ("deb", unpack_deb(&files[1], &dir.join("root"))),
    ];

    let (source, destination) = tokio::join!(
        Box::pin(Server::start(
            ServerKind::MariaDb,
            ServerOptions::source().gtid(true)
        )),
        Box::pin(Server::start(ServerKind::MariaDb, ServerOptions::destination())),
    );
    let (source, destination) = (source.unwrap(), destination.unwrap());
    for (name, (binary, settings)) in unpacked {
        assert!(
            read(&settings).contains("\ndata_dir = \"/var/lib/omsnode\"\n"),
            "{name}"
        );
        let options = LoadOptions {
            database: name.to_owned(),
            ..LoadOptions::default()
        };
        Load::prepare(&source, &options, 200).await.unwrap();
        let environment = [
            ("OMSNODE_BIN", binary.to_str().unwrap()),
            ("OMSNODE_CONFIG", settings.to_str().unwrap()),
        ];
        let data = dir.join(name);
        let node = Box::pin(OmsNode::start_with(&data, &environment)).await.unwrap();
        let refusal = node.register("src", &source).await.unwrap_err();
        assert!(refusal.to_string().contains(NEEDS_LOGIN), "{refusal}");
        let client = || {
            let mut command = Command::new(&binary);
            command
                .args(["--server", &node.address(), "--api-token-file"])
                .arg(data.join("local.token"));
            command
        };
        for (name, server) in [("src", &source), ("dst", &destination)] {
            let url = format!("mariadb://{}@127.0.0.1:{}", server.oms_user(), server.port());
            run(client()
                .args(["datasource", "create", name, &url])
                .env("OMSNODE_PASSWORD", server.password()));
        }
        let spec = format!("name: {name}\nsource: src\ndestination: dst\ndatabases:\n  - name: {name}\n");
        fs::write(dir.join("project.yaml"), spec).unwrap();
        let mut create = client();
        create.args(["project", "create"]);
        create.args(["-f", "project.yaml", "--start", "--until", "verified"]);
        run(create.current_dir(dir));

        let mut here = source.client().await.unwrap();
        let mut there = destination.client().await.unwrap();
        for table in LOAD_TABLES {
            let comparison = compare_tables((&mut here, name, table), (&mut there, name, table));
            let comparison = comparison.await.unwrap();
            assert!(
                comparison.is_equal() && comparison.left.rows > 0,
                "{name}.{table}"
            );
        }
    }
}

/// Something that `deploy/servers` has installed.
fn installed(name: &str) -> PathBuf {
    let path = servers_folder().join(name);
    assert!(
        path.exists(),
        "{} is missing: run `deploy/servers packaging`",
        path.display()
    );
    path
}

fn helm(words: &[&str]) -> String {
    let mut command = Command::new(installed("helm-4.2.0/bin/helm"));
    run(command.args(words).arg(deploy("helm/omsnode")))
}

/// The rendered manifests by `KIND/NAME`.
fn manifests(rendered: &str) -> BTreeMap<String, Value> {
    let parse = |document: &str| {
        let value: Value = yaml_serde::from_str(document).unwrap();
        let name = format!("{}/{}", text(&value["kind"]), text(&value["metadata"]["name"]));
        (name, value)
    };
    rendered.split("\n---\n").map(parse).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

#[test]
fn the_chart_renders_what_kubernetes_takes() {
    helm(&["lint", "--strict"]);
    let temporary = tempfile::tempdir().unwrap();
    let file = temporary.path().join("manifests.yaml");
    let validator = installed("kubernetes-validate-1.37.0");
    let is_valid = |rendered: &str| {
        fs::write(&file, rendered).unwrap();
        let mut command = Command::new("python3");
        command
            .env("PYTHONPATH", &validator)
            .arg(validator.join("bin/kubernetes-validate"));
        command.arg("--strict").arg(&file).status().unwrap().success()
    };
    let plain = helm(&["template", "omsnode"]);
    assert!(is_valid(&plain), "{plain}");
    assert!(!is_valid(&plain.replace("serviceName:", "service:")));
    let values = "replicas=5,image.tag=7,imagePullSecrets[0].name=pull,storage.className=fast,config=lease_ms = 5000,\
        resources.limits.memory=2Gi,nodeSelector.disk=ssd,tolerations[0].operator=Exists";
    let changed = helm(&["template", "shop", "--set", values]);
    assert!(is_valid(&changed), "{changed}");
    let changed = manifests(&changed);
    assert_eq!(changed["StatefulSet/shop-omsnode"]["spec"]["replicas"], 5);
    assert_eq!(
        changed["ConfigMap/shop-omsnode"]["data"]["omsnode.toml"],
        "lease_ms = 5000"
    );

    // What the cluster needs of Kubernetes, and local processes cannot show.
    let all = manifests(&plain);
    let set = &all["StatefulSet/omsnode"]["spec"];
    let service = &all[&format!("Service/{}", text(&set["serviceName"]))]["spec"];
    assert_eq!(set["podManagementPolicy"], "Parallel");
    assert_eq!(service["clusterIP"], "None");
    assert_eq!(service["publishNotReadyAddresses"], true);
    assert_eq!(service["selector"], set["selector"]["matchLabels"]);
    let pod = &set["template"]["spec"];
    assert_eq!(pod["enableServiceLinks"], false);
    assert_eq!(
        pod["containers"][0]["image"],
        concat!("omsnode:", env!("CARGO_PKG_VERSION"))
    );
    let user = format!("\nUSER {}:", pod["securityContext"]["runAsUser"]);
    assert!(read(&deploy("Dockerfile")).contains(&user), "{user}");
}

/// The chart's pods as local processes: a directory is the root of each one's mounts, and a port stands for its name.
struct Pods {
    container: Value,
    running: BTreeMap<usize, Child>,
    ports: [PortLease; 3],
    dir: TempDir,
}

impl Pods {
    fn new() -> Self {
        let all = manifests(&helm(&["template", "omsnode", "--namespace", "db"]));
        let set = &all["StatefulSet/omsnode"]["spec"];
        assert_eq!(set["replicas"], 3);
        let pods = Self {
            container: set["template"]["spec"]["containers"][0].clone(),
            running: BTreeMap::new(),
            ports: std::array::from_fn(|_| PortLease::take().unwrap()),
            dir: tempfile::tempdir().unwrap(),
        };
        let binary = fs::canonicalize(OmsNode::binary().unwrap()).unwrap();
        symlink(binary, pods.dir.path().join("omsnode")).unwrap();
        for pod in 0..3 {
            for mount in list(&pods.container["volumeMounts"]) {
                fs::create_dir_all(pods.volume(pod, text(&mount["name"]))).unwrap();
            }
            for (name, content) in all["ConfigMap/omsnode"]["data"].as_object().unwrap() {
                fs::write(pods.volume(pod, "config").join(name), text(content)).unwrap();
            }
        }
        pods
    }

    fn address(&self, pod: usize) -> String {
        format!("127.0.0.1:{}", self.ports[pod].port())
    }

    /// Maps a path or an address of the manifest to its local equivalent.
    fn local(&self, pod: usize, value: &str) -> String {
        if value.starts_with('/') {
            return format!("{}/{pod}{value}", self.dir.path().display());
        }
        let own = value.replace("0.0.0.0:7070", &self.address(pod));
        let local = (0..3).fold(own, |value, n| {
            value.replace(
                &format!("omsnode-{n}.omsnode-nodes.db.svc:7070"),
                &self.address(n),
            )
        });
        assert!(!local.contains(".svc"), "no pod has the name in {local}");
        local
    }

    fn volume(&self, pod: usize, name: &str) -> PathBuf {
        let mounts = list(&self.container["volumeMounts"]);
        let mount = mounts.iter().find(|mount| mount["name"] == name).unwrap();
        self.local(pod, text(&mount["mountPath"])).into()
    }

    /// A command with the container's environment.
    fn command(&self, pod: usize, argv: &[&str]) -> Command {
        let mut command = Command::new("env");
        command.args(argv.iter().map(|word| self.local(pod, word)));
        command.env_clear().stdin(Stdio::null());
        command.env("PATH", format!("{}:/usr/bin:/bin", self.dir.path().display()));
        command.env("OMSNODE_SERVER", self.address(pod));
        for variable in list(&self.container["env"]) {
            let value = if let Some(value) = variable["value"].as_str() {
                self.local(pod, value)
            } else {
                assert_eq!(variable["valueFrom"]["fieldRef"]["fieldPath"], "metadata.name");
                format!("omsnode-{pod}")
            };
            command.env(text(&variable["name"]), value);
        }
        command
    }

    fn log_path(&self, pod: usize) -> PathBuf {
        self.dir.path().join(format!("{pod}.log"))
    }

    fn start(&mut self, pod: usize) {
        let argv: Vec<&str> = list(&self.container["command"]).iter().map(text).collect();
        let log = fs::File::create(self.log_path(pod)).unwrap();
        let mut command = self.command(pod, &argv);
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.running.insert(pod, command.spawn().unwrap());
    }

    fn stop(&mut self, pod: usize, signal: Signal) {
        let mut child = self.running.remove(&pod).unwrap();
        kill_process(Pid::from_child(&child), signal).unwrap();
        child.wait().unwrap();
    }

    /// Sets the token's Secret, or deletes it.
    fn set_token(&self, token: Option<&str>) {
        for pod in 0..3 {
            let file = self.volume(pod, "token").join("token");
            if let Some(token) = token {
                fs::write(file.with_extension("new"), token).unwrap();
                fs::rename(file.with_extension("new"), file).unwrap();
            } else {
                fs::remove_file(file).unwrap();
            }
        }
    }

    fn is_ready(&self, pod: usize) -> bool {
        let probe = list(&self.container["readinessProbe"]["exec"]["command"]);
        let argv: Vec<&str> = probe.iter().map(text).collect();
        self.command(pod, &argv).output().unwrap().status.success()
    }

    /// The answer to a question, or null.
    fn ask(&self, pod: usize, noun: &str, verb: &str) -> Value {
        let output = self
            .command(pod, &["omsnode", noun, verb, "--output", "json"])
            .output();
        serde_json::from_slice(&output.unwrap().stdout).unwrap_or_default()
    }

    fn until(&self, what: &str, done: impl Fn() -> bool) {
        let end = Instant::now() + TIMEOUT;
        while !done() {
            let logs = || {
                self.running
                    .keys()
                    .map(|pod| read(&self.log_path(*pod)))
                    .collect::<Vec<_>>()
            };
            assert!(
                Instant::now() < end,
                "{what} did not happen\n{}",
                logs().join("--\n")
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn until_said(&self, pod: usize, words: &str) {
        self.until(words, || read(&self.log_path(pod)).contains(words));
    }

    /// Waits until each pod is ready and sees three voters of this cluster, and no other node.
    fn until_whole(&self, cluster: &Value) {
        let votes = |node: &Value| {
            node["health"] == "online" && (node["role"] == "leader" || node["role"] == "voter")
        };
        for pod in 0..3 {
            self.until("a cluster of three voters", || {
                let answer = self.ask(pod, "node", "list");
                let nodes = answer["nodes"].as_array();
                nodes.is_some_and(|nodes| nodes.len() == 3 && nodes.iter().all(votes)) && self.is_ready(pod)
            });
            assert_eq!(self.ask(pod, "cluster", "show")["id"], *cluster);
        }
    }
}

impl Drop for Pods {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[test]
fn the_pods_form_one_cluster_and_keep_it_when_nodes_die_long() {
    let mut pods = Pods::new();
    for pod in 0..3 {
        pods.start(pod);
    }
    pods.until("the founding", || pods.is_ready(0));
    pods.until_said(1, AWAITS_JOIN_TOKEN);
    let cluster = pods.ask(0, "cluster", "show")["id"].clone();
    assert!(cluster.is_string(), "{cluster}");
    let token = run(&mut pods.command(0, &["omsnode", "token", "create", "--uses", "2"]));
    pods.set_token(Some(&token));
    pods.until_whole(&cluster);

    // A rolling update.
    for pod in (0..3).rev() {
        pods.stop(pod, Signal::TERM);
        pods.start(pod);
        pods.until_whole(&cluster);
    }

    // All die, and come back without a token. One alone is not ready.
    for pod in 0..3 {
        pods.stop(pod, Signal::KILL);
    }
    pods.set_token(None);
    pods.start(0);
    pods.until_said(0, NODE_READY);
    assert!(!pods.is_ready(0));
    pods.start(1);
    pods.start(2);
    pods.until_whole(&cluster);

    // Without its volume the first pod founds no second cluster: neither while others run, nor while there is a token.
    pods.stop(0, Signal::KILL);
    fs::remove_dir_all(pods.volume(0, "data")).unwrap();
    fs::create_dir(pods.volume(0, "data")).unwrap();
    pods.start(0);
    pods.until_said(0, AWAITS_JOIN_TOKEN);
    pods.stop(0, Signal::TERM);
    pods.until("the loss of the first node", || {
        pods.ask(1, "node", "list")["nodes"][0]["health"] == "down"
    });
    run(&mut pods.command(1, &["omsnode", "--yes", "node", "remove", "1"]));
    let token = run(&mut pods.command(1, &["omsnode", "token", "create"]));
    pods.set_token(Some(&token));
    pods.until("the removal", || {
        let answer = pods.ask(1, "cluster", "show");
        answer["voters"]
            .as_array()
            .is_some_and(|voters| voters.iter().all(|id| *id != 1))
    });
    pods.stop(1, Signal::KILL);
    pods.stop(2, Signal::KILL);
    pods.start(0);
    pods.until_said(0, AWAITS_NODE);
    pods.start(1);
    pods.start(2);
    pods.until_whole(&cluster);
}
