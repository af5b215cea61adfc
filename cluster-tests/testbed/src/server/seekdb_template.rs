//! Data directories of seekdb that are prepared once and copied. A start from a copy takes 2 s of processor time, a bootstrap with
//! the loading of system packages 7 s.

use std::fs::{File, OpenOptions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::launch::LaunchSettings;
use super::process::{ServerProcess, log_end};
use super::{START_BOUND, STOP_BOUND, seekdb, servers_folder, template};
use crate::client::Client;
use crate::error::{Result, TestbedError};

/// A server that starts from an older directory would first catch up on its scheduled jobs.
const LIFETIME: Duration = Duration::from_secs(3600);

/// Tests' tables have no statistics, nor have the system's, so the optimizer would sample them for every new statement.
const SETTINGS: [&str; 1] = ["SET GLOBAL optimizer_dynamic_sampling = 0"];

/// The system views that most tests read. The first use of one stores its columns, by a DDL statement that also discards its plans.
const VIEWS: [(&str, &str); 16] = [
    ("information_schema", "CHARACTER_SETS"),
    ("information_schema", "CHECK_CONSTRAINTS"),
    ("information_schema", "COLLATIONS"),
    ("information_schema", "COLUMNS"),
    ("information_schema", "KEY_COLUMN_USAGE"),
    ("information_schema", "PARTITIONS"),
    ("information_schema", "PROCESSLIST"),
    ("information_schema", "REFERENTIAL_CONSTRAINTS"),
    ("information_schema", "ROUTINES"),
    ("information_schema", "SCHEMATA"),
    ("information_schema", "STATISTICS"),
    ("information_schema", "TABLE_CONSTRAINTS"),
    ("information_schema", "TABLES"),
    ("information_schema", "TRIGGERS"),
    ("information_schema", "VIEWS"),
    ("oceanbase", "DBA_OBJECTS"),
];

/// The sole use of one template. Copies of it have the same `server_uuid`, so only one of them may run at a time.
#[derive(Debug)]
pub(super) struct TemplateLease {
    _lock: File,
}

/// Puts a prepared data directory where `launch` expects it. Keep the lease as long as the directory.
pub(super) async fn copy(launch: &LaunchSettings<'_>) -> Result<TemplateLease> {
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
    let size = std::fs::metadata(launch.program)
        .map_err(TestbedError::file(launch.program))?
        .len();
    // Another program or other settings mean another template.
    let mut hasher = DefaultHasher::new();
    (seekdb::PARAMETERS, seekdb::WITHOUT_DIAGNOSTICS, SETTINGS, VIEWS).hash(&mut hasher);
    let ready = folder.join(format!("{size}-{:016x}", hasher.finish()));
    if !is_fresh(&ready) {
        std::fs::remove_dir_all(&folder).map_err(TestbedError::file(&folder))?;
        prepare(
            &LaunchSettings {
                folder: &folder,
                rpc_port: None,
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

/// Waits until SCNs are the time of day. A server starts with the SCN that it had reserved, up to 20 s after it was stopped.
pub(super) async fn wait_for_clock(client: &mut Client) -> Result<()> {
    let scn = client.query_count("SELECT CURRENT_SCN()").await?;
    let reserved = UNIX_EPOCH + Duration::from_nanos(scn);

    tokio::time::sleep(reserved.duration_since(SystemTime::now()).unwrap_or_default()).await;
    Ok(())
}

fn is_fresh(template: &Path) -> bool {
    let prepared = std::fs::metadata(template).and_then(|meta| meta.modified());
    prepared.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < LIFETIME))
}

async fn prepare(launch: &LaunchSettings<'_>, ready: &Path) -> Result<()> {
    let (data, log) = (launch.folder.join("data"), launch.folder.join("server.log"));
    std::fs::create_dir_all(data.join("log")).map_err(TestbedError::file(&data))?;
    // There before the server opens it, so that it can be followed from the start.
    File::create(data.join("log/seekdb.log")).map_err(TestbedError::file(&data))?;
    let process = ServerProcess::spawn(
        "seekdb",
        &seekdb::command(launch, seekdb::StartMode::Bootstrap),
        &data,
        &log,
    )?;
    if !seekdb::wait_for_packages(&data, START_BOUND)
        .await
        .map_err(TestbedError::file(&data))?
    {
        return Err(TestbedError::Timeout {
            what: "the system packages of seekdb".to_owned(),
            seconds: START_BOUND.as_secs(),
            log: log_end(&log),
        });
    }
    Box::pin(configure(launch.port, &log)).await?;
    seekdb::flush_memtables(launch.port).await?;
    process.stop(STOP_BOUND).await?;
    for name in ["log", "run"] {
        std::fs::remove_dir_all(data.join(name)).map_err(TestbedError::file(&data))?;
    }
    std::fs::rename(&data, ready).map_err(TestbedError::file(ready))
}

/// Applies [`SETTINGS`], reads [`VIEWS`], and waits until their columns are stored: the server must not end during DDL.
async fn configure(port: u16, log: &Path) -> Result<()> {
    let mut client = Client::connect_to("127.0.0.1", port, "root", "").await?;
    client.run_all(&SETTINGS).await?;
    let end = Instant::now() + START_BOUND;
    for (database, view) in VIEWS {
        let read = format!("SELECT * FROM {database}.{view} LIMIT 0");
        client.query_drop(&read).await?;
        let columns = format!(
            "SELECT COUNT(*) FROM oceanbase.__all_column JOIN oceanbase.__all_table t USING (table_id) WHERE t.table_name = '{view}'"
        );
        while client.query_count(&columns).await? == 0 {
            if Instant::now() > end {
                return Err(TestbedError::Timeout {
                    what: format!("the columns of {database}.{view} in seekdb"),
                    seconds: START_BOUND.as_secs(),
                    log: log_end(log),
                });
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    client.close().await
}
