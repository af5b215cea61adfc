//! Recognizes the transient errors of an OceanBase cluster, for every session at either end.
//!
//! Numbers and texts are from `src/share/ob_errno.def`, and the selection from `src/observer/mysql/ob_query_retry_ctrl.cpp`, in
//! oceanbase/seekdb at 2c524b54.

/// Whether an error is transient. `text` is in lower case. Where other servers use a number too, the text decides.
pub(super) fn is_transient(number: u16, text: &str) -> bool {
    let phrases: &[&str] = match number {
        4012 => &["timeout", "rpc"],
        4013 | 4030 => &["memory"],
        // A queue is full.
        4019 => &["overflow"],
        4023 => &["again"],
        // A leader, a tablet or the root service is moving.
        4038 | 4638 | 4654 | 4721 | 4722 => &["master", "leader", "location"],
        4725 => &["tablet"],
        4225 | 6229 => &["partition"],
        4550 => &["rootservice"],
        6231 => &["replica"],
        4653 | 4719 | 4723 | 5150 => return true,
        // A schema is not yet on every server, or other DDL is in the way.
        4029 | 4242 | 4390 | 5019 | 5157 | 5158 | 5627 => &["schema"],
        4265 => &["schema", "rpc"],
        5827 | 6241 | 11048 => &["retry"],
        // The services for timestamps and transaction ids.
        4283 | 4383 => &["not ready"],
        4392 => &["hung"],
        // Primary and standby are exchanging their roles.
        4688 => &["standby"],
        8001 | 8002 => &["initializing", "stopping"],
        // The transaction was killed, timed out, must be rolled back, or met another's write.
        6003 => &["lock"],
        6212 => &["timeout"],
        6235 => &["serialize"],
        6001 | 6002 | 6004..=6006 | 6210 | 6211 | 6213 | 6224..=6226 => return true,
        _ => &[],
    };
    phrases.iter().any(|phrase| text.contains(phrase))
}
