//! Maps HBase exceptions to failures. Stack traces may contain row keys, so only the exception class is reported.

use oms_core::{Failure, codes};

use super::messages::Exception;

/// Transient, although some say "do not retry": that applies only to the failed call.
const TRANSIENT_EXCEPTIONS: [&str; 7] = [
    "UnknownScannerException",
    "OutOfOrderScannerNextException",
    "ScannerResetException",
    "LeaseException",
    "DoNotRetryRegionException",
    "UnknownRegionException",
    "RpcThrottlingException",
];

/// Permanent, also where nothing says "do not retry".
const PERMANENT_EXCEPTIONS: [&str; 2] = ["DoNotRetryIOException", "RowTooBigException"];

/// The failure of a whole call.
pub(super) fn failure_of(exception: &Exception) -> Failure {
    let first_line = exception.stack_trace.lines().next().unwrap_or_default();
    if first_line.contains("Authentication is required") {
        return Failure::new(codes::hbase::KERBEROS, "HBase refuses simple authentication");
    }
    if first_line.contains("region is read only") {
        return Failure::new(codes::src::STATEMENT_FAILED, "the region is read-only");
    }
    failure_of_class(&exception.class, exception.do_not_retry)
}

/// The failure that an exception of this class stands for.
pub(crate) fn failure_of_class(class: &str, do_not_retry: bool) -> Failure {
    let name = class.rsplit('.').next().unwrap_or(class);
    let code = match name {
        "AccessDeniedException" => codes::src::PRIVILEGE_MISSING,
        "TableNotFoundException" | "NoSuchColumnFamilyException" => codes::src::TABLE_MISSING,
        _ if TRANSIENT_EXCEPTIONS.contains(&name) => codes::src::TRANSIENT,
        _ if do_not_retry || PERMANENT_EXCEPTIONS.contains(&name) => codes::hbase::REFUSED,
        _ => codes::src::TRANSIENT,
    };
    Failure::new(code, format!("HBase answers {name}"))
}

/// Bytes that are not what the protocol says.
pub(crate) fn malformed(what: impl std::fmt::Display) -> Failure {
    Failure::new(
        codes::hbase::REFUSED,
        format!("a message of HBase cannot be read: {what}"),
    )
}
