//! PgBouncer in front of a PostgreSQL server.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use tempfile::TempDir;

use super::{
    Postgres, START_BOUND,
    process::{ServerProcess, log_end},
};
use crate::{
    PortLease,
    error::{Result, TestbedError},
};

/// A pooler for the account `oms`. Dropping it ends it.
#[derive(Debug)]
pub struct PgBouncer {
    _process: ServerProcess,
    _folder: TempDir,
    port: PortLease,
}

impl PgBouncer {
    /// Starts it with these further lines of its settings, such as `pool_mode = session`.
    pub async fn start(server: &Postgres, settings: &[&str]) -> Result<Self> {
        let port = PortLease::take()?;
        let users = server.write("pgbouncer.users", &format!("\"oms\" \"{}\"\n", server.password()))?;
        let configuration = format!(
            "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
             unix_socket_dir =\nauth_type = plain\nauth_file = {}\n{}\n",
            server.port(),
            port.port(),
            users.display(),
            settings.join("\n")
        );

        let mut command = Command::new("/usr/sbin/pgbouncer");
        if rustix::process::geteuid().is_root() {
            command.arg("--user=nobody");
        }
        command.arg(server.write("pgbouncer.ini", &configuration)?);

        let folder = super::scratch::folder()?;
        let log = folder.path().join("pgbouncer.log");
        let mut process = ServerProcess::spawn("PgBouncer", &command, folder.path(), &log)?;

        let end = Instant::now() + START_BOUND;
        while tokio::net::TcpStream::connect(("127.0.0.1", port.port()))
            .await
            .is_err()
        {
            if process.exited()?.is_some() || Instant::now() > end {
                return Err(TestbedError::program(
                    "starting PgBouncer (deploy/servers pgbouncer)",
                    log_end(&log),
                ));
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        Ok(Self {
            _process: process,
            _folder: folder,
            port,
        })
    }

    /// The port that clients connect to.
    pub fn port(&self) -> u16 {
        self.port.port()
    }
}
