//! Associations with OCP, and data sources that are created from them.

use std::path::Path;

use oms_testbed::{OmsNode, Server, ServerKind, ServerOptions};
use serde_json::json;

use super::{
    ocp_stand_in::{OCP_PASSWORD, OcpStandIn},
    proxy::Proxy,
    wire::contains,
};
use crate::{
    operations::shell::Shell,
    usage::console::browse,
    wording::{NO_CLUSTER, NO_TENANT, NOT_ASSOCIATED, NOT_OCP, TENANT_LOCKED, TENANT_MODE, TRACE_ID},
};

const DENIED: &str = "OMS-API-0013";

async fn start(data: &Path) -> (Server, Proxy, OcpStandIn, OmsNode) {
    let (tenant, node) = tokio::join!(
        Box::pin(Server::start(ServerKind::SeekDb, ServerOptions::source())),
        Box::pin(OmsNode::start(data)),
    );
    let tenant = tenant.unwrap();
    let proxy = Proxy::before(&tenant, &[], None).await;
    let ocp = OcpStandIn::start(proxy.port).await;
    (tenant, proxy, ocp, node.unwrap())
}

fn any_file_holds(folder: &Path, text: &str) -> bool {
    let holds = |path: &Path| match path.is_dir() {
        true => any_file_holds(path, text),
        false => contains(&std::fs::read(path).unwrap_or_default(), text),
    };
    std::fs::read_dir(folder)
        .unwrap()
        .any(|entry| holds(&entry.unwrap().path()))
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_become_data_sources_long() {
    let folder = tempfile::tempdir().unwrap();
    let (tenant, proxy, ocp, mut node) = start(&folder.path().join("node")).await;
    Shell::at(&node).ok("user create ann --role root");
    let ann = Shell::logged_in(&node, "ann").with("OCP", OCP_PASSWORD);
    ann.ok("user create bob --role user");
    ann.ok("user create eve --role root_viewer");
    let bob = Shell::logged_in(&node, "bob").with("TENANT", tenant.password());
    let eve = Shell::logged_in(&node, "eve");

    let address = &ocp.address;
    let plain = format!("http://{address}");
    let associate = |url: &str| format!("ocp associate east {url} --user viewer --password-env OCP");
    ann.refused(
        &format!("ocp associate east {plain} --user viewer"),
        "OMS-OCP-0002",
    );
    ann.refused(&associate(address), "OMS-API-0001");
    ann.refused(&associate(&format!("https://{address}")), "OMS-OCP-0001");
    ann.refused(
        &associate(&format!("{plain}/busy")),
        &format!("\"Excessive requests\", {TRACE_ID} \"3cfec9a5\""),
    );
    ann.refused(&associate(&format!("{plain}/moved")), "status 307");
    ann.refused(&associate(&format!("{plain}/other")), NOT_OCP);
    bob.refused(&format!("ocp associate east {plain} --user viewer"), DENIED);
    assert_eq!(ann.json(&associate(&plain))["version"], "4.2.1");
    ann.refused(&associate(&plain), "--replace");
    ann.ok(&format!("{} --replace", associate(&plain)));
    node.kill().unwrap();
    assert!(any_file_holds(node.data(), address) && !any_file_holds(node.data(), OCP_PASSWORD));
    node.restart().await.unwrap();

    assert_eq!(eve.list("ocp list", "ocps")[0]["url"], plain);
    eve.refused("ocp clusters east", DENIED);
    bob.refused("ocp clusters eats", "`east`");
    let clusters = bob.list("ocp clusters east", "clusters");
    let seen: Vec<_> = clusters
        .iter()
        .map(|c| json!([c["name"], c["port"], c["proxy"]]))
        .collect();
    let port = proxy.port;
    assert_eq!(
        json!(seen),
        json!([
            ["prod", port, "front"],
            ["prod", port, "front"],
            ["lab", port, ""],
            ["dark", 0, ""]
        ])
    );
    let tenants = bob.ok("ocp tenants east prod");
    assert!(
        ["sys", "ORACLE", "locked", "trade"]
            .iter()
            .all(|word| tenants.contains(word)),
        "{tenants}"
    );

    let create = |name: &str, cluster: &str, tenant: &str| {
        format!(
            "ocp create-datasource {name} --ocp east --cluster {cluster} --tenant {tenant} --user oms --password-env TENANT"
        )
    };
    for (name, cluster, user) in [
        ("a", "prod", "oms@trade#prod"),
        ("b", "2", "oms@trade#prod:102"),
        ("c", "lab", "oms@trade"),
    ] {
        bob.ok(&create(name, cluster, "trade"));
        let stored = bob.json(&format!("datasource show {name}"));
        let connection = &stored["connection"];
        assert_eq!(
            json!([connection["kind"], connection["user"], stored["owner"]]),
            json!(["oceanbase", user, "bob"])
        );
    }
    bob.refused(
        &create("d", "prod", "ledger"),
        &format!("{TENANT_MODE} \"ORACLE\""),
    );
    bob.refused(&create("d", "prod", "closed"), TENANT_LOCKED);
    bob.refused(&create("d", "dark", "trade"), "OMS-OCP-0004");
    bob.refused(&create("d", "prod", "trace"), &format!("{NO_TENANT} \"trace\""));
    bob.refused(&create("d", "test", "trade"), &format!("{NO_CLUSTER} \"test\""));
    bob.refused(
        "ocp create-datasource d --ocp east --cluster prod --tenant trade --user oms",
        "OMS-SRC-0002",
    );

    bob.refused("ocp dissociate east", DENIED);
    ann.ok("ocp dissociate east");
    bob.refused("ocp clusters east", NOT_ASSOCIATED);
    bob.ok("datasource test a");
    let audit = ann.json("audit").to_string();
    for call in ["AssociateOcp", "CreateOcpDataSource", "DissociateOcp"] {
        assert!(audit.contains(call), "{audit}");
    }
    for text in [audit, node.log()] {
        assert!(!text.contains(OCP_PASSWORD) && !text.contains(tenant.password()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_sources_are_added_in_the_browser_long() {
    let folder = tempfile::tempdir().unwrap();
    let (tenant, proxy, ocp, node) = start(&folder.path().join("node")).await;
    let environment = [
        ("OCP", format!("http://{}", ocp.address)),
        ("OCP_PASSWORD", OCP_PASSWORD.to_owned()),
        ("PORT", proxy.port.to_string()),
        ("PASSWORD", tenant.password().to_owned()),
    ];
    let environment = environment.map(|(name, value)| (name.to_owned(), value));
    browse(
        "data-sources",
        &format!("http://{}/", node.address()),
        &environment,
    );
}
