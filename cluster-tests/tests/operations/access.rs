//! Users, roles, keys and the audit log; and who can read the data directory.

use std::{
    fs::{self, Permissions},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use oms_testbed::OmsNode;
use serde_json::Value;

use super::{
    get, move_shop,
    programs::command,
    shell::{PASSWORD, Shell},
    shop, until,
};
use crate::wording::{NEEDS_ROOT, NO_USERS, PASSWORD_AGAIN};

const NO_IDENTITY: &str = "OMS-API-0012";
const DENIED: &str = "OMS-API-0013";
const NOT_FOUND: &str = "OMS-API-0002";

fn local(node: &OmsNode) -> Shell {
    Shell::at(node).with(
        "OMSNODE_API_TOKEN_FILE",
        node.data().join("local.token").to_str().unwrap(),
    )
}

/// Whether the node refuses an HTTP request of the account `nobody` for want of an identity.
pub(crate) fn refuses_other_account(address: &str, path: &str, options: &[&str]) -> bool {
    let output = Command::new("curl")
        .args(["--disable", "--silent", "--include", "--noproxy", "*"])
        .args(options)
        .arg(format!("http://{address}{path}"))
        .uid(65534)
        .gid(65534)
        .output()
        .expect("this test needs root and curl");
    assert!(output.status.success(), "{output:?}");

    // Not the body: the metrics count earlier refusals by their code.
    let answer = String::from_utf8_lossy(&output.stdout);
    let head = answer.split("\r\n\r\n").next().unwrap();
    head.split(' ').nth(1) == Some("401") || head.contains(NO_IDENTITY)
}

#[tokio::test(flavor = "multi_thread")]
async fn without_users_a_node_answers_other_accounts_only_by_token_or_setting() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = OmsNode::start(&dir.path().join("node")).await.unwrap();
    let address = node.address();
    let refusals = |more: &[&str]| {
        let grpc_web = ["--data", "", "--header", "content-type: application/grpc-web"];
        let requests: [(&str, &[&str]); 3] = [
            ("/oms.v1.ProjectService/ListProjects", &grpc_web),
            ("/api/v2?Action=ListProjects", &["--data", "{}"]),
            ("/metrics", &[]),
        ];
        requests.map(|(path, options)| refuses_other_account(&address, path, &[options, more].concat()))
    };

    Shell::at(&node).ok("project list");
    assert_eq!(refusals(&[]), [true; 3]);
    let token = fs::read_to_string(node.data().join("local.token")).unwrap();
    assert_eq!(refusals(&["--oauth2-bearer", token.trim()]), [false; 3]);
    assert_eq!(refusals(&["--oauth2-bearer", "wrong"]), [true; 3]);

    let mut restart_with = async |variable: &str, value: &str| {
        node.stop().unwrap();
        node.set_environment(&[(variable.to_owned(), value.to_owned())]);
        node.restart().await.unwrap();
    };
    restart_with("OMSNODE_METRICS_CLIENTS", "anyone").await;
    assert_eq!(refusals(&[]), [true, true, false]);
    restart_with("OMSNODE_REQUIRE_LOGIN", "false").await;
    assert_eq!(refusals(&[]), [false; 3]);
    until("the warning", async || {
        node.log().contains(NO_USERS).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn from_the_first_user_on_every_call_needs_an_identity() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = OmsNode::start(&dir.path().join("node")).await.unwrap();
    let nobody = Shell::at(&node);
    nobody.refused("user create ann --role user", NEEDS_ROOT);
    nobody.refused("user create ann --role root --password short", "8 to 256");
    nobody.ok("user create ann --role root");
    for line in [
        "project list",
        "node list",
        "token create",
        "admin backup file",
        "user create bob --role root",
    ] {
        nobody.refused(line, NO_IDENTITY);
    }
    assert_eq!(get(&node.address(), "/metrics", None).await.0, 401);
    assert_eq!(get(&node.address(), "/readyz", None).await.0, 200);

    let ann = Shell::logged_in(&node, "ann");
    let (token, certificate) = (
        ann.json("api-key create"),
        ann.json("api-key create --certificate"),
    );
    let secret = token["secret"].as_str().unwrap();
    let script = Shell::at(&node).with("OMSNODE_API_TOKEN", secret);
    nobody.write("ann.pem", certificate["secret"].as_str().unwrap());
    node.kill().unwrap();
    node.restart().await.unwrap();
    assert_eq!(script.json("user whoami")["name"], "ann");
    assert_eq!(nobody.json("--credentials ann.pem user whoami")["name"], "ann");
    assert_eq!(get(&node.address(), "/metrics", Some(secret)).await.0, 200);
    for key in [&token, &certificate] {
        ann.ok(&format!("api-key revoke {}", key["key"]["id"].as_str().unwrap()));
    }
    script.refused("user whoami", NO_IDENTITY);
    nobody.refused("--credentials ann.pem user whoami", NO_IDENTITY);
    ann.refused("user delete ann", NEEDS_ROOT);
    ann.ok("logout");
    ann.refused("user whoami", NO_IDENTITY);

    // Five wrong passwords lock the right one, and the node's account sets a new one.
    for _ in 0..5 {
        nobody.refused("login ann --password guesswork", NO_IDENTITY);
    }
    assert_eq!(
        nobody.refused("login ann", NO_IDENTITY),
        nobody.refused("login nobody", NO_IDENTITY)
    );
    local(&node).ok("user password ann --password another-one");
    ann.ok("login ann --password another-one");

    let entries = ann.list("audit", "entries");
    let count = |user: &str, call: &str, result: &str| {
        entries
            .iter()
            .filter(|e| e["user"] == user && e["call"] == call && e["result"] == result)
            .count()
    };
    assert_eq!(count("ann", "Login", NO_IDENTITY), 5);
    assert_eq!(count("(anonymous)", "CreateUser", "ok"), 1);
    assert_eq!(count("(local)", "SetPassword", "ok"), 1);
    assert_eq!(count("ann", "DeleteUser", "OMS-API-0004"), 1);
    let backup = dir.path().join("backup");
    ann.ok(&format!("admin backup {}", backup.display()));
    let kept = format!(
        "{entries:?}{}{}",
        node.log(),
        String::from_utf8_lossy(&fs::read(backup).unwrap())
    );
    assert!(kept.contains("$argon2id$"));
    assert!(
        [PASSWORD, "guesswork", "another-one", secret]
            .iter()
            .all(|word| !kept.contains(word))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_role_sees_and_changes_only_its_own() {
    let scenario = shop().await;
    let node = &scenario.node;
    let root = local(node);
    for line in [
        "user create boss --role root",
        "department create sales",
        "department create stock",
        "user create auditor --role root_viewer",
        "user create chief --role admin --department sales",
        "user create clerk --role admin_viewer --department sales",
        "user create ann --role user --department sales",
        "user create bob --role user --department sales",
        "user create other --role admin --department stock",
    ] {
        root.ok(line);
    }
    let [auditor, chief, clerk, ann, bob, other] =
        ["auditor", "chief", "clerk", "ann", "bob", "other"].map(|name| Shell::logged_in(node, name));
    let (user, password) = (scenario.source.oms_user(), scenario.source.password());
    for (name, server) in [("from", &scenario.source), ("to", &scenario.destination)] {
        ann.ok(&format!(
            "datasource create {name} mariadb://{user}@127.0.0.1:{} --password {}",
            server.port(),
            server.password()
        ));
    }
    for shell in [&ann, &bob] {
        shell.write(
            "p.yaml",
            "{name: mine, source: from, destination: to, databases: [{name: shop}]}",
        );
    }
    bob.refused("project create -f p.yaml", NOT_FOUND);
    ann.ok("project create -f p.yaml --start --until verified");

    for (shell, sees) in [
        (&auditor, true),
        (&chief, true),
        (&clerk, true),
        (&ann, true),
        (&bob, false),
        (&other, false),
    ] {
        assert_eq!(shell.list("project list", "projects").len(), usize::from(sees));
        assert_eq!(shell.ok("datasource list").contains("from"), sees);
        assert_eq!(shell.ok("component list").contains("incr-sync"), sees);
        let token = shell.ok("api-key create");
        assert_eq!(
            get(&node.address(), "/metrics", Some(token.trim()))
                .await
                .1
                .contains("\"mine\""),
            sees
        );
        for line in [
            "project show mine",
            "project logs mine",
            "project history mine",
            "project diff mine",
        ] {
            match sees {
                true => drop(shell.ok(line)),
                false => drop(shell.refused(line, NOT_FOUND)),
            }
        }
    }
    for (shell, code) in [
        (&auditor, DENIED),
        (&clerk, DENIED),
        (&bob, NOT_FOUND),
        (&other, NOT_FOUND),
    ] {
        shell.refused("project pause mine", code);
        shell.refused("datasource delete from", code);
    }
    for line in [
        "node cordon 1",
        "parameter set login.attempts=9",
        "user list",
        "audit",
    ] {
        ann.refused(line, DENIED);
    }
    for line in [
        "token create",
        "admin backup file",
        "user create eve --role root",
        "user update ann --role admin",
    ] {
        chief.refused(line, DENIED);
    }
    for (shell, user, code) in [
        (&ann, "bob", NOT_FOUND),
        (&other, "ann", NOT_FOUND),
        (&chief, "boss", NOT_FOUND),
        (&clerk, "ann", DENIED),
        (&auditor, "boss", DENIED),
    ] {
        shell.refused(&format!("user password {user}"), code);
        shell.refused(&format!("api-key create --user {user}"), code);
    }
    chief.ok("project pause mine");
    let paused = |entry: &Value| entry["call"] == "PauseProject" && entry["user"] == "chief";
    assert!(
        clerk.list("audit", "entries").iter().any(paused)
            && !other.list("audit", "entries").iter().any(paused)
    );

    // The stored password is not sent to an address that a user names.
    ann.ok("datasource copy from spare");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    ann.refused(
        &format!(
            "datasource update spare --port {}",
            listener.local_addr().unwrap().port()
        ),
        PASSWORD_AGAIN,
    );
    assert!(listener.accept().is_err());
    ann.ok(&format!(
        "datasource update spare --host localhost --password {password}"
    ));
    chief.ok("datasource update spare --host 127.0.0.1");

    chief.ok("parameter set quota.projects_per_user=1");
    ann.write(
        "p.yaml",
        "{name: second, source: from, destination: to, databases: [{name: shop, rename_to: copy}]}",
    );
    ann.refused("project create -f p.yaml", "OMS-API-0015");
    chief.ok("user delete ann");
    ann.refused("project list", NO_IDENTITY);
    chief.ok("user create ann --role user");
    assert!(
        Shell::logged_in(node, "ann")
            .list("project list", "projects")
            .is_empty()
    );
}

/// The files and directories that other users may read or enter.
fn open_to_others(path: &Path) -> Vec<PathBuf> {
    let own = fs::metadata(path)
        .is_ok_and(|m| m.permissions().mode() & 0o077 != 0)
        .then(|| path.to_owned());
    let below = fs::read_dir(path)
        .into_iter()
        .flatten()
        .flatten()
        .flat_map(|entry| open_to_others(&entry.path()));
    own.into_iter().chain(below).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_directory_and_backups_are_private() {
    let mut scenario = shop().await;
    move_shop(&scenario).await;
    let (data, none) = (scenario.node.data().to_owned(), Vec::<PathBuf>::new());
    assert!(data.join("store").is_dir());
    assert_eq!(open_to_others(&data), none);
    let backup = data.with_extension("backup");
    Shell::at(&scenario.node).ok(&format!("admin backup {}", backup.display()));
    assert_eq!(
        fs::metadata(&backup).unwrap().permissions(),
        Permissions::from_mode(0o100_600)
    );

    // As the last release left it.
    scenario.node.stop().unwrap();
    assert!(
        command("chmod", &["-R", "go+rX"])
            .arg(&data)
            .status()
            .unwrap()
            .success()
    );
    assert!(
        command("chmod", &["600"])
            .args(["identity", "secret.key"])
            .current_dir(&data)
            .status()
            .unwrap()
            .success()
    );
    scenario.node.restart().await.unwrap();
    scenario.project.wait_caught_up(&scenario.node).await.unwrap();
    assert_eq!(open_to_others(&data), none);
}
