//! The one conversion between public errors and gRPC status.

use oms_types::{Disposition, ErrorCode, codes};
use tonic::{Code, Status, metadata::MetadataValue};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::v1::ErrorInfo;

/// Metadata key that carries the public code.
const CODE_KEY: &str = "oms-code";

/// Bytes that a message may take once it is percent-encoded. It travels twice in the trailers, as `grpc-message` and in the
/// details, and common clients drop a response with more than 8 KiB of them.
const MESSAGE_BYTES: usize = 2_800;

/// Wraps a public error for the wire. The code travels in metadata, and with its advice in the standard details
/// (`google.rpc.ErrorInfo`), so that clients need not parse the message. A long message loses its middle.
pub fn status_of(code: ErrorCode, message: impl Into<String>) -> Status {
    let grpc = if code == codes::api::NOT_FOUND {
        Code::NotFound
    } else if code == codes::api::ALREADY_EXISTS {
        Code::AlreadyExists
    } else if code == codes::api::INVALID_ARGUMENT || code == codes::api::MALFORMED_SPEC {
        Code::InvalidArgument
    } else if code == codes::api::UNAUTHENTICATED {
        Code::Unauthenticated
    } else if code == codes::api::PERMISSION_DENIED {
        Code::PermissionDenied
    } else if code == codes::api::CONFLICT {
        Code::Aborted
    } else {
        match code.disposition() {
            Disposition::Retry => Code::Unavailable,
            Disposition::StopAndAsk => Code::FailedPrecondition,
            Disposition::Fenced => Code::Aborted,
            Disposition::Bug => Code::Internal,
        }
    };
    let advice = [("action".to_owned(), code.action().to_owned())];
    let details = ErrorDetails::with_error_info(code.as_str(), "omsnode", advice);
    let mut status = Status::with_error_details(grpc, bounded(message.into()), details);
    status
        .metadata_mut()
        .insert(CODE_KEY, MetadataValue::from_static(code.as_str()));
    status
}

/// The start and the end of a message that is too long for the wire.
fn bounded(message: String) -> String {
    let encoded = |c: char| {
        if c.is_ascii_alphanumeric() {
            1
        } else {
            3 * c.len_utf8()
        }
    };
    if message.chars().map(encoded).sum::<usize>() <= MESSAGE_BYTES {
        return message;
    }
    let fitting = |characters: &mut dyn Iterator<Item = char>, mut room: usize| -> usize {
        let fits = |c: &char| room.checked_sub(encoded(*c)).map(|left| room = left).is_some();
        characters.take_while(fits).map(char::len_utf8).sum()
    };
    let head = fitting(&mut message.chars(), MESSAGE_BYTES * 3 / 4);
    let tail = message.len() - fitting(&mut message.chars().rev(), MESSAGE_BYTES / 5);
    let part = |from: usize, to: usize| message.get(from..to).unwrap_or_default();
    format!(
        "{} [{} bytes left out] {}",
        part(0, head),
        tail.saturating_sub(head),
        part(tail, message.len())
    )
}

/// The public error that a status carries; a status without one becomes `OMS-API-0009` when the
/// server could not be reached and `OMS-API-0008` otherwise.
pub fn error_of(status: &Status) -> ErrorInfo {
    let code = status
        .metadata()
        .get(CODE_KEY)
        .and_then(|value| value.to_str().ok())
        .map(str::to_owned)
        .unwrap_or_else(|| {
            let code = match status.code() {
                Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => codes::api::UNAVAILABLE,
                Code::Unimplemented | Code::InvalidArgument => codes::api::INVALID_ARGUMENT,
                _ => codes::api::INTERNAL,
            };
            code.as_str().to_owned()
        });
    ErrorInfo {
        code,
        message: status.message().to_owned(),
        failed_at_ms: 0,
        fields: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_survive_the_wire() {
        for code in oms_types::catalogue() {
            let info = error_of(&status_of(code, "words"));
            assert_eq!(info.code, code.as_str());
            assert_eq!(info.message, "words");
        }
        assert_eq!(error_of(&Status::unavailable("x")).code, "OMS-API-0009");
    }

    #[test]
    fn a_long_error_fits_into_the_trailers_with_its_code_and_advice() {
        for name in ["orders", "订单"] {
            let tables: Vec<String> = (0..700).map(|i| format!("`shop`.`{name}_{i}`")).collect();
            let code = codes::src::TABLE_MISSING;
            let status = status_of(code, format!("{} not found", tables.join(", ")));
            let message = status.message();
            assert!(message.starts_with(&tables[0]) && message.ends_with("_699` not found"));
            assert!(message.contains("bytes left out"));

            let info = status.get_details_error_info().unwrap();
            assert_eq!(info.reason, code.as_str());
            assert_eq!(info.metadata["action"], code.action());
            let response = status.into_http::<()>();
            let sizes = response
                .headers()
                .iter()
                .map(|(k, v)| k.as_str().len() + v.len() + 32);
            assert!(sizes.sum::<usize>() < 8_192);
        }
    }
}
