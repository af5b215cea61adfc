//! Leases one shared Kafka broker to the tests of a run, one at a time.

use std::{
    fs::{File, TryLockError},
    path::PathBuf,
    time::Duration,
};

use super::{START_BOUND, kafka_wire, start_timer::StartTimer};
use crate::error::{Result, TestbedError};

/// The sole use of the broker of `omsnode-testbed kafka --file "$TESTBED_KAFKA"`.
#[derive(Debug)]
pub(super) struct BrokerLease {
    pub(super) port: u16,
    _lock: File,
}

impl BrokerLease {
    /// Takes the broker and deletes its topics. `None` if there is none, or another test has it.
    pub(super) async fn take() -> Result<Option<Self>> {
        let path = std::env::var_os("TESTBED_KAFKA").map(PathBuf::from);
        let Some(path) = path.filter(|path| path.exists()) else {
            return Ok(None);
        };
        let lock = File::open(&path).map_err(TestbedError::file(&path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(TestbedError::file(&path)(error)),
        }
        let _timer = StartTimer::new("kafka-shared");
        let what = "resetting the shared kafka broker";
        let text = std::io::read_to_string(&lock).map_err(TestbedError::file(&path))?;
        let port = text.parse::<u16>().map_err(|e| TestbedError::program(what, e))?;
        tokio::time::timeout(START_BOUND, delete_all_topics(port))
            .await
            .map_err(|e| TestbedError::program(what, e))?
            .map_err(|e| TestbedError::program(what, e))?;
        Ok(Some(Self { port, _lock: lock }))
    }
}

async fn delete_all_topics(port: u16) -> kafka_wire::WireResult<()> {
    loop {
        let topics = kafka_wire::topics(port).await?;
        if topics.is_empty() {
            return Ok(());
        }
        kafka_wire::delete_topics(port, &topics).await?;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
