//! Maps PostgreSQL errors to omsnode's public error codes.

use oms_core::{
    ErrorCode, Failure,
    codes::{dst, src},
};

use super::Side;

/// The code of this end.
pub(super) fn code_for_side(side: Side, source: ErrorCode, destination: ErrorCode) -> ErrorCode {
    match side {
        Side::Source => source,
        Side::Destination => destination,
    }
}

/// A connection that could not be opened, or broke.
pub(super) fn unreachable(side: Side, detail: impl Into<String>) -> Failure {
    Failure::new(code_for_side(side, src::UNREACHABLE, dst::UNREACHABLE), detail)
}

/// The internal errors of functions such as `pg_get_indexdef`, which see a later catalogue than their query. They are never translated.
const CONCURRENT_DDL: [&str; 6] = [
    "could not open relation with OID",
    "cache lookup failed",
    "could not find tuple for",
    "invalid attnum",
    "tuple concurrently",
    "bogus varattno",
];

/// DDL has committed while the catalogue was read, so reading it again succeeds.
pub(crate) fn concurrent_ddl(side: Side, symptom: &str) -> Failure {
    let detail = format!("an object was dropped or altered while the catalogue was read: {symptom}");
    Failure::new(code_for_side(side, src::TRANSIENT, dst::TRANSIENT), detail)
}

/// The failure of an error of the driver.
pub(crate) fn failure(error: tokio_postgres::Error, side: Side) -> Failure {
    if let Some(refusal) = error.as_db_error() {
        let (state, message) = (refusal.code().code(), refusal.message());
        if state == "XX000" && CONCURRENT_DDL.iter().any(|start| message.starts_with(start)) {
            return concurrent_ddl(side, message).with_server_error(state, message);
        }
        return refused(state, message, side).about_column(refusal.column().unwrap_or_default());
    }
    let cause = std::error::Error::source(&error);
    if error.is_closed() || cause.is_some_and(|cause| cause.is::<std::io::Error>()) {
        return unreachable(side, "the connection broke").with_source(error);
    }
    // Other such functions return NULL for an object that is gone.
    if cause.is_some_and(|cause| cause.is::<tokio_postgres::types::WasNull>()) {
        return concurrent_ddl(side, "a definition is NULL").with_source(error);
    }
    Failure::new(
        code_for_side(side, src::STATEMENT_FAILED, dst::STATEMENT_FAILED),
        "an unexpected answer",
    )
    .with_source(error)
}

/// The failure of an error that the server sent. Its DETAIL is never taken: it may hold rows.
pub(super) fn refused(state: &str, message: &str, side: Side) -> Failure {
    let code = match (state, state.get(..2).unwrap_or_default()) {
        ("28000", _) if message.contains("no encryption") || message.contains("SSL off") => {
            let detail =
                format!("{message}; allow the connection in pg_hba.conf, or set `tls` in the data source");
            return Failure::new(
                code_for_side(side, src::ACCESS_DENIED, dst::ACCESS_DENIED),
                detail,
            )
            .with_server_error(state, message);
        }
        (_, "28") | ("3D000", _) => code_for_side(side, src::ACCESS_DENIED, dst::ACCESS_DENIED),
        ("42501", _) => code_for_side(side, src::PRIVILEGE_MISSING, dst::PRIVILEGE_MISSING),
        ("42P01" | "3F000", _) => code_for_side(side, src::TABLE_MISSING, dst::TABLE_MISSING),
        ("42703", _) => code_for_side(
            side,
            oms_core::codes::schema::DEFINITION_DIFFERS,
            dst::COLUMN_MISSING,
        ),
        ("53400" | "55006", _) => code_for_side(side, src::SLOT_BUSY, dst::TRANSIENT),
        ("53100", _) => code_for_side(side, src::TRANSIENT, dst::DISK_FULL),
        ("55P03" | "57014" | "25P03", _) | (_, "40" | "53") => {
            code_for_side(side, src::TRANSIENT, dst::TRANSIENT)
        }
        (_, "08" | "57") => code_for_side(side, src::UNREACHABLE, dst::UNREACHABLE),
        // The texts of data exceptions quote the value; 22023 is about a setting or an argument.
        (_, "22") if state != "22023" => {
            let what = message.split(['"', ':']).next().unwrap_or_default().trim();
            let code = code_for_side(side, src::STATEMENT_FAILED, dst::VALUE_NOT_REPRESENTABLE);
            return Failure::new(code, format!("SQLSTATE {state}: {what}")).with_server_error(state, what);
        }
        _ => code_for_side(side, src::STATEMENT_FAILED, dst::STATEMENT_FAILED),
    };
    Failure::new(code, format!("SQLSTATE {state}: {message}"))
        .with_server_error(state, message)
        .unclassified(state == "25006" && side == Side::Destination || state == "58030")
}
