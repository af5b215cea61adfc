//! Maps the driver's errors to public error codes.

use std::io;

use mysql_async::{DriverError, Error, IoError, ServerError, TlsError};
use oms_core::{ErrorCode, Failure, codes};
use oms_session::tls::{self, TlsErrorKind};

use super::{ServerAssertion, Side, oceanbase_errors};

/// `ER_BAD_DB_ERROR` and `ER_NO_SUCH_TABLE`.
pub const NOT_FOUND_ERRORS: [u16; 2] = [1049, 1146];

/// The class of an error, independent of whether it occurred at the source or the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    Unreachable,
    AccessDenied,
    TlsRequired,
    CertificateRefused,
    WrongProtocol,
    PrivilegeMissing,
    Transient,
    DiskFull,
    TableMissing,
    NotRepresentable,
    StatementFailed,
}

impl ErrorClass {
    pub(crate) fn code(self, side: Side) -> ErrorCode {
        use Side::{Destination, Source};
        match (self, side) {
            (Self::Unreachable, Source) => codes::src::UNREACHABLE,
            (Self::Unreachable, Destination) => codes::dst::UNREACHABLE,
            (Self::AccessDenied, Source) => codes::src::ACCESS_DENIED,
            (Self::AccessDenied, Destination) => codes::dst::ACCESS_DENIED,
            (Self::TlsRequired, Source) => codes::src::TLS_REQUIRED,
            (Self::TlsRequired, Destination) => codes::dst::TLS_REQUIRED,
            (Self::CertificateRefused, Source) => codes::src::CERTIFICATE_REFUSED,
            (Self::CertificateRefused, Destination) => codes::dst::CERTIFICATE_REFUSED,
            (Self::WrongProtocol, Source) => codes::src::WRONG_PROTOCOL,
            (Self::WrongProtocol, Destination) => codes::dst::WRONG_PROTOCOL,
            (Self::PrivilegeMissing, Source) => codes::src::PRIVILEGE_MISSING,
            (Self::PrivilegeMissing, Destination) => codes::dst::PRIVILEGE_MISSING,
            // A source without room for a temporary table has it again when the query is gone.
            (Self::Transient | Self::DiskFull, Source) => codes::src::TRANSIENT,
            (Self::Transient, Destination) => codes::dst::TRANSIENT,
            (Self::DiskFull, Destination) => codes::dst::DISK_FULL,
            (Self::TableMissing, Source) => codes::src::TABLE_MISSING,
            (Self::TableMissing, Destination) => codes::dst::TABLE_MISSING,
            (Self::NotRepresentable, Destination) => codes::dst::VALUE_NOT_REPRESENTABLE,
            (Self::NotRepresentable | Self::StatementFailed, Source) => codes::src::STATEMENT_FAILED,
            (Self::StatementFailed, Destination) => codes::dst::STATEMENT_FAILED,
        }
    }
}

/// Translates an error of the driver or the server into a public failure of that side.
///
/// The detail holds the server's error number and, unless the server quotes row values in this kind
/// of message, its text.
pub fn failure(error: Error, side: Side) -> Failure {
    if matches!(&error, Error::Server(e) if ServerAssertion::has_failed(e)) {
        return Failure::new(
            codes::src::SPLIT_READS,
            "a query for rows was sent to another server than the session's",
        );
    }
    match error {
        Error::Server(server) => {
            let meaning = server_meaning(&server);
            let text = server_text(&server);
            let detail = format!("error {} ({}): {text}", server.code, server.state);
            Failure::new(meaning.code(side), detail)
                .with_server_error(server.code, &text)
                .about_column(column_in(&text))
                .unclassified(meaning == ErrorClass::StatementFailed && is_unclassified(&server))
        }
        other => {
            let meaning = client_meaning(&other);
            Failure::new(meaning.code(side), client_detail(&other))
        }
    }
}

/// Whether the server has refused a statement for good. Only then does a failed probe show that something is missing.
pub fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::Server(refusal) if !failure(Error::Server(refusal.clone()), Side::Source).is_transient())
}

/// [`failure`] for a query of the catalog. After DDL on its table, a view with an ENUM column fails seekdb's
/// `information_schema.columns` with 1210, and that query has the view compiled in the background.
pub fn catalog_failure(error: Error, side: Side) -> Failure {
    let is_stale_view =
        matches!(&error, Error::Server(e) if e.code == 1210 && e.message.starts_with("Invalid argument"));
    let failed = failure(error, side);
    match is_stale_view {
        true => Failure::new(ErrorClass::Transient.code(side), failed.detail()).with_fields_of(&failed),
        false => failed,
    }
}

/// Messages that quote row values: only their number and a neutral text may be shown.
fn quotes_values(code: u16) -> Option<&'static str> {
    Some(match code {
        1062 | 1586 | 1859 => "duplicate entry for a unique key",
        1292 | 1366 | 1367 | 1411 => "incorrect value for a column",
        3140..=3158 => "invalid JSON text for a column",
        1690 => "a value is out of range",
        1525 => "incorrect value",
        1300 | 3854 => "a text is not valid in the character set",
        _ => return None,
    })
}

/// The server's text without row values.
fn server_text(e: &ServerError) -> String {
    match quotes_values(e.code) {
        None => e.message.clone(),
        // The quoted value is left out; what follows the last " for " names the key or column.
        Some(neutral) => match e.message.rsplit_once(" for ") {
            Some((_, object)) => format!("{neutral}, {object}"),
            None => neutral.to_owned(),
        },
    }
}

/// The column that a server's text names; empty if none. MariaDB qualifies some with database and table.
fn column_in(text: &str) -> &str {
    let plain = text
        .split_once("olumn '")
        .and_then(|(_, rest)| rest.split_once('\''))
        .map(|(name, _)| name);
    let qualified = text
        .split_once("olumn `")
        .and_then(|(_, rest)| rest.rsplit_once('`'))
        .and_then(|(names, _)| names.rsplit("`.`").next());
    plain.or(qualified).unwrap_or_default()
}

/// Numbers are those of the MySQL and MariaDB error references; OceanBase uses MySQL's where one
/// fits, and else its own from 4000 on, which overlap with MySQL's newer ones, so that those are
/// recognised by number and text together.
pub(crate) fn server_meaning(e: &ServerError) -> ErrorClass {
    let text = e.message.to_ascii_lowercase();
    let has = |phrase: &str| text.contains(phrase);
    match e.code {
        1045 if has("ssl") || has("secure transport") => ErrorClass::TlsRequired,
        3159 | 4031 | 1524 | 1525 if has("insecure transport") => ErrorClass::TlsRequired,
        _ if has("insecure transport are prohibited") => ErrorClass::TlsRequired,
        1045 | 1130 | 1129 | 1251 | 1524 | 1698 | 1820 | 1862 | 1873 | 3118 | 4151 | 3955 | 3032 => {
            ErrorClass::AccessDenied
        }
        1142 | 1143 | 1044 | 1227 | 1370 | 1345 | 1410 | 1419 | 1698..=1699 => ErrorClass::PrivilegeMissing,
        1049 | 1051 | 1146 | 1109 => ErrorClass::TableMissing,
        1021 | 1114 => ErrorClass::DiskFull,
        1030 | 1026 | 1034 | 1598 | 3019 if has("28") || has("no space") => ErrorClass::DiskFull,
        4184 | 4264 if has("disk") => ErrorClass::DiskFull,
        1264
        | 1265
        | 1292
        | 1366
        | 1406
        | 1411
        | 1690
        | 3140..=3158
        | 1048
        | 1416
        | 3616
        | 3617
        | 3618
        | 1439 => ErrorClass::NotRepresentable,
        // Locks and interruptions.
        1205 | 1213 | 1206 | 1317 | 1689 | 1637 | 3024 | 3058 | 3101 | 3572 | 1969 | 1020 => {
            ErrorClass::Transient
        }
        // Too many connections or threads, out of memory, shutting down.
        1037 | 1040 | 1041 | 1135 | 1203 | 1226 | 1053 | 1077..=1080 | 4040 => ErrorClass::Transient,
        // Broken connections that the server still could report.
        1152..=1161 | 1184 | 1927 | 2006 | 2013 | 4031 if e.code != 1153 => ErrorClass::Unreachable,
        // Read-only for now: a fail-over or an operator is at work.
        1290 | 1836 | 3100 if has("read-only") || has("read only") || has("read_only") => {
            ErrorClass::Transient
        }
        1047 | 1213..=1214 if has("wsrep") => ErrorClass::Transient,
        number if oceanbase_errors::is_transient(number, &text) => ErrorClass::Transient,
        // TiDB: a write conflict, a schema that has just changed, or PD, TiKV or a region that does not answer.
        8002 | 8005 | 8022 | 8027 | 8028 | 9007 if has("retry") || has("conflict") || has("schema") => {
            ErrorClass::Transient
        }
        9001..=9005 | 9010 | 9011 if has("timeout") || has("tikv") || has("region") => ErrorClass::Transient,
        FIRST_PRODUCT_ERROR.. if announces_retry(&e.state, &text) => ErrorClass::Transient,
        _ => ErrorClass::StatementFailed,
    }
}

/// From here on, each product and proxy has numbers of its own.
const FIRST_PRODUCT_ERROR: u16 = 4000;

/// Whether an error says that it passes: by the SQLSTATE of a connection or a rollback, or by its text before any quoted name.
fn announces_retry(state: &str, text: &str) -> bool {
    const WORDS: [&str; 15] = [
        "retry",
        "tablet does not exist",
        "timeout",
        "not ready",
        "not refreshed",
        "schema error",
        "rpc",
        "leader",
        "the master",
        "tenant memory",
        "standby",
        "initializing",
        "stopping",
        "needs rollback",
        "unavailable",
    ];
    let before_names = text.split(['\'', '`']).next().unwrap_or_default();
    state.starts_with("08")
        || state.starts_with("40")
        || text.contains("try again")
        || WORDS.iter().any(|word| before_names.contains(word))
}

/// Whether neither the number nor the SQLSTATE blames the statement or its data. MySQL's numbers here stand for any failure of an engine or a commit.
fn is_unclassified(e: &ServerError) -> bool {
    matches!(
        e.code,
        1030 | 1105 | 1180 | 1181 | 1815 | 3100 | FIRST_PRODUCT_ERROR..
    ) && !matches!(e.state.get(..2), Some("0A" | "21" | "22" | "23" | "42" | "45"))
}

pub(super) fn client_meaning(e: &Error) -> ErrorClass {
    match e {
        Error::Io(IoError::Tls(tls)) => tls_meaning(tls),
        Error::Io(IoError::Io(io)) => io_meaning(io),
        Error::Driver(driver) => match driver {
            DriverError::ConnectionClosed | DriverError::PoolDisconnected => ErrorClass::Unreachable,
            DriverError::NoClientSslFlagFromServer => ErrorClass::TlsRequired,
            DriverError::CleartextPluginDisabled
            | DriverError::UnknownAuthPlugin { .. }
            | DriverError::MysqlOldPasswordDisabled => ErrorClass::AccessDenied,
            DriverError::PacketOutOfOrder
            | DriverError::UnexpectedPacket { .. }
            | DriverError::BadCompressedPacketHeader
            | DriverError::CantParseServerVersion { .. } => ErrorClass::WrongProtocol,
            _ => ErrorClass::StatementFailed,
        },
        Error::Other(_) | Error::Url(_) | Error::Server(_) => ErrorClass::StatementFailed,
    }
}

fn tls_meaning(error: &TlsError) -> ErrorClass {
    match TlsErrorKind::of(&error.to_string()) {
        TlsErrorKind::CertificateRefused => ErrorClass::CertificateRefused,
        TlsErrorKind::HandshakeFailed => ErrorClass::TlsRequired,
        TlsErrorKind::Broken => ErrorClass::Unreachable,
    }
}

fn io_meaning(e: &io::Error) -> ErrorClass {
    match e.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => ErrorClass::WrongProtocol,
        _ => ErrorClass::Unreachable,
    }
}

fn unsupported_method(name: &str) -> String {
    format!(
        "the account uses the authentication method {name}, which is not supported; give it \
         mysql_native_password or caching_sha2_password"
    )
}

/// The driver's text, except where it would carry packet contents.
fn client_detail(e: &Error) -> String {
    match e {
        Error::Driver(DriverError::FromValue { .. }) => "a value of an unexpected type".into(),
        Error::Driver(DriverError::FromRow { .. }) => "a row of an unexpected form".into(),
        Error::Driver(DriverError::UnknownAuthPlugin { name }) => unsupported_method(name),
        Error::Driver(DriverError::CleartextPluginDisabled) => unsupported_method("mysql_clear_password"),
        Error::Driver(other) => other.to_string(),
        Error::Io(IoError::Io(io)) => match io.kind() {
            io::ErrorKind::ConnectionRefused => "connection refused".into(),
            io::ErrorKind::TimedOut => "timed out".into(),
            io::ErrorKind::UnexpectedEof => "the connection was closed".into(),
            _ => io.to_string(),
        },
        Error::Io(IoError::Tls(error)) => tls::describe_error(&error.to_string()),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(code: u16, message: &str) -> Failure {
        let e = ServerError {
            code,
            state: "HY000".into(),
            message: message.into(),
        };
        failure(Error::Server(e), Side::Destination)
    }

    #[test]
    fn a_server_error_has_its_fields_without_values() {
        let cases = [
            (1406, "Data too long for column 'name' at row 1", "name"),
            (1048, "Column 'name' cannot be null", "name"),
            (
                1366,
                "Incorrect integer value: 'secret' for column `d`.`t`.`n` at row 1",
                "n",
            ),
            (1062, "Duplicate entry 'column 'secret'' for key 'PRIMARY'", ""),
        ];
        for (code, message, column) in cases {
            let error = Error::Server(ServerError {
                code,
                message: message.to_owned(),
                state: "HY000".to_owned(),
            });
            let fields = failure(error, Side::Destination).fields();
            assert_eq!(fields.server_code, code.to_string());
            assert_eq!(fields.column, column);
            assert!(!fields.server_message.contains("secret"), "{fields:?}");
        }
    }

    #[test]
    fn numbers_map_to_codes() {
        let cases = [
            (
                1045,
                "Access denied for user 'a'@'b' (using password: YES)",
                codes::dst::ACCESS_DENIED,
            ),
            (
                3159,
                "Connections using insecure transport are prohibited",
                codes::dst::TLS_REQUIRED,
            ),
            (
                1142,
                "INSERT command denied to user 'a'@'b' for table 't'",
                codes::dst::PRIVILEGE_MISSING,
            ),
            (
                1227,
                "Access denied; you need (at least one of) the SUPER privilege(s)",
                codes::dst::PRIVILEGE_MISSING,
            ),
            (1213, "Deadlock found", codes::dst::TRANSIENT),
            (1114, "The table 't' is full", codes::dst::DISK_FULL),
            (1030, "Got error 28 from storage engine", codes::dst::DISK_FULL),
            (1290, "running with the --read-only option", codes::dst::TRANSIENT),
            (
                1290,
                "running with the --secure-file-priv option",
                codes::dst::STATEMENT_FAILED,
            ),
            (
                4012,
                "Timeout, query has reached the maximum query timeout",
                codes::dst::TRANSIENT,
            ),
            (
                4012,
                "Multiple constraints exist with the name 'c'",
                codes::dst::STATEMENT_FAILED,
            ),
            (6002, "transaction needs rollback", codes::dst::TRANSIENT),
            (
                1153,
                "Got a packet bigger than 'max_allowed_packet' bytes",
                codes::dst::STATEMENT_FAILED,
            ),
            (1146, "Table 'a.b' doesn't exist", codes::dst::TABLE_MISSING),
            (
                1406,
                "Data too long for column 'c' at row 1",
                codes::dst::VALUE_NOT_REPRESENTABLE,
            ),
            (
                1064,
                "You have an error in your SQL syntax",
                codes::dst::STATEMENT_FAILED,
            ),
        ];
        for (number, text, code) in cases {
            assert_eq!(server(number, text).code(), code, "{number} {text}");
        }
    }

    #[test]
    fn what_passes_in_an_oceanbase_cluster_is_retried_at_both_ends() {
        for (code, message) in [
            (8001, "Server is initializing"),
            (8002, "Server is stopping"),
            (4012, "RPC send error"),
            (4012, "RPC post error"),
            (4265, "Rpc connect error"),
            (4225, "Partition entry not exists"),
            (6231, "replica is not readable"),
            (5150, "Tenant not in this server"),
            (4653, "Location not exist"),
            (4719, "log stream does not exist"),
            (4723, "Mapping between tablet and ls not exist"),
            (4013, "No memory or reach tenant memory limit"),
            (4019, "Size overflow"),
            (4023, "Try again"),
            (4029, "Schema error"),
            (4038, "The observer or zone is not the master"),
            (4242, "Schema error"),
            (4283, "gts is not ready"),
            (4383, "transaction id is not ready"),
            (4390, "Schema of remote server is not refreshed yet"),
            (4392, "disk is hung"),
            (4550, "rootservice is shutdown"),
            (4638, "The RootServer is not the master"),
            (4688, "standby tenant is read only"),
            (4721, "log stream location does not exist"),
            (4725, "tablet does not exist"),
            (5827, "objects have been modified, please check and retry"),
            (6229, "Partition has been blocked"),
            (6235, "can't serialize access for this transaction"),
            (6241, "transaction statement need retry"),
            (11048, "The tenant ddl resource is not enough, please retry"),
        ] {
            for side in [Side::Source, Side::Destination] {
                let error = ServerError {
                    code,
                    state: "HY000".into(),
                    message: message.into(),
                };
                let failure = failure(Error::Server(error), side);
                assert!(failure.is_transient(), "{code} {message}");
            }
        }
        // Other servers use some of the numbers for other things.
        for code in [8001, 4019, 4029, 4038, 4225, 4242, 4265, 6231] {
            assert!(!server(code, "Something else").is_transient(), "{code}");
        }
    }

    #[test]
    fn an_unknown_error_is_unclassified() {
        for (code, message) in [
            (4012, "Transaction result is unknown"),
            (4669, "cluster not exist"),
            (10018, "proxy execute internal request failed"),
        ] {
            assert!(server(code, message).is_unclassified(), "{code} {message}");
        }
        assert!(!server(1364, "Field 'a' doesn't have a default value").is_unclassified());
    }

    #[test]
    fn row_values_do_not_reach_the_detail() {
        let f = server(1062, "Duplicate entry 'secret for all' for key 't.PRIMARY'");
        assert!(!f.detail().contains("secret"), "{}", f.detail());
        assert!(f.detail().contains("t.PRIMARY"));
        let f = server(3854, "Cannot convert string 'secret...' from utf8mb4 to utf8mb3");
        assert!(!f.detail().contains("secret"), "{}", f.detail());
        let f = server(
            1366,
            "Incorrect string value: '\\xF0secret' for column `d`.`t`.`c` at row 1",
        );
        assert!(
            !f.detail().contains("secret") && f.detail().contains("`c`"),
            "{}",
            f.detail()
        );
    }

    #[test]
    fn io_errors_are_unreachable() {
        let e = Error::Io(IoError::Io(io::ErrorKind::ConnectionReset.into()));
        assert_eq!(failure(e, Side::Source).code(), codes::src::UNREACHABLE);
    }
}
