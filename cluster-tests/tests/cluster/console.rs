//! Tests the web console from a machine outside the cluster.

use std::process::Command;

use oms_testbed::{BankOptions, Deployment, DeploymentOptions, NodeLocation};

use crate::{
    operations::{get, shell::Shell},
    usage::console::browse,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_elsewhere_needs_tls_and_a_login_and_sees_a_failover_long() {
    let folder = tempfile::tempdir().unwrap();
    let request =
        "req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=console -keyout key.pem -out certificate.pem";
    let made = Command::new("openssl")
        .args(request.split(' '))
        .current_dir(folder.path())
        .output();
    assert!(made.unwrap().status.success());
    let path = |name: &str| &*folder.path().join(name).display().to_string().leak();
    let options = DeploymentOptions {
        places: vec![
            NodeLocation::new("north", "a"),
            NodeLocation::new("north", "b"),
            NodeLocation::new("south", "a"),
        ],
        environment: vec![
            ("OMSNODE_CONSOLE__CERTIFICATE", path("certificate.pem")),
            ("OMSNODE_CONSOLE__KEY", path("key.pem")),
        ],
        ..DeploymentOptions::default()
    };
    let d = Deployment::start(options).await.unwrap();
    assert!(
        d.cluster.lan().is_isolated(),
        "this test needs network namespaces"
    );
    let _bank = d.follow_bank(&BankOptions::default()).await.unwrap();
    let (owner, _) = d.cluster.owner(1, "incr-sync").await.unwrap();
    let doomed = d.cluster.other_than(&[owner]).unwrap();
    let other = d.cluster.other_than(&[owner, doomed]).unwrap();
    let mut environment = Vec::new();
    for (name, number) in [("OWNER", owner), ("DOOMED", doomed), ("OTHER", other)] {
        environment.push((
            name.to_owned(),
            d.cluster.id_of(number, 1).await.unwrap().to_string(),
        ));
        environment.push((
            format!("{name}_PID"),
            d.cluster.node(number).pid().unwrap().to_string(),
        ));
    }

    let address = d.cluster.node(owner).advertised();
    let (status, words) = get(address, "/", None).await;
    assert!(
        status == 403 && words.contains("console.certificate"),
        "{status} {words}"
    );
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_danger_accept_invalid_certs(true)
        .build()
        .unwrap();
    let call = client
        .post(format!("https://{address}/oms.v1.NodeService/ListNodes"))
        .body(vec![0; 5]);
    let anonymous = call
        .header("content-type", "application/grpc-web+proto")
        .send()
        .await
        .unwrap();
    assert_eq!(anonymous.headers()["oms-code"], "OMS-API-0012");

    Shell::at(d.cluster.node(owner)).ok("user create ann --role root");
    browse("cluster", &format!("https://{address}/"), &environment);
}
