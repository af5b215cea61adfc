//! Safety rules that a simulation run can disable, to prove that the simulation detects their absence.

/// The one safety rule that a run disables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DisabledRule {
    /// The destination compares neither epoch nor claim.
    Fence,
    /// Like `Fence`, and epochs are not checked: only the data can reveal it.
    FenceUnwatched,
    /// A claim raises the rows of the lanes that it will use, not those of all that there ever were.
    OldLanes,
    /// Only the lanes' watermark is read, not what lies above it.
    WatermarkAlone,
    /// A lane begins without what others applied above the watermark, and overwrites a row that named it.
    ForgetfulLane,
    /// The applied position is reported to the metadata before a claim could read it from the destination.
    HastyNote,
    /// A chunk is noted as compared before the candidates that were found in it.
    ChunkBeforeCandidates,
    /// Candidates are removed before what became of them is noted.
    DrainBeforeFound,
    /// A verification run continues the journal of an earlier one.
    FormerJournal,
    /// Voters change in one step, without a time in which both sets must agree, and another than the leader may be the only
    /// one afterwards.
    OneStep,
    /// Voters are chosen as if everybody was there.
    BlindVoters,
    /// A removed node ends although it still votes.
    EarlyEnd,
    /// A change of voters that stopped half way is not known to be one.
    HalfwayUnseen,
    /// A vote is given also to those who lack entries.
    ShortLogs,
    /// A component that captures or applies changes waits until a verification ends by itself.
    NoRoom,
}
