//! Tests prechecks against a destination that closes connections.

use std::sync::{
    Arc,
    atomic::{AtomicI32, Ordering},
};

use tokio::net::{TcpListener, TcpStream};

use crate::usage::{
    stop_advice::ends,
    stops::{create, scenario},
};

/// Forwards connections to a port, after closing as many as `to_close` says.
async fn forward(listener: TcpListener, port: u16, to_close: Arc<AtomicI32>) {
    while let Ok((mut from, _)) = listener.accept().await {
        if to_close.fetch_sub(1, Ordering::SeqCst) > 0 {
            continue;
        }
        tokio::spawn(async move {
            let mut to = TcpStream::connect(("127.0.0.1", port)).await?;
            from.set_nodelay(true)?;
            to.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut from, &mut to).await
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_few_closed_connections_fail_no_precheck() {
    let scenario = scenario().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let to_close = Arc::new(AtomicI32::new(0));
    tokio::spawn(forward(listener, scenario.destination.port(), to_close.clone()));
    ends(0, &scenario, &format!("datasource update dst --port {port}"));
    assert_eq!(create(&scenario, "databases: [d]", "").0, 0);

    to_close.store(3, Ordering::SeqCst);
    ends(0, &scenario, "project start p --until verified --timeout 2m");
    assert!(to_close.load(Ordering::SeqCst) < 0);
}
