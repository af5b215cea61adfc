//! The kinds of servers the testbed can start.

use std::path::PathBuf;

use crate::error::{Result, TestbedError};

/// A database server that `deploy/servers` installs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ServerKind {
    /// MariaDB 10.11 or what the system's package holds.
    MariaDb,
    /// MariaDB 10.5.
    MariaDb105,
    /// MariaDB 11.8.
    MariaDb118,
    /// MySQL 5.7.20.
    Mysql57,
    /// MySQL 8.0.
    Mysql80,
    /// MySQL 8.4.
    Mysql84,
    /// MySQL 9.7.
    Mysql97,
    /// OceanBase's stand-alone server, kernel 4.3.5.
    SeekDb,
    /// An earlier release of it, which has more of OceanBase's kernel: other character sets, delta scans, direct load.
    SeekDb12,
    /// The running OceanBase tenant that `TESTBED_SCRATCH_TENANT` names. It is not installed.
    ScratchTenant,
}

impl ServerKind {
    /// One kind of each dialect.
    pub const ALL: [Self; 4] = [Self::MariaDb, Self::Mysql57, Self::Mysql97, Self::SeekDb];
    /// The kinds that have a binlog.
    pub const SOURCES: [Self; 3] = [Self::MariaDb, Self::Mysql57, Self::Mysql97];
    /// The kinds that projects write to.
    pub const DESTINATIONS: [Self; 3] = [Self::SeekDb, Self::Mysql97, Self::MariaDb];

    /// Further releases, each with the dialect of one of [`Self::ALL`].
    const RELEASES: [Self; 5] = [
        Self::MariaDb105,
        Self::MariaDb118,
        Self::Mysql80,
        Self::Mysql84,
        Self::SeekDb12,
    ];

    /// The kind whose SQL this one takes.
    pub fn dialect(self) -> Self {
        match self {
            Self::MariaDb105 | Self::MariaDb118 => Self::MariaDb,
            Self::Mysql80 | Self::Mysql84 => Self::Mysql97,
            other => other,
        }
    }

    /// Whether OceanBase's kernel answers.
    pub fn is_oceanbase(self) -> bool {
        matches!(self, Self::SeekDb | Self::SeekDb12 | Self::ScratchTenant)
    }

    /// The name on the command line of `omsnode-testbed` and `deploy/servers`.
    pub fn name(self) -> &'static str {
        match self {
            Self::MariaDb => "mariadb",
            Self::MariaDb105 => "mariadb105",
            Self::MariaDb118 => "mariadb118",
            Self::Mysql57 => "mysql57",
            Self::Mysql80 => "mysql80",
            Self::Mysql84 => "mysql84",
            Self::Mysql97 => "mysql97",
            Self::SeekDb => "seekdb",
            Self::SeekDb12 => "seekdb12",
            Self::ScratchTenant => "tenant",
        }
    }

    /// The kind of a name.
    pub fn from_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL
            .into_iter()
            .chain(Self::RELEASES)
            .chain([Self::ScratchTenant]);
        all.find(|kind| kind.name() == name)
    }

    /// The server's program; an error that names `deploy/servers` when it is not there.
    pub fn program(self) -> Result<PathBuf> {
        let folder = servers_folder();
        let candidates = match self {
            Self::MariaDb => {
                let mut found: Vec<PathBuf> = std::env::var_os("PATH")
                    .map(|path| {
                        std::env::split_paths(&path)
                            .map(|folder| folder.join("mariadbd"))
                            .collect()
                    })
                    .unwrap_or_default();
                found.extend(["/usr/sbin/mariadbd".into(), "/usr/local/sbin/mariadbd".into()]);
                found
            }
            Self::Mysql57 => vec![folder.join("mysql-5.7/bin/mysqld")],
            Self::MariaDb105 => vec![folder.join("mariadb-10.5/usr/sbin/mariadbd")],
            Self::MariaDb118 => vec![folder.join("mariadb-11.8/usr/sbin/mariadbd")],
            Self::Mysql80 => vec![folder.join("mysql-8.0/bin/mysqld")],
            Self::Mysql84 => vec![folder.join("mysql-8.4/bin/mysqld")],
            Self::Mysql97 => vec![folder.join("mysql-9.7/usr/sbin/mysqld")],
            Self::SeekDb => vec![folder.join("seekdb-1.4.0/seekdb")],
            Self::SeekDb12 => vec![folder.join("seekdb-1.2.0/pylibseekdb/__init__.py")],
            Self::ScratchTenant => Vec::new(),
        };
        candidates
            .iter()
            .find(|path| path.is_file())
            .cloned()
            .ok_or_else(|| TestbedError::NotInstalled {
                kind: self.name(),
                path: candidates
                    .last()
                    .map(|path| path.display().to_string())
                    .unwrap_or_default(),
                argument: self.name(),
            })
    }
}

impl std::fmt::Display for ServerKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Where `deploy/servers` puts what it installs: `$OMSNODE_SERVERS`, else a directory in the user's cache.
pub fn servers_folder() -> PathBuf {
    match std::env::var_os("OMSNODE_SERVERS") {
        Some(folder) => folder.into(),
        None => PathBuf::from(std::env::var_os("HOME").unwrap_or_else(|| "/".into()))
            .join(".cache/omsnode/servers"),
    }
}
