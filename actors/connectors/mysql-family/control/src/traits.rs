//! Queries the source and destination servers for the features and collations that they support.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::Failure;
use oms_mysql_family::connection::{Conn, Flavor, ServerInfo, Side, failure, is_refusal};
use oms_schema::{DestinationTraits, Flavor as Dialect, SourceTraits};

use crate::rehearsal::recorded_refusals;

const UNKNOWN_VARIABLE: u16 = 1193;
const UNKNOWN_COLUMN: u16 = 1054;
const SYNTAX_ERROR: u16 = 1064;
const UNKNOWN_TYPE: u16 = 4161;

pub(crate) fn dialect(flavor: Flavor) -> Dialect {
    match flavor {
        Flavor::OceanBase => Dialect::OceanBase,
        Flavor::MariaDb => Dialect::MariaDb,
        Flavor::Mysql | Flavor::TiDb => Dialect::MySql,
    }
}

pub(crate) async fn source_traits(conn: &mut Conn, info: &ServerInfo) -> Result<SourceTraits, Failure> {
    let default_collations = default_collations(conn, Side::Source).await?;
    Ok(SourceTraits {
        flavor: dialect(info.flavor),
        default_collations,
        logged_generated: logged_generated(info),
    })
}

fn logged_generated(info: &ServerInfo) -> Vec<oms_core::GeneratedKind> {
    use oms_core::GeneratedKind::{Stored, Virtual};
    match info.flavor {
        // MariaDB 11.8 leaves them out of updates; 10.11 does not.
        Flavor::MariaDb if !info.version.starts_with("10.") => Vec::new(),
        Flavor::Mysql | Flavor::MariaDb => vec![Stored, Virtual],
        Flavor::OceanBase | Flavor::TiDb => vec![Stored],
    }
}

/// Whether traits take account of the constructs that the destination has refused in a rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalHandling {
    Applied,
    /// For the plan that is to be rehearsed.
    Ignored,
}

pub(crate) async fn destination_traits(
    conn: &mut Conn,
    info: &ServerInfo,
) -> Result<DestinationTraits, Failure> {
    destination_traits_with(conn, info, RefusalHandling::Applied).await
}

pub(crate) async fn destination_traits_with(
    conn: &mut Conn,
    info: &ServerInfo,
    refusals: RefusalHandling,
) -> Result<DestinationTraits, Failure> {
    let mut traits = family_traits(conn, info).await?;
    let explicit = has_explicit_timestamp_defaults(conn, info.flavor).await;
    traits.supports.timestamp_without_default = explicit.map_err(|e| failure(e, Side::Destination))?;
    if refusals == RefusalHandling::Applied {
        for construct in recorded_refusals(conn).await? {
            traits.supports.remove(construct);
        }
    }
    Ok(traits)
}

/// Whether the sessions that execute DDL have `explicit_defaults_for_timestamp`.
async fn has_explicit_timestamp_defaults(
    conn: &mut Conn,
    flavor: Flavor,
) -> Result<bool, mysql_async::Error> {
    match flavor {
        Flavor::OceanBase | Flavor::TiDb => return Ok(true),
        // The variable is global and read-only up to 10.6.8.
        Flavor::MariaDb => match conn
            .query_once::<mysql_async::Row>("SET SESSION explicit_defaults_for_timestamp = ON")
            .await
        {
            Err(error) if is_refusal(&error) => {}
            set => return set.map(|_| true),
        },
        Flavor::Mysql => {}
    }
    let query = "SELECT @@explicit_defaults_for_timestamp + 0";
    match conn.query_first::<u8, _>(query).await {
        Err(mysql_async::Error::Server(error)) if error.code == UNKNOWN_VARIABLE => Ok(false),
        value => value.map(|value| value == Some(1)),
    }
}

/// The traits of the newest releases of the server's family, with this server's character sets and types.
pub(crate) async fn family_traits(conn: &mut Conn, info: &ServerInfo) -> Result<DestinationTraits, Failure> {
    let side = Side::Destination;
    let collations = collations(conn, info, side).await?;
    let collations: BTreeSet<String> = collations.into_iter().map(|c| c.name).collect();
    let defaults = default_collations(conn, side).await?;
    let mut traits = DestinationTraits::new(dialect(info.flavor), defaults, collations);
    traits.lower_case_names = info.lower_case_table_names == 1;
    traits.supports.sequences = info.flavor == Flavor::MariaDb;
    if traits.supports.uuid_and_inet {
        // INET4 is the youngest of these types: MariaDB has it from 10.10 on.
        traits.supports.uuid_and_inet = match conn
            .query_constant::<mysql_async::Row>("SELECT CAST('0.0.0.0' AS INET4)")
            .await
        {
            Ok(_) => true,
            Err(mysql_async::Error::Server(error)) if [SYNTAX_ERROR, UNKNOWN_TYPE].contains(&error.code) => {
                false
            }
            Err(error) => return Err(failure(error, side)),
        };
    }
    Ok(traits)
}

/// A collation of a server, names in lower case.
pub(crate) struct Collation {
    pub(crate) id: Option<u64>,
    pub(crate) name: String,
    pub(crate) charset: Option<String>,
}

pub(crate) async fn collations(
    conn: &mut Conn,
    info: &ServerInfo,
    side: Side,
) -> Result<Vec<Collation>, Failure> {
    // From 10.10 on one collation of MariaDB may serve several character sets, and only this table has a row for each.
    const FULL_NAMES: &str = "SELECT id, full_collation_name, character_set_name FROM \
                              information_schema.collation_character_set_applicability";
    const COLLATIONS_QUERY: &str =
        "SELECT id, collation_name, character_set_name FROM information_schema.collations";
    let first = if info.flavor == Flavor::MariaDb {
        FULL_NAMES
    } else {
        COLLATIONS_QUERY
    };
    let rows: Vec<(Option<u64>, String, Option<String>)> = match conn.query_constant(first).await {
        Err(mysql_async::Error::Server(error)) if error.code == UNKNOWN_COLUMN => {
            conn.query_constant(COLLATIONS_QUERY).await
        }
        other => other,
    }
    .map_err(|e| failure(e, side).context("listing collations"))?;
    let collation = |(id, name, charset): (Option<u64>, String, Option<String>)| Collation {
        id,
        name: name.to_lowercase(),
        charset: charset.map(|c| c.to_lowercase()),
    };
    Ok(rows.into_iter().map(collation).collect())
}

async fn default_collations(conn: &mut Conn, side: Side) -> Result<BTreeMap<String, String>, Failure> {
    let query = "SELECT character_set_name, default_collate_name FROM information_schema.character_sets";
    let rows: Vec<(String, Option<String>)> =
        conn.query_constant(query).await.map_err(|e| failure(e, side))?;
    Ok(rows
        .into_iter()
        .filter_map(|(c, d)| Some((c.to_lowercase(), d?.to_lowercase())))
        .collect())
}
