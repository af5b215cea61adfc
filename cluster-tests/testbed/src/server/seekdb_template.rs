//! Data directories of seekdb that are prepared once and copied. A start from a copy takes 2 s of processor time, a bootstrap with
//! the loading of system packages 7 s.

use std::fs::{File, OpenOptions};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use super::launch::Launch;
use super::process::{ServerProcess, log_end};
use super::{START_BOUND, STOP_BOUND, seekdb, servers_folder, template};
use crate::error::{Result, TestbedError};

/// A server that starts from an older directory would first catch up on its scheduled jobs.
const LIFETIME_SECONDS: u64 = 3600;

/// The sole use of one template. Copies of it have the same `server_uuid`, so only one of them may run at a time.
#[derive(Debug)]
pub(super) struct TemplateLease {
    _lock: File,
}

/// Puts a prepared data directory where `launch` expects it. Keep the lease as long as the directory.
pub(super) async fn copy(launch: &Launch<'_>) -> Result<TemplateLease> {
    let mut number = 0_u32;
    let (folder, lock) = loop {
        let folder = servers_folder().join(format!("templates/seekdb-{number}"));
        std::fs::create_dir_all(&folder).map_err(TestbedError::file(&folder))?;
        let path = folder.with_extension("lock");
        let lock = OpenOptions::new().create(true).append(true).open(&path);
        let lock = lock.map_err(TestbedError::file(&path))?;
        match lock.try_lock() {
            Ok(()) => break (folder, lock),
            Err(std::fs::TryLockError::WouldBlock) => number += 1,
            Err(std::fs::TryLockError::Error(error)) => return Err(TestbedError::file(&path)(error)),
        }
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let size = std::fs::metadata(launch.program)
        .map_err(TestbedError::file(launch.program))?
        .len();
    let ready = folder.join(format!("{size}-{}", now.as_secs() / LIFETIME_SECONDS));
    if !ready.is_dir() {
        std::fs::remove_dir_all(&folder).map_err(TestbedError::file(&folder))?;
        prepare(
            &Launch {
                folder: &folder,
                ..*launch
            },
            &ready,
        )
        .await?;
    }
    let data = launch.folder.join("data");
    tokio::task::spawn_blocking(move || template::copy_folder(&ready, &data))
        .await
        .map_err(|e| TestbedError::program("copying a data directory", e))??;
    Ok(TemplateLease { _lock: lock })
}

async fn prepare(launch: &Launch<'_>, ready: &Path) -> Result<()> {
    let (data, log) = (launch.folder.join("data"), launch.folder.join("server.log"));
    std::fs::create_dir_all(data.join("log")).map_err(TestbedError::file(&data))?;
    // There before the server opens it, so that it can be followed from the start.
    File::create(data.join("log/seekdb.log")).map_err(TestbedError::file(&data))?;
    let process = ServerProcess::spawn(
        "seekdb",
        &seekdb::command(launch, seekdb::Start::Bootstrap),
        &data,
        &log,
    )?;
    if !seekdb::loaded(&data, START_BOUND)
        .await
        .map_err(TestbedError::file(&data))?
    {
        return Err(TestbedError::Timeout {
            what: "the system packages of seekdb".to_owned(),
            seconds: START_BOUND.as_secs(),
            log: log_end(&log),
        });
    }
    seekdb::flush(launch.port).await?;
    process.stop(STOP_BOUND).await?;
    for name in ["log", "run"] {
        std::fs::remove_dir_all(data.join(name)).map_err(TestbedError::file(&data))?;
    }
    std::fs::rename(&data, ready).map_err(TestbedError::file(ready))
}
