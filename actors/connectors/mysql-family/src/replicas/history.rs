//! Reads and compares the GTID histories of servers.

use std::time::Duration;

use oms_core::{Failure, GtidState, MariaDbGtidPosition, MysqlGtidSet, codes};
use tokio::time::{Instant, sleep};

use crate::{
    capture::{global_variable, gtid_mode, owned, parse_gtids},
    connection::{Conn, Flavor, Side, failure},
};

/// The first and the longest pause between two looks at a replica.
const POLL_BACKOFF: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(200));

/// Domain, server and sequence number.
type MariaDbGtid = (u32, u32, u64);

/// The GTIDs of a server's transactions at one point in time.
#[derive(Debug)]
pub(crate) enum GtidHistory {
    Mysql {
        /// Queries see them.
        committed: MysqlGtidSet,
        /// These, and those that are being committed, which a replica may have already.
        known: MysqlGtidSet,
    },
    MariaDb {
        server_id: u32,
        /// The last one that replication has committed in each domain.
        replicated: Vec<MariaDbGtid>,
        /// The last one in the log of each domain and server.
        logged: Vec<MariaDbGtid>,
    },
}

/// Every transaction that was committed at a server before the call; [`GtidState::None`] without GTIDs.
pub(crate) async fn logged(conn: &mut Conn, flavor: Flavor) -> Result<GtidState, Failure> {
    Ok(match flavor {
        Flavor::MariaDb if global_variable(conn, "log_bin").await? == "0" => GtidState::None,
        Flavor::MariaDb => GtidState::MariaDb(parse_gtids(&global_variable(conn, "gtid_binlog_pos").await?)?),
        _ if !gtid_mode(conn).await? => GtidState::None,
        _ => GtidState::Mysql(parse_gtids(&global_variable(conn, "gtid_executed").await?)?),
    })
}

impl GtidHistory {
    /// Asks a server that has GTIDs.
    pub(crate) async fn query(conn: &mut Conn, flavor: Flavor) -> Result<Self, Failure> {
        if flavor == Flavor::MariaDb {
            let query = "SELECT @@global.server_id, @@global.gtid_slave_pos, @@global.gtid_binlog_state";
            let row: Option<(u32, String, String)> = conn
                .query_first(query)
                .await
                .map_err(|e| failure(e, Side::Source))?;
            let (server_id, replicated, logged) = row.unwrap_or_default();
            return Ok(Self::MariaDb {
                server_id,
                replicated: list(&replicated)?,
                logged: list(&logged)?,
            });
        }
        // A transaction is owned until it is committed, and MySQL 5.6 counts it as executed sooner.
        let mut known = owned(&global_variable(conn, "gtid_owned").await?)?;
        let executed: MysqlGtidSet = parse_gtids(&global_variable(conn, "gtid_executed").await?)?;
        let committed = executed.difference(&owned(&global_variable(conn, "gtid_owned").await?)?);
        for (uuid, tag, intervals) in executed.iter() {
            for &(start, end) in intervals {
                known.insert_interval(uuid, tag, start, end);
            }
        }
        Ok(Self::Mysql { committed, known })
    }

    /// Waits until queries at the server see these transactions. `Some`: those that it lacks when the time is up.
    pub(crate) async fn wait_for(
        conn: &mut Conn,
        flavor: Flavor,
        wanted: &GtidState,
        within: Duration,
    ) -> Result<Option<String>, Failure> {
        let (begun, mut pause) = (Instant::now(), POLL_BACKOFF.0);
        loop {
            let lacking = Self::query(conn, flavor).await?.describe_unapplied(wanted)?;
            if lacking.is_none() || begun.elapsed() >= within {
                return Ok(lacking);
            }
            sleep(pause).await;
            pause = (pause * 2).min(POLL_BACKOFF.1);
        }
    }

    /// For MariaDB: what queries see. The log also has what replication is still committing.
    fn visible(&self) -> Vec<MariaDbGtid> {
        match self {
            Self::Mysql { .. } => Vec::new(),
            Self::MariaDb {
                server_id,
                replicated,
                logged,
            } => {
                let own = logged.iter().filter(|(_, server, _)| server == server_id);
                replicated.iter().chain(own).copied().collect()
            }
        }
    }

    /// Describes the wanted transactions that queries do not see yet.
    fn describe_unapplied(&self, wanted: &GtidState) -> Result<Option<String>, Failure> {
        match (self, wanted) {
            (Self::Mysql { committed, .. }, GtidState::Mysql(wanted)) => {
                Ok(format_gtid_set(&wanted.difference(committed)))
            }
            (Self::MariaDb { .. }, GtidState::MariaDb(wanted)) => {
                let visible = self.visible();
                let is_reached = |(domain, _, sequence): &MariaDbGtid| {
                    visible.iter().any(|(d, _, s)| d == domain && s >= sequence)
                };
                Ok(format_gtid_list(wanted.iter().filter(|gtid| !is_reached(gtid))))
            }
            _ => Err(Failure::new(
                codes::src::SERVER_CHANGED,
                "the server has another kind of GTIDs than the position",
            )),
        }
    }

    /// The transactions that the other server, asked later, does not have, for people.
    pub(super) fn describe_excess(&self, other: &Self) -> Option<String> {
        match (self, other) {
            (Self::Mysql { committed, .. }, Self::Mysql { known, .. }) => {
                format_gtid_set(&committed.difference(known))
            }
            (
                Self::MariaDb { .. },
                Self::MariaDb {
                    replicated, logged, ..
                },
            ) => {
                let is_known = |gtid: &MariaDbGtid| reaches(logged, gtid) || reaches(replicated, gtid);
                format_gtid_list(self.visible().into_iter().filter(|gtid| !is_known(gtid)))
            }
            _ => Some("all".to_owned()),
        }
    }

    /// For MariaDB: describes the transactions of a position after which the server's log cannot be read.
    pub(super) fn describe_unlogged(&self, position: &MariaDbGtidPosition) -> Option<String> {
        let Self::MariaDb {
            replicated, logged, ..
        } = self
        else {
            return Some(position.to_string());
        };
        format_gtid_list(
            position
                .iter()
                .filter(|gtid| !reaches(logged, gtid) && !replicated.contains(gtid)),
        )
    }

    /// For MariaDB: what the server has replicated after a position, for people.
    pub(super) fn replicated_after(&self, position: &MariaDbGtidPosition) -> Option<String> {
        let Self::MariaDb { replicated, .. } = self else {
            return None;
        };
        let is_after = |(domain, _, sequence): &MariaDbGtid| {
            position.get(*domain).is_none_or(|(_, last)| *sequence > last)
        };
        format_gtid_list(replicated.iter().copied().filter(is_after))
    }
}

/// Whether the list has this transaction or a later one of its server. A later number of another server says nothing: a
/// promoted replica gives out again the numbers of transactions that it never got.
fn reaches(list: &[MariaDbGtid], (domain, server, sequence): &MariaDbGtid) -> bool {
    list.iter()
        .any(|(d, by, s)| d == domain && by == server && s >= sequence)
}

/// Unlike a position, a list may name a domain several times.
fn list(text: &str) -> Result<Vec<MariaDbGtid>, Failure> {
    let mut all = Vec::new();
    for gtid in text.split(',') {
        all.extend(parse_gtids::<MariaDbGtidPosition>(gtid)?.iter());
    }
    Ok(all)
}

fn format_gtid_set(set: &MysqlGtidSet) -> Option<String> {
    (!set.is_empty()).then(|| set.to_string())
}

fn format_gtid_list(gtids: impl Iterator<Item = MariaDbGtid>) -> Option<String> {
    let texts: Vec<String> = gtids.map(|(d, server, s)| format!("{d}-{server}-{s}")).collect();
    (!texts.is_empty()).then(|| texts.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mariadb(server_id: u32, replicated: &str, logged: &str) -> GtidHistory {
        GtidHistory::MariaDb {
            server_id,
            replicated: list(replicated).unwrap(),
            logged: list(logged).unwrap(),
        }
    }

    #[test]
    fn a_higher_number_of_the_promoted_replica_is_not_the_lost_transaction() {
        let promoted = mariadb(2, "0-1-95", "0-1-95,0-2-120");
        assert_eq!(promoted.describe_unlogged(&"0-1-95".parse().unwrap()), None);
        assert_eq!(
            promoted.describe_unlogged(&"0-1-100".parse().unwrap()).unwrap(),
            "0-1-100"
        );
        assert_eq!(
            promoted
                .describe_unlogged(&"0-1-90,7-1-3".parse().unwrap())
                .unwrap(),
            "7-1-3"
        );
        assert_eq!(
            mariadb(3, "0-1-100", "").describe_excess(&promoted).unwrap(),
            "0-1-100"
        );
        assert_eq!(
            mariadb(3, "0-2-110", "0-1-95,0-2-110").describe_excess(&promoted),
            None
        );
    }

    #[test]
    fn what_a_replica_has_only_logged_is_not_visible() {
        let wanted = GtidState::MariaDb("0-1-10".parse().unwrap());
        assert_eq!(
            mariadb(2, "0-1-9", "0-1-10")
                .describe_unapplied(&wanted)
                .unwrap()
                .unwrap(),
            "0-1-10"
        );
        assert_eq!(
            mariadb(2, "0-1-10", "").describe_unapplied(&wanted).unwrap(),
            None
        );
    }
}
