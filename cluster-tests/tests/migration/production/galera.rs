//! Tests a source that is a real Galera cluster of two nodes.

use std::{os::unix::fs::MetadataExt as _, process::Command};

use oms_testbed::{PortLease, Scenario, Server, ServerKind, ServerOptions};

use super::{TABLE, migrate, omsnode, read_only_plan, until};
use crate::usage::stop_advice::sql;

/// Restarts a server as a node of the cluster.
async fn join(node: &mut Server, ports: &[PortLease; 3], seeds: &str) {
    node.stop().await.unwrap();
    let [group, transfer, snapshot] = ports.each_ref().map(PortLease::port);
    let provider = format!(
        "gmcast.listen_addr=tcp://127.0.0.1:{group};ist.recv_addr=127.0.0.1:{transfer};gcache.size=8M;evs.suspect_timeout=PT30S;evs.inactive_timeout=PT60S"
    );
    let mut options = ServerOptions::source()
        .set("wsrep_on", "ON")
        .set("wsrep_provider", "/usr/lib/galera/libgalera_smm.so")
        .set("wsrep_cluster_address", &format!("gcomm://{seeds}"))
        .set("wsrep_node_address", &format!("127.0.0.1:{group}"))
        .set("wsrep_provider_options", &provider)
        .set("wsrep_sst_receive_address", &format!("127.0.0.1:{snapshot}"))
        .set("innodb_autoinc_lock_mode", "2");
    // The rsync daemon of the state transfer does not write as root.
    let data = node.data_folder();
    if data.metadata().unwrap().uid() == 0 {
        assert!(
            Command::new("chown")
                .args(["-R", "nobody"])
                .arg(data.parent().unwrap())
                .status()
                .unwrap()
                .success()
        );
        options = options.set("user", "nobody");
    }
    node.restart_with(options).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_neither_stands_for_another_nor_stops_its_writers_long() {
    let ports = [(); 2].map(|()| [(); 3].map(|()| PortLease::take().unwrap()));
    let mut s = Scenario::start(ServerKind::MariaDb, ServerKind::MariaDb)
        .await
        .unwrap();
    let mut second = Server::start(ServerKind::MariaDb, ServerOptions::source())
        .await
        .unwrap();
    // The second node gets the accounts of the first.
    let passwords = [&s.source, &second]
        .map(|node| format!("mysql_native_password USING PASSWORD('{}')", node.password()))
        .join(" OR ");
    sql(
        &s.source,
        &[
            &format!("ALTER USER root IDENTIFIED VIA {passwords}"),
            "GRANT ALL ON *.* TO oms",
        ],
    )
    .await;
    join(&mut s.source, &ports[0], "").await;
    join(
        &mut second,
        &ports[1],
        &format!("127.0.0.1:{}", ports[0][0].port()),
    )
    .await;
    sql(&s.source, &TABLE).await;
    migrate(&s, "").await;
    until(&second, "SELECT COUNT(*) FROM d.t").await;
    sql(&second, &["INSERT INTO d.t VALUES (3, 3)"]).await;
    sql(&s.source, &["SET wsrep_sync_wait = 1", "SELECT * FROM d.t"]).await;
    s.project.wait_caught_up(&s.node).await.unwrap();
    assert_eq!(s.assert_equal("d", &["t"]).await.unwrap(), 3);

    let missing = read_only_plan(&s).await.missing;
    assert!(missing.concat().contains("Galera"), "{missing:?}");

    omsnode(&s, &format!("datasource update src --port {}", second.port()));
    let (code, message) = s.project.wait_failed(&s.node).await.unwrap();
    assert!(
        code == "OMS-SRC-0014" && message.contains("Galera"),
        "{code} {message}"
    );
}
