//! Maps brokers' response codes to public error codes.

use oms_core::{ErrorCode, Failure, codes};

use super::remoting::{Response, code};

/// The messages with which brokers of both versions refuse an account, in lower case.
const REFUSED_ACCOUNT: [&str; 6] = [
    "signature failed",
    "no accesskey is configured",
    "no acl config for",
    "username cannot be null",
    "is not found",
    "authentication failed",
];

fn code_of(response: &Response) -> ErrorCode {
    let remark = response.remark.to_lowercase();
    let says = |message: &str| remark.contains(message);
    match response.code {
        code::TOPIC_MISSING => codes::message::TOPIC_MISSING,
        code::MESSAGE_ILLEGAL => codes::message::TOO_LARGE,
        // Version 4 answers with a system error when its access control throws.
        code::NO_PERMISSION | code::SYSTEM_ERROR if REFUSED_ACCOUNT.iter().any(|w| says(w)) => {
            codes::dst::ACCESS_DENIED
        }
        // A broker is drained for maintenance.
        code::NO_PERMISSION if says("the broker") && says("sending message is forbidden") => {
            codes::dst::TRANSIENT
        }
        code::NO_PERMISSION => codes::dst::PRIVILEGE_MISSING,
        code::SYSTEM_ERROR if says("aclexception") => codes::dst::PRIVILEGE_MISSING,
        code::INVALID_PARAMETER | code::REQUEST_UNKNOWN => codes::message::BROKER_REFUSED,
        // A full disk, a copy that is missing, a broker that stops: they pass.
        _ => codes::dst::TRANSIENT,
    }
}

/// A broker's refusal. Its remark is about topics, queues and accounts, never about a message's content.
pub(crate) fn refused(doing: &str, response: &Response) -> Failure {
    // Around the words are names and places of the broker's code.
    let message = response.remark.lines().next().unwrap_or_default();
    let message = message
        .strip_prefix("org.apache.rocketmq.acl.common.AclException: ")
        .unwrap_or(message);
    let message = message.split(", org.apache.rocketmq.").next().unwrap_or_default();
    Failure::new(
        code_of(response),
        format!("{doing}: answer {}: {message}", response.code),
    )
}

/// The response, if it reports success.
pub(crate) fn require_success(doing: &str, response: Response) -> Result<Response, Failure> {
    if response.code == code::SUCCESS {
        Ok(response)
    } else {
        Err(refused(doing, &response))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The responses are those of brokers 4.9.7 and 5.3.3.
    #[test]
    fn refusals_have_public_codes() {
        let place =
            "org.apache.rocketmq.acl.plain.PlainPermissionManager.validate(PlainPermissionManager.java:683)";
        let thrown =
            |message: &str| format!("org.apache.rocketmq.acl.common.AclException: {message}, {place}");
        for (code, remark, expected) in [
            (
                1,
                thrown("Check signature failed for accessKey=omsnode"),
                codes::dst::ACCESS_DENIED,
            ),
            (1, thrown("No acl config for nobody"), codes::dst::ACCESS_DENIED),
            (1, thrown("No accessKey is configured"), codes::dst::ACCESS_DENIED),
            (
                1,
                thrown("Need admin permission for request code=17, but accessKey=visitor is not"),
                codes::dst::PRIVILEGE_MISSING,
            ),
            (16, "check signature failed.".into(), codes::dst::ACCESS_DENIED),
            (16, "User:nobody is not found.".into(), codes::dst::ACCESS_DENIED),
            (16, "username cannot be null.".into(), codes::dst::ACCESS_DENIED),
            (
                16,
                "the broker[10.0.0.1] sending message is forbidden".into(),
                codes::dst::TRANSIENT,
            ),
            (
                16,
                "the topic[t] sending message is forbidden".into(),
                codes::dst::PRIVILEGE_MISSING,
            ),
            (1, "create mapped file failed".into(), codes::dst::TRANSIENT),
            (11, String::new(), codes::dst::TRANSIENT),
            (17, "No topic route info".into(), codes::message::TOPIC_MISSING),
        ] {
            let response = Response {
                code,
                remark,
                ..Response::default()
            };
            let failure = refused("asking", &response);
            assert_eq!(failure.code(), expected, "{failure}");
            assert!(!failure.detail().contains("org.apache"), "{failure}");
        }
    }
}
