//! Makes a query fail unless the connection's own server executes it. A proxy may send single queries to a lagging replica.

use std::fmt;

use mysql_async::ServerError;

use super::Conn;

/// `ER_DATA_OUT_OF_RANGE`. Its message quotes the expression.
const OUT_OF_RANGE: u16 = 1690;

/// A condition that is true at one server of MySQL or MariaDB, and overflows at any other, even if no row matches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerAssertion(u32);

impl ServerAssertion {
    /// For the server that answers SHOW, as it does for log positions. The nodes of a cluster may share their server id.
    pub(crate) fn of(conn: &Conn) -> Self {
        let name = ["hostname", "server_id"]
            .map(|name| conn.facts().variable(name))
            .concat();
        Self(crc32fast::hash(name.as_bytes()))
    }

    /// Whether the error is that of such a condition.
    pub(super) fn has_failed(error: &ServerError) -> bool {
        error.code == OUT_OF_RANGE && error.message.contains("@@hostname")
    }
}

impl fmt::Display for ServerAssertion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "~0 + (CRC32(CONCAT(@@hostname, @@global.server_id)) <> {}) > 0",
            self.0
        )
    }
}
