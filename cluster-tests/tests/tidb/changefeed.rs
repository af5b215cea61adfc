//! A stand-in for TiCDC that writes to real brokers with the worst behaviour that its documentation allows: late and
//! uneven watermarks, shuffled rows within a transaction, and repeated rows and watermarks.

use std::{sync::Arc, time::Duration};

use oms_testbed::{KafkaCluster, Listener};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, NewPartitions, NewTopic, TopicReplication},
    client::DefaultClientContext,
    producer::{FutureProducer, FutureRecord},
};
use tokio::{sync::watch, task::JoinSet};

use super::{
    cluster::{Change, Cluster, Event},
    encoder::{Format, Message},
    profile::TicdcProfile,
};

const TICK: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Topic {
    pub(super) name: &'static str,
    pub(super) partitions: usize,
    config: ClientConfig,
    producer: FutureProducer,
    admin: Arc<AdminClient<DefaultClientContext>>,
}

impl Topic {
    pub(crate) async fn create(kafka: &KafkaCluster, name: &'static str, partitions: usize) -> Self {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", kafka.bootstrap(Listener::Plain));
        let admin: AdminClient<_> = config.create().unwrap();
        let topic = NewTopic::new(name, partitions as i32, TopicReplication::Fixed(1));
        admin
            .create_topics([&topic], &AdminOptions::new())
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        config.set("max.in.flight", "1");
        Self {
            name,
            partitions,
            producer: config.create().unwrap(),
            admin: admin.into(),
            config,
        }
    }

    /// Returns when the brokers have them, with the offset of the last.
    pub(super) async fn send(&self, partition: usize, messages: &[Message]) -> i64 {
        let send = |(key, value): &Message| {
            let mut record = FutureRecord::to(self.name)
                .partition(partition as i32)
                .payload(value);
            record.key = Some(key).filter(|key| !key.is_empty());
            self.producer
                .send_result(record)
                .map_err(|(error, _)| error)
                .unwrap()
        };
        let mut last = 0;
        for sent in messages.iter().map(send).collect::<Vec<_>>() {
            last = sent.await.unwrap().unwrap().offset;
        }
        last
    }

    pub(super) async fn mark(&self, format: Format, tso: u64) {
        for partition in 0..self.partitions {
            self.send(partition, &[format.mark(tso)]).await;
        }
    }

    pub(super) async fn widen(&mut self, partitions: usize) {
        let more = NewPartitions::new(self.name, partitions);
        self.admin
            .create_partitions([&more], &AdminOptions::new())
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        self.partitions = partitions;
        // This one knows the new partitions.
        self.producer = self.config.create().unwrap();
    }

    /// Deletes it, and creates an empty one of its name.
    pub(super) async fn recreate(self, kafka: &KafkaCluster) -> Self {
        let Self {
            name,
            partitions,
            admin,
            producer,
            ..
        } = self;
        drop(producer);
        admin
            .delete_topics(&[name], &AdminOptions::new())
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        Self::create(kafka, name, partitions).await
    }

    /// Removes every message of a partition, as retention would.
    pub(super) async fn trim(&self, partition: i32) {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(self.name, partition, Offset::End)
            .unwrap();
        self.admin
            .delete_records(&list, &AdminOptions::new())
            .await
            .unwrap();
    }

    /// Rows go by their place in the cluster's events, so that no partition orders a table or a key.
    async fn publish(
        &self,
        format: Format,
        profile: TicdcProfile,
        events: &[Event],
        first: usize,
        random: &mut StdRng,
    ) {
        for partition in 0..self.partitions {
            let goes_here = |(event, number): &(&Event, usize)| match event.change {
                Change::Ddl(_) => format != Format::Canal || partition == 0,
                Change::Row { .. } => number % self.partitions == partition,
            };
            let mut some: Vec<Event> = events
                .iter()
                .zip(first..)
                .filter(goes_here)
                .flat_map(|(event, _)| profile.events(event))
                .collect();
            some.shuffle(random);
            self.send(partition, &format.messages(&Vec::from_iter(&some)))
                .await;
        }
    }
}

/// Runs until it is dropped.
pub(crate) struct Changefeed {
    /// The lowest mark that every partition has.
    checkpoint: watch::Receiver<u64>,
    tasks: JoinSet<()>,
}

impl Changefeed {
    /// Sends what is committed after `start`. Returns when every partition has a mark.
    pub(crate) async fn start(cluster: &Arc<Cluster>, topic: &Topic, format: Format, start: u64) -> Self {
        Self::start_as(cluster, topic, format, TicdcProfile::Documented, start).await
    }

    /// Starts a changefeed that imitates one release.
    pub(super) async fn start_as(
        cluster: &Arc<Cluster>,
        topic: &Topic,
        format: Format,
        profile: TicdcProfile,
        start: u64,
    ) -> Self {
        topic.mark(format, start).await;
        let (cluster, topic) = (cluster.clone(), topic.clone());
        let (reached, checkpoint) = watch::channel(start);
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut random = StdRng::seed_from_u64(7);
            let first = cluster
                .events
                .lock()
                .unwrap()
                .partition_point(|event| event.tso <= start);
            let (mut sent, mut late_mark) = (first, start);
            for tick in 1..=u32::MAX {
                tokio::time::sleep(TICK).await;
                let mark = cluster.now().await;
                let restarts = tick % 7 == 0;
                let from = if restarts {
                    sent.saturating_sub(40).max(first)
                } else {
                    sent
                };
                let events = cluster.events.lock().unwrap()[from..].to_vec();
                if restarts {
                    topic.mark(format, start).await;
                }
                topic.publish(format, profile, &events, from, &mut random).await;
                sent = from + events.len();
                for partition in 0..topic.partitions {
                    if tick % 3 == 0 || random.random_bool(0.6) {
                        topic.send(partition, &[format.mark(late_mark)]).await;
                    }
                }
                if tick % 3 == 0 {
                    reached.send_replace(late_mark);
                }
                late_mark = mark;
            }
        });
        Self { checkpoint, tasks }
    }

    /// Waits until every partition has everything up to the TSO.
    pub(super) async fn reach(&mut self, tso: u64) {
        let reached = self.checkpoint.wait_for(|checkpoint| *checkpoint > tso);
        tokio::time::timeout(Duration::from_secs(120), reached)
            .await
            .unwrap()
            .unwrap();
    }

    /// Stops, and gives the TSO from which another one would continue.
    pub(crate) async fn stop(mut self) -> u64 {
        self.tasks.shutdown().await;
        *self.checkpoint.borrow()
    }
}
