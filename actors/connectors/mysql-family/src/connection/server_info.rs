//! Probes a server's flavor, version and capabilities.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use mysql_async::{Error, Row};
use oms_core::Failure;

use super::{Conn, Side, failure};

/// The server product within the MySQL family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Flavor {
    /// MySQL and forks that call themselves so.
    Mysql,
    /// MariaDB.
    MariaDb,
    /// OceanBase in MySQL mode, seekdb included.
    OceanBase,
    /// TiDB.
    TiDb,
}

impl Flavor {
    /// Recognises the flavor by the text of `VERSION()` and `@@version_comment`.
    pub fn of(version: &str) -> Self {
        let lower = version.to_ascii_lowercase();
        if lower.contains("oceanbase") || lower.contains("seekdb") {
            Self::OceanBase
        } else if lower.contains("tidb") {
            Self::TiDb
        } else if lower.contains("mariadb") {
            Self::MariaDb
        } else {
            Self::Mysql
        }
    }

    /// Its display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mysql => "MySQL",
            Self::MariaDb => "MariaDB",
            Self::OceanBase => "OceanBase",
            Self::TiDb => "TiDB",
        }
    }
}

/// The release of OceanBase that `VERSION()` and `@@version_comment` name. Only for what cannot be probed.
pub(crate) fn oceanbase_release(version: &str) -> Option<Vec<u32>> {
    let version = version.to_ascii_lowercase();
    // seekdb counts its releases from 1.0 again.
    if version.contains("seekdb") {
        return None;
    }

    let (_, rest) = version.split_once("oceanbase")?;
    rest.split(|c: char| !c.is_ascii_digit() && c != '.')
        .map(release_numbers)
        .find(|found| found.len() >= 3)
}

/// The numbers at the beginning of a text such as `4.2.1`.
pub(crate) fn release_numbers(release: &str) -> Vec<u32> {
    release.split('.').map_while(|n| n.parse().ok()).collect()
}

/// Properties of a server, probed rather than derived from its version number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerInfo {
    /// The family member.
    pub flavor: Flavor,
    /// `VERSION()`, followed by `@@version_comment`.
    pub version: String,
    /// Identity, as used in positions: `server_uuid` where there is one, else `server_id@hostname`.
    pub server: String,
    /// `server_id`; 0 where unset or unknown.
    pub server_id: u64,
    /// `lower_case_table_names`.
    pub lower_case_table_names: u8,
    /// `max_allowed_packet`: the longest statement the server accepts.
    pub max_allowed_packet: u64,
    /// The character sets that columns may have, lower case.
    pub charsets: BTreeSet<String>,
    /// The global SQL mode.
    pub sql_mode: String,
}

impl ServerInfo {
    /// Asks the server, unless a session of the pool has.
    pub fn probe(conn: &mut Conn, side: Side) -> BoxFuture<'_, Result<Self, Failure>> {
        Box::pin(async move {
            Self::ask(conn)
                .await
                .map_err(|e| failure(e, side).context("server properties"))
        })
    }

    /// The server's collations, lower case. Not part of the probe, which most connections make: there are hundreds.
    pub async fn collations(conn: &mut Conn, side: Side) -> Result<BTreeSet<String>, Failure> {
        names(conn, "SELECT collation_name FROM information_schema.collations")
            .await
            .map_err(|e| failure(e, side).context("listing collations"))
    }

    async fn ask(conn: &mut Conn) -> Result<Self, Error> {
        let charsets = names(
            conn,
            "SELECT character_set_name FROM information_schema.character_sets",
        )
        .await?;
        let facts = conn.facts();
        let number = |name: &str| facts.variable(name).parse::<u64>().unwrap_or_default();
        let server_id = number("server_id");
        let server = match facts.variable("server_uuid") {
            "" => format!("{server_id}@{}", facts.variable("hostname")),
            uuid => uuid.to_ascii_lowercase(),
        };
        Ok(Self {
            flavor: conn.flavor(),
            version: conn.version().to_owned(),
            server,
            server_id,
            lower_case_table_names: number("lower_case_table_names").try_into().unwrap_or(u8::MAX),
            max_allowed_packet: number("max_allowed_packet"),
            charsets,
            sql_mode: facts.variable("sql_mode").to_owned(),
        })
    }

    /// Whether the server has a character set of this name or one of its aliases (`utf8` and
    /// `utf8mb3` are one).
    pub fn has_charset(&self, name: &str) -> bool {
        let lower = name.to_ascii_lowercase();
        self.charsets.contains(&lower)
            || match lower.as_str() {
                "utf8" => self.charsets.contains("utf8mb3"),
                "utf8mb3" => self.charsets.contains("utf8"),
                _ => false,
            }
    }
}

/// Global variables by name; those that do not exist are left out.
pub(crate) async fn variables(
    conn: &mut Conn,
    wanted: &[&str],
) -> Result<std::collections::BTreeMap<String, String>, Error> {
    let rows: Vec<Row> = conn.query(variables_query(wanted)).await?;
    Ok(rows
        .into_iter()
        .filter_map(|row| mysql_async::from_row_opt(row).ok())
        .collect())
}

async fn names(conn: &mut Conn, query: &str) -> Result<BTreeSet<String>, Error> {
    let rows: Vec<Option<String>> = conn.query_constant(query).await?;
    Ok(rows
        .into_iter()
        .flatten()
        .map(|n| n.to_ascii_lowercase())
        .collect())
}

pub(super) fn variables_query(names: &[&str]) -> String {
    format!(
        "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('{}')",
        names.join("','")
    )
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flavors_are_recognised_by_their_texts() {
        assert_eq!(Flavor::of("5.7.25-OceanBase seekdb-v1.4.0.0"), Flavor::OceanBase);
        assert_eq!(
            Flavor::of("10.11.14-MariaDB-0+deb12u2-log Debian 12"),
            Flavor::MariaDb
        );
        assert_eq!(Flavor::of("8.0.11-TiDB-v7.5.0 TiDB Server"), Flavor::TiDb);
        assert_eq!(
            Flavor::of("5.6.24-log MySQL Community Server (GPL)"),
            Flavor::Mysql
        );
        assert_eq!(Flavor::of("9.7.4-2 (Debian)"), Flavor::Mysql);
    }
}
