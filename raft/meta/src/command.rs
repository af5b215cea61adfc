//! Encodes the commands of the replicated log.

use oms_proto::meta::{Command, command::Body};
use prost::Message as _;

use crate::VERSION;

/// The body of a command.
pub type MetaCommand = Body;

/// Wraps a body for the log. `now_ms` is the proposer's clock.
pub fn command(now_ms: i64, body: Body) -> Vec<u8> {
    command_of(String::new(), now_ms, body)
}

/// Encodes a command that comes from a user's call.
pub fn command_of(user: String, now_ms: i64, body: Body) -> Vec<u8> {
    Command {
        version: VERSION,
        now_ms,
        user,
        body: Some(body),
    }
    .encode_to_vec()
}
