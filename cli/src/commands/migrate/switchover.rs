//! The options of `omsnode migrate` for its switchovers.

use clap::Args;
use oms_proto::v1::StartSwitchoverRequest;

use crate::commands::project::{DriverOptions, SwitchoverDriver, WriteStopArgs};

#[derive(Args, Debug)]
pub(super) struct SwitchoverArgs {
    /// Verify and switch over. It asks whether writes have stopped; --yes says that they have, and nothing else
    #[arg(long, group = "switch", conflicts_with_all = ["no_incremental", "release"])]
    pub(super) switch_over: bool,
    /// After a switchover, switch back. The URLs stay as they are; the options below then take the new database as the source
    #[arg(long, group = "switch", conflicts_with_all = ["no_incremental", "release"])]
    pub(super) switch_back: bool,
    /// Only verify, and leave the node running to keep that current. The same command without this option then reads no table again
    #[arg(long, requires = "switch")]
    pub(super) prepare: bool,
    /// Set the source's whole server read-only instead of asking
    #[arg(long, requires = "switch")]
    set_read_only: bool,
    /// Create the applications' accounts at the destination
    #[arg(long, requires = "switch")]
    move_accounts: bool,
    /// Replicate nothing back to the source afterwards. The reason is recorded
    #[arg(long, requires = "switch", value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    no_reverse: Option<String>,
    /// An item of the switchover that you have done, or whose difference you accept; may be repeated
    #[arg(long, requires = "switch", value_name = "ITEM")]
    accept: Vec<String>,
    /// If reverse replication has lost changes: compare all rows, and overwrite or delete those that differ at the old database
    #[arg(long, requires = "switch")]
    pub(super) reconcile: bool,
    #[command(flatten)]
    pub(super) write_stop: WriteStopArgs,
}

impl SwitchoverArgs {
    /// Whether the command is to switch in either direction.
    pub(super) fn switches(&self) -> bool {
        self.switch_over || self.switch_back
    }

    pub(super) fn driver(&self) -> SwitchoverDriver {
        let request = StartSwitchoverRequest {
            set_read_only: self.set_read_only,
            without_way_back: self.no_reverse.clone().unwrap_or_default(),
            move_accounts: self.move_accounts,
            max_write_stop_ms: self.write_stop.max_write_stop_ms(),
            ..StartSwitchoverRequest::default()
        };

        SwitchoverDriver::new(DriverOptions {
            request,
            traffic: self.write_stop.traffic_command.clone(),
            accepted_sessions: self.write_stop.accept_session.clone(),
            accepted: self.accept.clone(),
            is_migrate: true,
            only_prepares: self.prepare,
        })
    }
}
