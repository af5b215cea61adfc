//! Backups and restores of the databases and of omsnode's metadata.

use std::{collections::BTreeSet, path::Path};

use anyhow::{Context, ensure};
use oms_testbed::{Client, RawValue, Server, ServerKind};
use tempfile::TempDir;
use tokio::process::Command;

use super::{APPLICATION, HIDDEN, NAME, defaults::FLOAT_COLUMN, project::LifeCycleRun, stops::StopCause};

/// A crash-consistent copy of a server's data directory, binary log included.
pub(super) struct DiskSnapshot(TempDir);

async fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let status = Command::new("cp")
        .args(["-a", "--sparse=always"])
        .args([from, to])
        .status()
        .await?;
    ensure!(status.success(), "copying {}: {status}", from.display());
    Ok(())
}

impl DiskSnapshot {
    pub(super) async fn take(server: &mut Server) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        server.freeze()?;
        let copied = copy(&server.data_folder(), &directory.path().join("data")).await;
        server.thaw()?;
        copied.map(|()| Self(directory))
    }

    pub(super) async fn restore(&self, server: &mut Server) -> anyhow::Result<()> {
        server.kill()?;
        std::fs::remove_dir_all(server.data_folder())?;
        copy(&self.0.path().join("data"), &server.data_folder()).await?;
        Ok(server.restart().await?)
    }
}

/// Deletes the server's binary log and GTIDs.
pub(super) async fn reset_log(server: &Server) -> anyhow::Result<()> {
    let statement = match server.kind() {
        ServerKind::Mysql84 | ServerKind::Mysql97 => "RESET BINARY LOGS AND GTIDS",
        _ => "RESET MASTER",
    };
    Ok(server.client().await?.query_drop(statement).await?)
}

/// Removes the databases and the binary log of the last life.
pub(super) async fn clear(server: &Server) -> anyhow::Result<()> {
    let drops = [NAME, APPLICATION, HIDDEN, super::RETIRED, super::ARCHIVE]
        .map(|database| format!("DROP DATABASE IF EXISTS {database}"));
    server.client().await?.run_all(&drops).await?;
    if !server.kind().is_oceanbase() {
        reset_log(server).await?;
    }
    Ok(())
}

fn literal(value: &RawValue) -> String {
    let Some(bytes) = value else {
        return "NULL".to_owned();
    };
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().all(|c| c.is_alphanumeric() || "-:. ".contains(c)) => format!("'{text}'"),
        _ => format!(
            "X'{}'",
            bytes
                .iter()
                .map(|b| format!("{b:02x}"))
                .collect::<Vec<_>>()
                .concat()
        ),
    }
}

/// All columns of a table for a SELECT, which would otherwise show only six digits of a FLOAT.
async fn exact_columns(session: &mut Client, table: &str) -> anyhow::Result<String> {
    let columns = session
        .query_strings(&format!("SHOW COLUMNS FROM {table}"))
        .await?;
    let names = columns.iter().filter_map(|column| column.first());
    let selected: Vec<String> = names
        .map(|name| match name.as_str() {
            FLOAT_COLUMN => format!("{name} + 0e0"),
            _ => format!("`{name}`"),
        })
        .collect();
    Ok(selected.join(", "))
}

/// The statements that restore the test's database and the hidden one.
async fn dump(server: &Server) -> anyhow::Result<Vec<String>> {
    let mut session = server.client().await?;
    session
        .query_drop("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        .await?;
    let mut statements = vec![format!("DROP DATABASE IF EXISTS {NAME}")];
    let created = session
        .query_strings(&format!("SHOW CREATE DATABASE {NAME}"))
        .await?;
    statements.extend(created.concat().into_iter().nth(1));
    for database in [NAME, HIDDEN] {
        statements.push(format!("USE {database}"));
        session.query_drop(&format!("USE {database}")).await?;
        for table in session.query_strings("SHOW TABLES").await?.concat() {
            statements.push(format!("DROP TABLE IF EXISTS {table}"));
            let created = session
                .query_strings(&format!("SHOW CREATE TABLE {table}"))
                .await?
                .concat();
            // A running project may create a hidden table, and write to it, between these statements.
            statements.extend(
                created
                    .get(1)
                    .map(|s| s.replacen("TABLE", "TABLE IF NOT EXISTS", 1)),
            );

            let columns = exact_columns(&mut session, &table).await?;
            let rows = session
                .query_rows(&format!("SELECT {columns} FROM {table}"))
                .await?;
            let rows: Vec<String> = rows
                .iter()
                .map(|row| row.iter().map(literal).collect::<Vec<_>>().join(","))
                .collect();
            if !rows.is_empty() {
                statements.push(format!("REPLACE INTO {table} VALUES ({})", rows.join("),(")));
            }
        }
    }
    session.close().await?;
    Ok(statements)
}

enum BackupImage {
    Disk(DiskSnapshot),
    Dump(Vec<String>),
}

/// A backup of the destination.
pub(super) struct DestinationBackup {
    image: BackupImage,
    /// [`LifeCycleRun::applied_ddl`] at that time.
    applied_ddl: BTreeSet<String>,
}

impl LifeCycleRun<'_> {
    fn keep(&mut self, image: BackupImage) {
        let applied_ddl = self.applied_ddl.clone();
        self.destination_backup = Some(DestinationBackup { image, applied_ddl });
    }

    pub(super) async fn snapshot_destination(&mut self) -> anyhow::Result<()> {
        let snapshot = DiskSnapshot::take(self.destination.database()?).await?;
        self.keep(BackupImage::Disk(snapshot));
        Ok(())
    }

    pub(super) async fn dump_destination(&mut self) -> anyhow::Result<()> {
        // A dump is not consistent across DDL.
        self.catch_up().await?;
        let statements = dump(self.destination.database()?).await?;
        self.keep(BackupImage::Dump(statements));
        Ok(())
    }

    pub(super) async fn restore_destination(&mut self) -> anyhow::Result<()> {
        let backup = self
            .destination_backup
            .take()
            .context("the destination has no backup")?;
        self.judge.check_log(self.destination).await?;
        match &backup.image {
            BackupImage::Disk(snapshot) => snapshot.restore(self.destination.database()?).await?,
            BackupImage::Dump(statements) => {
                // Changes that arrive while a dump is half loaded would meet old rows under a new checkpoint.
                if self.node.pid().is_some() {
                    self.catch_up().await?;
                }
                self.destination
                    .database()?
                    .client()
                    .await?
                    .run_all(statements)
                    .await?;
            }
        }
        self.causes.insert(StopCause::DestinationWentBack);
        self.is_stop_stale = true;
        self.applied_ddl = backup.applied_ddl.clone();
        self.destination_backup = Some(backup);
        Ok(())
    }

    pub(super) async fn back_up_metadata(&mut self) -> anyhow::Result<()> {
        self.command("admin backup new.backup").await?;
        self.backup_during_copy = self.is_copying.then_some(self.source_ddl.len());
        let directory = self.directory.path();
        std::fs::rename(directory.join("new.backup"), directory.join("backup"))?;
        std::fs::copy(self.node.data().join("secret.key"), directory.join("secret.key"))?;
        Ok(())
    }

    /// Leaves the node down, and without its change log.
    pub(super) async fn restore_metadata(&mut self) -> anyhow::Result<()> {
        self.causes.insert(StopCause::MetadataWentBack);
        if let Some(statements) = self.backup_during_copy {
            self.is_copying = true;
            if self.source_ddl.len() > statements {
                self.causes.insert(StopCause::DdlDuringCopy);
            }
        }
        self.is_stop_stale = true;
        self.kill_node()?;
        std::fs::remove_dir_all(self.node.data())?;
        let (code, output) = self
            .execute("admin restore backup --key secret.key --data-dir node")
            .await?;
        ensure!(code == 0, "the restore failed: {output}");
        Ok(())
    }
}
