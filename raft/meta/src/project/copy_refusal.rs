//! The reasons for which a project's state allows no copy of its tables.

use oms_proto::v1::{ObjectChangeState, ProjectState};

const RESTART: &str =
    "if the source's log is lost, `omsnode project restart-capture PROJECT` goes on without a copy";

/// Why a project cannot begin a copy now, with the way out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum CopyRefusal {
    #[error("it works for another project")]
    NotStandalone,
    #[error("change {} of its objects is {}; wait for it, cancel it or abort it", .0, .1.name())]
    ObjectsChanging(u32, ObjectChangeState),
    #[error("the project is {}; this is possible in RUNNING, SUSPEND, FAILED, FINISHED", .0.name())]
    State(ProjectState),
    #[error(
        "messages cannot be taken back; `omsnode project restart-capture PROJECT --resend` sends all rows again"
    )]
    Queue,
    #[error("the destination is no queue; `omsnode project recopy PROJECT --all` copies all rows")]
    NoQueue,
    #[error("capture is being restarted; wait until it runs")]
    CaptureRestarting,
    #[error(
        "the project has no full import; to get one, release it and create it again (`omsnode project export` prints its spec); {RESTART}"
    )]
    NoImport,
    #[error("the project has not passed its precheck, so it has copied nothing")]
    NotPrechecked,
    #[error("the project has switched over: the destination has rows that the source lacks")]
    SwitchedOver,
    #[error("the project switches over; cancel that first (`omsnode project switchover cancel`)")]
    SwitchingOver,
    #[error("the project may have ended; follow the advice of its error")]
    MayHaveEnded,
    #[error("only a project with incremental synchronization that has failed may leave out changes")]
    NotFailed,
    #[error(
        "the full import has not finished; start it again with `omsnode project recopy PROJECT --all`, or to a queue with --resend"
    )]
    ImportUnfinished,
    #[error(
        "project {0} replicates in the other direction, and rows that only the destination has would be lost; release it first; {RESTART}"
    )]
    TwoWay(String),
    #[error("incremental synchronization has not begun")]
    NotSynchronizing,
    #[error("{0}; this kind of copy is possible when all tables are streaming")]
    NotStreaming(String),
}
