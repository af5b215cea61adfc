//! Starts database servers with the settings that all benchmarks use.

use std::time::Duration;

use anyhow::Context as _;
use oms_mysql_family::connection::{Endpoint, Secret, TlsMode};

use oms_testbed::Client;
use oms_testbed::{Role, Server, ServerKind, ServerOptions};

use super::meter::cpu_seconds;

/// A server of a bench. The settings are the same for all benches and are said at the start, as the server itself gives
/// them.
#[derive(Debug)]
pub struct BenchServer;

impl BenchServer {
    /// Up to so many rows the settings of a small server do: nothing is measured with so few.
    const SMALL: u64 = 50_000;

    fn is_small(rows: u64) -> bool {
        rows <= Self::SMALL
    }

    /// The settings of a benchmark's MySQL-like server.
    ///
    /// A destination is as durable as servers are set up where data counts: what it commits is on disk (doublewrite is
    /// on by default). A source is not, because making its changes is not measured. Caches hold all data of a bench, and
    /// the redo log is long enough not to make flushing the thing that is measured: how long depends on `rows`, the size
    /// of the bench, so that one that is only tried does not need gigabytes of disk.
    pub fn options(role: Role, rows: u64) -> ServerOptions {
        let options = match role {
            Role::Source => ServerOptions::source().gtid(true),
            Role::Destination => ServerOptions::destination().durable(true),
        };
        options
            .set("innodb_buffer_pool_size", "2G")
            .set(
                "innodb_log_file_size",
                if Self::is_small(rows) { "64M" } else { "1G" },
            )
            .set("max_allowed_packet", "256M")
    }

    /// Uses the server's default cache size and no sync at commit, as during many migrations.
    pub fn with_small_cache(options: ServerOptions) -> ServerOptions {
        options.durable(false).set("innodb_buffer_pool_size", "128M")
    }

    /// The settings for a server of any kind: [`BenchServer::options`], or the settings of the testbed for seekdb with
    /// more memory.
    pub fn options_of(kind: ServerKind, role: Role, rows: u64) -> ServerOptions {
        match kind {
            ServerKind::SeekDb if Self::is_small(rows) => ServerOptions::destination(),
            ServerKind::ScratchTenant => ServerOptions::destination(),
            ServerKind::SeekDb12 => ServerOptions::source().set("memory_limit", "6G"),
            ServerKind::SeekDb => ServerOptions::destination()
                .set("memory_budget", "4G")
                .set("log_disk_size", "8G")
                .set("datafile_next", "1G"),
            ServerKind::MariaDb | ServerKind::MariaDb105 | ServerKind::MariaDb118 => {
                Self::options(role, rows)
            }
            ServerKind::Mysql57 | ServerKind::Mysql80 | ServerKind::Mysql84 | ServerKind::Mysql97 => {
                Self::options(role, rows).set("innodb_log_file_size", "512M")
            }
        }
    }

    /// Starts one with the settings of its kind; says what it is.
    pub async fn start(
        kind: ServerKind,
        role: Role,
        rows: u64,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Server> {
        Self::start_with(kind, Self::options_of(kind, role, rows), progress).await
    }

    /// Starts one with settings of the bench's own, begun with [`BenchServer::options`]; says what it is.
    pub async fn start_with(
        kind: ServerKind,
        options: ServerOptions,
        progress: &mut dyn FnMut(String),
    ) -> anyhow::Result<Server> {
        let role = match options.role() {
            Role::Source => "source",
            Role::Destination => "destination",
        };
        let server = Server::start(kind, options).await?;
        let mut client = server.client().await?;
        progress(format!("{role}: {}", Self::describe(&mut client).await?));
        client.close().await?;
        Ok(server)
    }

    /// Flushes seekdb's memstore and waits until the server is idle. Otherwise a turn pays for flushing and compacting the rows of
    /// the turn before it.
    pub async fn finish_flushes(server: &Server, rows: u64) -> anyhow::Result<()> {
        const INTERVAL: Duration = Duration::from_secs(3);
        const MAX_INTERVALS: usize = 60;
        const IDLE_CORES: f64 = 0.25;

        if server.kind() != ServerKind::SeekDb || Self::is_small(rows) {
            return Ok(());
        }
        server
            .client()
            .await?
            .query_drop("ALTER SYSTEM MINOR FREEZE")
            .await?;

        let pid = server.pid().context("the server has ended")?;
        for _ in 0..MAX_INTERVALS {
            let before = cpu_seconds(pid)?;
            tokio::time::sleep(INTERVAL).await;
            if cpu_seconds(pid)? - before < IDLE_CORES * INTERVAL.as_secs_f64() {
                return Ok(());
            }
        }
        anyhow::bail!("the server does not become idle")
    }

    /// Where the product reaches it, with the account of the product.
    pub fn endpoint(server: &Server) -> Endpoint {
        Endpoint {
            host: server.host().to_owned(),
            port: server.port(),
            user: server.oms_user().to_owned(),
            password: Secret::new(server.password()),
            tls: TlsMode::Disable,
            tls_ca_pem: String::new(),
            tls_certificate: None,
            tls_pin: Default::default(),
            identity_check: None,
            pool: Default::default(),
        }
    }

    /// Makes the client's server a replica of the source from a place in its log on. Replication is not started.
    pub async fn follow_from(
        replica: &mut Client,
        source: &Server,
        file: &str,
        offset: u64,
    ) -> anyhow::Result<()> {
        let (command, prefix, option) = match source.kind() {
            ServerKind::Mysql84 => ("REPLICATION SOURCE", "SOURCE", "GET_SOURCE_PUBLIC_KEY=1"),
            _ => ("MASTER", "MASTER", "MASTER_USE_GTID=no"),
        };
        // The password goes to a server of the bench's own.
        let change = format!(
            "CHANGE {command} TO {prefix}_HOST='{}', {prefix}_PORT={}, {prefix}_USER='{}', {prefix}_PASSWORD='{}', \
             {prefix}_LOG_FILE='{file}', {prefix}_LOG_POS={offset}, {option}",
            source.host(),
            source.port(),
            source.oms_user(),
            source.password()
        );
        Ok(replica.query_drop(&change).await?)
    }

    /// Like [`Self::follow_from`], from the source's current position.
    pub async fn follow(replica: &mut Client, source: &Server) -> anyhow::Result<()> {
        let status = source.client().await?.query_strings("SHOW MASTER STATUS").await?;
        let Some([file, offset, ..]) = status.first().map(Vec::as_slice) else {
            anyhow::bail!("the source shows no log");
        };
        Self::follow_from(replica, source, file, offset.parse()?).await
    }

    /// Version and settings as the server gives them.
    pub async fn describe(client: &mut Client) -> anyhow::Result<String> {
        let version = client.query_one("SELECT VERSION()").await?.unwrap_or_default();
        let mut parts = vec![version];
        let wanted = [
            "innodb_buffer_pool_size",
            "innodb_log_file_size",
            "innodb_flush_log_at_trx_commit",
            "innodb_doublewrite",
            "innodb_flush_method",
            "log_bin",
            "sync_binlog",
            "binlog_format",
            "binlog_row_image",
            "binlog_checksum",
        ];
        let list = wanted.map(|name| format!("'{name}'")).join(",");
        let sql = format!("SHOW VARIABLES WHERE Variable_name IN ({list})");
        for row in client.query_strings(&sql).await? {
            parts.push(row.join("="));
        }
        if parts.iter().any(|w| w.to_lowercase().contains("oceanbase")) {
            let sql = "SHOW PARAMETERS WHERE name IN ('memory_budget','memory_limit','freeze_trigger_percentage','log_disk_size','datafile_size')";
            for row in client.query_rows(sql).await? {
                // seekdb gives: server type, name, data type, value, …
                let text = |i: usize| match row.get(i) {
                    Some(Some(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
                    _ => String::new(),
                };
                parts.push(format!("{}={}", text(1), text(3)));
            }
        }
        Ok(parts.join(" "))
    }
}
