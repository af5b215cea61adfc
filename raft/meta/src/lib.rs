//! The replicated state machine: pure, deterministic, without I/O or clock.
//!
//! * [`MetaState::apply`] is the only mutation. It is total: a command that cannot be carried out
//!   leaves the state as it was and is answered with a refusal. Equal states and equal commands
//!   give equal states and replies on every node; time comes in the command, maps are ordered.
//! * [`schedule`] compares the actual state with the desired state and proposes commands. It is level
//!   triggered: it may run at any time, on stale views and twice; every command that it proposes
//!   names the state it expects, so a stale one is refused.

mod capabilities;
mod capture_method;
mod changes;
mod command;
mod component;
mod cycle;
mod data_source;
mod definitions;
mod destination;
mod dry_run;
mod expiry;
mod group;
mod leadership;
mod level;
mod node;
mod object;
mod operations;
mod overlap;
mod programs;
mod project;
mod recopy;
mod recovery;
mod reverse;
mod schedule;
mod setting;
mod shards;
mod shared_log;
mod stale_topics;
mod state;
mod steps;
mod stops;
mod switchover;
mod table_states;
mod template;
mod token;
mod topology;
mod tuning;
mod verification;
mod view;
mod voters;

pub use capabilities::capabilities_of;
pub use changes::copied_addition;
pub use command::{MetaCommand, command, command_of};
pub use destination::{direction_ended, may_have_ended};
pub use group::{GroupMove, LinkEnds, donor_of, group_id, group_name, sites_in};
pub use leadership::{FollowerProgress, HandoverTarget, LeaderTenure, LeadershipPolicy, successor};
pub use level::{FEATURE_LEVEL, chooses_rows_or_columns, level_of};
pub use operations::{
    AlertThresholds, DEFAULT_DEPARTMENT, Parameter, RESULT_UNKNOWN, VisibilityScope, operation,
};
pub use programs::LISTED_PROGRAMS;
pub use recopy::combined_recopy;
pub use schedule::{SchedulePolicy, schedule};
pub use setting::{SETTINGS, SettingEffect};
pub use shards::shards_of;
pub use stale_topics::stale_topic_command;
pub use state::{MetaState, StateError};
pub use steps::{component_of, has_step, steps_of};
pub use switchover::{
    DEFAULT_MAX_LAG_SECONDS, MAX_PROGRAM_ITEMS, SwitchoverOrder, SwitchoverWork, VerificationOrder,
    VerificationWork, emergency_switchover, keeps_slot, opens_logs, planned_switchover, prepares_constraints,
    reads_from_stop, running_watch, switched_over, switchover_missing, switchover_order, verification_order,
};
pub use table_states::{LISTED_TABLE_STATES, TIED_TO_REPAIR, not_streaming, takes_table_requests};
pub use topology::{AntiEntropyObstacle, Topology};
pub use tuning::{MAX_WORKERS, check_full, check_incremental};
pub use verification::verifies_failed;
pub use view::{ClusterView, Liveness, NodeView, RaftMembers};
pub use voters::{VoterChange, VoterPolicy, voter_change};

/// Version of commands, replies and snapshots that this binary writes.
pub const VERSION: u32 = 1;
