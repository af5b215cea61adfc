//! Maps Kafka errors to public error codes.

use oms_core::{ErrorCode, Failure, codes};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};

/// Whether the error says that a newer producer has the same transactional id.
pub(crate) fn is_fence(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(Code::Fenced | Code::ProducerFenced | Code::InvalidProducerEpoch)
    )
}

/// The public code of an error.
fn code_of(code: Code) -> ErrorCode {
    match code {
        Code::UnknownTopic | Code::UnknownTopicOrPartition | Code::UnknownPartition => {
            codes::message::TOPIC_MISSING
        }
        Code::MessageSizeTooLarge | Code::MessageBatchTooLarge => codes::message::TOO_LARGE,
        // `Authentication` is also a token that expired on its way, or a broker that went during a login: `probe` tells them apart.
        Code::SaslAuthenticationFailed => codes::dst::ACCESS_DENIED,
        Code::TopicAuthorizationFailed
        | Code::GroupAuthorizationFailed
        | Code::ClusterAuthorizationFailed
        | Code::TransactionalIdAuthorizationFailed => codes::dst::PRIVILEGE_MISSING,
        Code::SSL => codes::dst::TLS_REQUIRED,
        Code::InvalidReplicationFactor
        | Code::InvalidPartitions
        | Code::InvalidConfig
        | Code::PolicyViolation
        | Code::NotImplemented
        | Code::UnsupportedCompressionType
        | Code::InvalidTransactionTimeout
        | Code::UnsupportedFeature
        | Code::UnsupportedVersion
        | Code::UnsupportedForMessageFormat
        | Code::UnsupportedSASLMechanism
        | Code::InvalidRequiredAcks
        | Code::InvalidRecord => codes::message::BROKER_REFUSED,
        Code::InvalidTopic => codes::message::TOPIC_NAME,
        Code::BrokerTransportFailure | Code::AllBrokersDown | Code::Resolve => codes::dst::UNREACHABLE,
        // Elections, moving coordinators, time-outs: they pass.
        _ => codes::dst::TRANSIENT,
    }
}

/// A failure while doing something.
pub(crate) fn failure(doing: &str, error: KafkaError) -> Failure {
    let code = match &error {
        KafkaError::AdminOp(code) => code_of(*code),
        KafkaError::ClientConfig(..) | KafkaError::ClientCreation(_) => codes::message::BROKER_REFUSED,
        other => other.rdkafka_error_code().map_or(codes::dst::TRANSIENT, code_of),
    };
    let advice = match &error {
        KafkaError::AdminOp(code) => advice(*code),
        other => other.rdkafka_error_code().map_or("", advice),
    };
    if let KafkaError::ClientCreation(message) = &error {
        return Failure::new(code, format!("{doing}: {message}"));
    }
    // The error would repeat the setting's value, which may be a secret.
    if let KafkaError::ClientConfig(_, _, name, _) = &error {
        return Failure::new(code, format!("{doing}: librdkafka refuses the value of {name}"));
    }
    Failure::new(code, format!("{doing}{advice}")).with_source(error)
}

/// Advice for errors whose broker message gives none.
fn advice(code: Code) -> &'static str {
    match code {
        Code::UnsupportedFeature | Code::UnsupportedVersion | Code::UnsupportedForMessageFormat => {
            " (transactions need brokers and a message format of Kafka 0.11 or later; for older ones create the data source \
             with --broker-version)"
        }
        Code::InvalidTransactionTimeout => {
            " (raise the brokers' transaction.max.timeout.ms to its default, 900000)"
        }
        _ => "",
    }
}

/// A failure that the brokers reported for one thing.
pub(crate) fn refused(doing: &str, code: Code) -> Failure {
    Failure::new(code_of(code), format!("{doing}: {code}{}", advice(code)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_brokers_will_never_take_is_not_retried() {
        for (code, message) in [
            (Code::UnsupportedFeature, "--broker-version"),
            (Code::UnsupportedVersion, "0.11 or later"),
            (Code::InvalidTransactionTimeout, "transaction.max.timeout.ms"),
        ] {
            for failure in [
                refused("writing", code),
                failure("writing", KafkaError::AdminOp(code)),
            ] {
                assert_eq!(failure.code(), codes::message::BROKER_REFUSED);
                assert!(failure.detail().contains(message), "{failure}");
            }
        }
        assert!(refused("writing", Code::NotLeaderForPartition).is_transient());
    }
}
