//! gRPC contracts of omsnode: messages, services and the mapping between errors and status codes.
//!
//! The `.proto` files beside this crate are the contract; everything in [`v1`], [`meta`] and
//! [`raft`] is generated from them. Messages of the public API can be read from and written to
//! JSON and YAML in the same shape, with enum values in short form ([`v1::ProjectState::name`]).

/// Generated modules, nested as their packages are.
#[allow(missing_docs, clippy::all, unreachable_pub, rustdoc::all)]
mod oms {
    pub mod v1 {
        tonic::include_proto!("oms.v1");
    }
    pub mod peer {
        pub mod v1 {
            tonic::include_proto!("oms.peer.v1");
        }
    }
    pub mod meta {
        pub mod v1 {
            tonic::include_proto!("oms.meta.v1");
        }
    }
    pub mod raft {
        pub mod v1 {
            tonic::include_proto!("oms.raft.v1");
        }
    }
}

/// The replicated metadata.
pub use oms::meta::v1 as meta;
/// The RPCs between nodes other than Raft's.
pub use oms::peer::v1 as peer;
/// Consensus between nodes.
pub use oms::raft::v1 as raft;
/// The public API.
pub use oms::v1;

/// `feature_level` of the parts of a spec and of a connection.
#[allow(clippy::all, reason = "generated")]
mod levels {
    include!(concat!(env!("OUT_DIR"), "/levels.rs"));
}
mod connection;
mod connection_setting;
mod connection_settings;
mod error_info;
mod feature;
mod names;
mod nearest;
mod spec;
mod status;
mod switchover;
mod timestamp;

pub use connection::ConnectionConventions;
pub use connection_setting::ConnectionSetting;
pub use connection_settings::CONNECTION_SETTINGS;
pub use error_info::with_project;
pub use feature::Feature;
pub use nearest::{did_you_mean, nearest};
pub use spec::{ON_BY_DEFAULT, SHAREPLEX_ZONE};
pub use status::{error_of, status_of};

/// The encoded descriptors of all contracts, for server reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
