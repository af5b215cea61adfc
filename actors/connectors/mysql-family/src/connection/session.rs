//! The session variables that are set on every new connection.

use std::{collections::VecDeque, time::Duration};

use mysql_async::Error;
use oms_session::silence::idle_timeout;

use super::{DriverConnection, Flavor, Side, oceanbase_release, release_numbers};

/// Source: nothing is written, and an empty mode keeps every statement's meaning the same on every
/// server (no ANSI_QUOTES, no PIPES_AS_CONCAT, no NO_BACKSLASH_ESCAPES, no PAD_CHAR_TO_FULL_LENGTH,
/// which would change what CHAR columns return).
const SOURCE_MODE: &str = "";

/// Destination: strict, so that a value that does not fit is an error and never cut; without
/// NO_ZERO_DATE and NO_ZERO_IN_DATE and with ALLOW_INVALID_DATES, because the source may hold such
/// dates; with NO_AUTO_VALUE_ON_ZERO, because 0 in an AUTO_INCREMENT column is a value.
/// [`crate::capture::OwnWrites`] knows its bits.
const DESTINATION_MODE: &str = "STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO";

/// When the server ends an idle session. See `node/docs/design/connections.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdleLimit {
    /// Soon after the last keepalive. A request fails if the session is gone.
    Short,
    /// By its own `wait_timeout`, because keepalives do not keep the session. Nor does its end show that a request is lost.
    ServerDefault,
}

impl IdleLimit {
    /// By the ids of the handshake and of `CONNECTION_ID()`. A proxy with ids of its own answers pings itself, and may have several
    /// sessions for one connection.
    pub(crate) fn by_ids(handshake: u32, session: u64) -> Self {
        // A handshake has only the lower half of a long id.
        match u64::from(handshake) == session & u64::from(u32::MAX) {
            true => Self::Short,
            false => Self::ServerDefault,
        }
    }

    /// By the versions of the handshake and of the session.
    fn by_versions(handshake: (u16, u16, u16), session: &str) -> Self {
        if Flavor::of(session) != Flavor::OceanBase {
            return Self::Short;
        }

        // ODP can be set to give all sessions of a connection its id, but it still greets with a version of its own.
        let number = session.split(['-', ' ']).next().unwrap_or_default();
        let is_proxied = release_numbers(number) != <[u16; 3]>::from(handshake).map(u32::from);
        let ignores_pings = oceanbase_release(session).is_some_and(|release| release < vec![4, 1]);
        match is_proxied || ignores_pings {
            true => Self::ServerDefault,
            false => Self::Short,
        }
    }
}

/// Sets what [`super::connect`] promises. Returns the server's version, and the session's id and idle limit.
pub(super) async fn prepare(
    conn: &mut DriverConnection,
    side: Side,
) -> Result<(String, u64, IdleLimit), Error> {
    let first_query = "SELECT CONCAT(VERSION(), ' ', @@version_comment), CONNECTION_ID()";
    let row: Option<(String, u64)> = conn.query_first(first_query).await?;
    let (version, id) = row.unwrap_or_default();
    let idle_limit = match IdleLimit::by_ids(conn.id(), id) {
        IdleLimit::Short => IdleLimit::by_versions(conn.server_version(), &version),
        other => other,
    };

    let mut setup = SessionSetup::new(Flavor::of(&version), side, idle_limit);
    while let Some(statement) = setup.statement() {
        let outcome = conn.query_drop(statement).await;
        setup.advance(outcome)?;
    }
    Ok((version, id, idle_limit))
}

/// The statement by which the server ends the session when it has not taken its rows for this long, or has been idle.
pub(super) fn timeouts(timeout: Duration, idle_limit: IdleLimit) -> String {
    let seconds = timeout.as_secs();
    let network = format!("SET SESSION net_write_timeout = {seconds}, net_read_timeout = {seconds}");
    match idle_limit {
        IdleLimit::Short => format!("{network}, wait_timeout = {seconds}"),
        IdleLimit::ServerDefault => network,
    }
}

/// One statement of a [`SessionSetup`].
#[derive(Debug)]
enum SetupStep {
    Required(String),
    /// Skipped where the server lacks it.
    Optional(String),
    /// The assignments of these steps in one statement. If the server refuses it, they are sent one by one.
    Combined(String, Vec<SetupStep>),
}

impl SetupStep {
    fn statement(&self) -> &str {
        match self {
            Self::Required(statement) | Self::Optional(statement) | Self::Combined(statement, _) => statement,
        }
    }

    fn combined(steps: Vec<Self>) -> Self {
        let mut assignments = Vec::new();
        for step in &steps {
            let assignment = step.statement().trim_start_matches("SET ");
            assignments.push(assignment.trim_start_matches("SESSION "));
        }
        let statement = format!("SET {}", assignments.join(", "));
        Self::Combined(statement, steps)
    }
}

/// The statements that set a session up, in as few round trips as the server allows. Does no I/O.
#[derive(Debug)]
pub(crate) struct SessionSetup(VecDeque<SetupStep>);

impl SessionSetup {
    pub(crate) fn new(flavor: Flavor, side: Side, idle_limit: IdleLimit) -> Self {
        let [names, required] = required_settings(side).map(SetupStep::Required);
        let (mut steps, mut together) = (VecDeque::new(), Vec::new());
        match flavor {
            Flavor::Mysql | Flavor::MariaDb => together.push(names),
            // Not documented to take NAMES beside other assignments.
            Flavor::OceanBase | Flavor::TiDb => steps.push_back(names),
        }
        together.push(required);
        together.push(SetupStep::Optional(timeouts(idle_timeout(), idle_limit)));
        let optional = |statement: &str| SetupStep::Optional(statement.to_owned());
        together.extend(optional_settings(flavor, side).into_iter().map(optional));
        steps.push_back(SetupStep::combined(together));
        if flavor == Flavor::Mysql && side == Side::Destination {
            steps.extend(PRIMARY_KEY_SETTINGS.map(optional));
        }
        Self(steps)
    }

    /// The statement to send next; `None` when the session is set up.
    pub(crate) fn statement(&self) -> Option<String> {
        self.0.front().map(|step| step.statement().to_owned())
    }

    /// Takes the outcome of [`Self::statement`].
    ///
    /// # Errors
    /// The outcome's, unless the session can be set up without that statement.
    pub(crate) fn advance(&mut self, outcome: Result<(), Error>) -> Result<(), Error> {
        match (self.0.pop_front(), outcome) {
            (Some(SetupStep::Combined(_, steps)), Err(Error::Server(_))) => {
                for step in steps.into_iter().rev() {
                    self.0.push_front(step);
                }
                Ok(())
            }
            (Some(SetupStep::Optional(statement)), Err(error)) if is_missing_setting(&error) => {
                tracing::debug!(%error, statement, "a session setting does not exist here");
                Ok(())
            }
            (_, outcome) => outcome,
        }
    }
}

/// Sent alone: MySQL before 8.0.30 lacks one or both, and most accounts may not change them.
const PRIMARY_KEY_SETTINGS: [&str; 2] = [
    "SET SESSION sql_require_primary_key = 0",
    "SET SESSION sql_generate_invisible_primary_key = 0",
];

/// Settings that every server of the family has.
fn required_settings(side: Side) -> [String; 2] {
    let mode = match side {
        Side::Source => SOURCE_MODE,
        Side::Destination => DESTINATION_MODE,
    };
    let foreign_keys = match side {
        Side::Source => "",
        // Unique checks stay on: replays rely on duplicate-key errors, and InnoDB may skip the check
        // for secondary indexes when it is told to.
        // The variable keeps triggers with `catalog::TRIGGER_GUARD` from firing.
        Side::Destination => ", foreign_key_checks = 0, unique_checks = 1, @omsnode_writes = 1",
    };
    [
        "SET NAMES utf8mb4".to_owned(),
        format!("SET time_zone = '+00:00', sql_mode = '{mode}', autocommit = 1{foreign_keys}"),
    ]
}

/// How many seconds a session at a destination waits for a row and for a table.
pub(crate) const DESTINATION_LOCK_WAITS: &str =
    "SET SESSION innodb_lock_wait_timeout = 30, lock_wait_timeout = 60";

/// With `CHAIN`, a COMMIT would begin the next transaction, and an idle session would keep its locks and its snapshot.
const NO_CHAINED_TRANSACTIONS: &str = "SET SESSION completion_type = 0";

/// Settings that not every server of a flavor knows, or not every account may change.
fn optional_settings(flavor: Flavor, side: Side) -> Vec<&'static str> {
    let mut all = vec![
        // Session defaults of the server that would change results.
        match flavor {
            // Its maximum; in strict mode it refuses a larger value.
            Flavor::OceanBase => "SET SESSION sql_select_limit = 9223372036854775807",
            _ => "SET SESSION sql_select_limit = 18446744073709551615",
        },
        "SET SESSION sql_safe_updates = 0, sql_auto_is_null = 0, sql_quote_show_create = 1",
        "SET SESSION group_concat_max_len = 16777216",
    ];
    if side == Side::Destination {
        all.push(DESTINATION_LOCK_WAITS);
    } else {
        all.push("SET SESSION lock_wait_timeout = 60");
    }
    if side == Side::Destination && matches!(flavor, Flavor::Mysql | Flavor::MariaDb) {
        all.push(NO_CHAINED_TRANSACTIONS);
    }
    match flavor {
        Flavor::Mysql | Flavor::TiDb => all.push("SET SESSION max_execution_time = 0"),
        Flavor::MariaDb => all.push("SET SESSION max_statement_time = 0"),
        Flavor::OceanBase => {
            // A tenant may read from lagging followers by default.
            all.push("SET SESSION ob_read_consistency = 'STRONG'");
            // Microseconds. The default for a query is 10 s.
            all.push("SET SESSION ob_query_timeout = 86400000000, ob_trx_timeout = 86400000000");
            if side == Side::Destination {
                all.push("SET SESSION ob_trx_lock_timeout = 30000000");
            }
        }
    }
    all
}

/// Whether the error of an optional setting says that it is unknown (1193), read-only (1238), not allowed (1227) or not
/// understood (1064, 1231, 1235) here.
fn is_missing_setting(error: &Error) -> bool {
    matches!(error, Error::Server(e) if matches!(e.code, 1193 | 1238 | 1227 | 1064 | 1231 | 1235 | 1229))
}

#[cfg(test)]
mod tests {
    use mysql_async::ServerError;

    use super::*;

    /// The statements that a server gets which answers those that contain `refused` with this error.
    fn sent(flavor: Flavor, refused: &str, code: u16) -> Result<Vec<String>, Error> {
        let mut setup = SessionSetup::new(flavor, Side::Destination, IdleLimit::Short);
        let mut all = Vec::new();
        while let Some(statement) = setup.statement() {
            let refusal = Error::Server(ServerError {
                code,
                message: String::new(),
                state: String::new(),
            });
            setup.advance(if statement.contains(refused) {
                Err(refusal)
            } else {
                Ok(())
            })?;
            all.push(statement);
        }
        Ok(all)
    }

    #[test]
    fn settings_are_combined_unless_the_server_lacks_one() {
        let count = |flavor, refused: &str| sent(flavor, refused, 1193).unwrap().len();
        assert_eq!(count(Flavor::MariaDb, "nothing"), 1);
        assert_eq!(count(Flavor::OceanBase, "nothing"), 2);
        assert_eq!(count(Flavor::Mysql, "primary_key"), 3);
        let old = sent(Flavor::Mysql, "max_execution_time", 1193).unwrap();
        assert_eq!(old[1..3], required_settings(Side::Destination));
        assert!(old.contains(&DESTINATION_LOCK_WAITS.to_owned()));
        assert!(sent(Flavor::MariaDb, "time_zone", 1193).is_err());
        assert!(sent(Flavor::MariaDb, "max_statement_time", 1053).is_err());
    }

    #[test]
    fn the_idle_limit_is_short_only_where_pings_keep_the_session() {
        use IdleLimit::{ServerDefault, Short};
        assert_eq!(IdleLimit::by_ids(7, 7), Short);
        assert_eq!(IdleLimit::by_ids(7, (1 << 40) + 7), Short);
        assert_eq!(IdleLimit::by_ids(7, 3_221_487_617), ServerDefault);

        for (handshake, session, limit) in [
            ((5, 5, 5), "10.11.6-MariaDB Debian 12", Short),
            ((5, 7, 25), "5.7.25-OceanBase seekdb-v1.2.0.0", Short),
            ((5, 7, 25), "5.7.25-OceanBase_CE-v4.2.1.6", Short),
            ((5, 6, 25), "5.7.25-OceanBase_CE-v4.2.1.6", ServerDefault),
            ((5, 7, 25), "5.7.25-OceanBase_CE-v4.0.0.0", ServerDefault),
            (
                (5, 7, 25),
                "5.7.25 OceanBase 3.1.4 (r10000092022071511)",
                ServerDefault,
            ),
        ] {
            assert_eq!(IdleLimit::by_versions(handshake, session), limit, "{session}");
        }
    }

    #[test]
    fn a_commit_leaves_no_transaction_open() {
        for flavor in [Flavor::Mysql, Flavor::MariaDb] {
            assert!(sent(flavor, "nothing", 1193).unwrap()[0].contains(", completion_type = 0"));
        }
    }
}
