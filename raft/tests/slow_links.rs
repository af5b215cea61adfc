//! Tests voters that reach each other at 5 Mbit/s with a round trip of 150 ms.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use oms_kv::MemoryEngine;
use oms_raft::{NodeInfo, RaftConfig};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::testbed::{Node, config};

const DELAY: Duration = Duration::from_millis(75);
const PER_BYTE: Duration = Duration::from_nanos(1_600);

/// One direction of a link, shared by all its connections: the time at which it is free again.
type LinkBusyUntil = Arc<Mutex<Instant>>;

async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, wire: LinkBusyUntil) {
    let (sender, mut under_way) = mpsc::channel(1024);
    let send = async move {
        let mut piece = [0; 8 << 10];
        while let Ok(length @ 1..) = from.read(&mut piece).await {
            let sent = {
                let mut free = wire.lock().unwrap();
                *free = Instant::now().max(*free) + PER_BYTE * length as u32;
                *free
            };
            let _ = sender.send((sent + DELAY, piece[..length].to_vec())).await;
            // The queue before the wire holds 30 ms.
            sleep_until(sent - Duration::from_millis(30)).await;
        }
    };
    let deliver = async move {
        while let Some((due, piece)) = under_way.recv().await {
            sleep_until(due).await;
            if to.write_all(&piece).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(send, deliver);
}

/// Starts a node that others reach over a slow link only.
async fn distant(id: u64, adjust: impl FnOnce(&mut RaftConfig)) -> (Node, NodeInfo) {
    let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let info = config(id, front.local_addr().unwrap().port()).node;
    let node = Node::start(id, 0, Arc::new(MemoryEngine::new()), |config| {
        config.node = info.clone();
        // The daemon's heartbeat. Elections come later than its, for a busy machine, but sooner than the largest command.
        config.timings.heartbeat = Duration::from_millis(312);
        config.timings.election_base = Duration::from_secs(2);
        adjust(config);
    });
    let node = node.await.unwrap();
    let port = node.port;
    tokio::spawn(async move {
        let [there, back] = [(); 2].map(|()| Arc::new(Mutex::new(Instant::now())));
        while let Ok((client, _)) = front.accept().await {
            let server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            let _ = (client.set_nodelay(true), server.set_nodelay(true));
            let ((client_in, client_out), (server_in, server_out)) =
                (client.into_split(), server.into_split());
            tokio::spawn(pass(client_in, server_out, there.clone()));
            tokio::spawn(pass(server_in, client_out, back.clone()));
        }
    });
    (node, info)
}

async fn same_commands(leader: &Node, follower: &Node) {
    let applied = leader.raft.metrics().status.applied;
    follower
        .until("it has caught up", |status| status.applied >= applied)
        .await;
    assert!(follower.commands() == leader.commands());
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_any_size_commit_and_the_leader_stays() {
    let (leader, _) = distant(1, |_| ()).await;
    leader.raft.initialize_single().await.unwrap();
    let mut followers = Vec::new();
    for id in [2, 3] {
        let (node, info) = distant(id, |_| ()).await;
        leader.raft.add_learner(id, info, true).await.unwrap();
        followers.push(node);
    }
    leader
        .raft
        .change_membership([1, 2, 3].into(), false)
        .await
        .unwrap();
    let term = leader.raft.metrics().status.term;

    // The leader's lease rests on confirmations, which must not wait for the command.
    let mut confirmed = 0;
    let confirm = async {
        loop {
            confirmed += u32::from(leader.raft.confirm_leadership(Duration::from_secs(1)).await);
        }
    };
    tokio::select! {
        applied = leader.raft.propose(vec![1; 4 << 20]) => drop(applied.unwrap()),
        () = confirm => {}
    }
    assert!(confirmed >= 10, "{confirmed}");

    followers[0].raft.propose(vec![2; 512 << 10]).await.unwrap();
    let mut many = tokio::task::JoinSet::new();
    for n in 0..100 {
        let raft = leader.raft.clone();
        many.spawn(async move { raft.propose(vec![n; 5_000]).await.unwrap() });
    }
    many.join_all().await;

    assert_eq!(leader.commands().len(), 102);
    for follower in &followers {
        same_commands(&leader, follower).await;
        assert_eq!(follower.raft.metrics().status.term, term);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_and_the_log_after_it_reach_a_new_member() {
    let (leader, _) = distant(1, |config| (config.snapshot_every, config.keep_in_log) = (20, 0)).await;
    leader.raft.initialize_single().await.unwrap();
    for n in 0..30 {
        leader.raft.propose(vec![n; 100_000]).await.unwrap();
    }
    while leader.raft.metrics().purged == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let (learner, info) = distant(2, |_| ()).await;
    leader.raft.add_learner(2, info, true).await.unwrap();
    same_commands(&leader, &learner).await;
    assert_eq!(learner.commands().len(), 30);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_reaches_a_new_member_from_its_first_entry() {
    let (leader, _) = distant(1, |_| ()).await;
    leader.raft.initialize_single().await.unwrap();
    leader.raft.propose(vec![1; 100_000]).await.unwrap();
    let (learner, info) = distant(2, |_| ()).await;
    leader.raft.add_learner(2, info, true).await.unwrap();
    same_commands(&leader, &learner).await;
    // The leader has survived the answers.
    leader.raft.propose(vec![2]).await.unwrap();
    same_commands(&leader, &learner).await;
    assert_eq!(learner.commands().len(), 2);
}
