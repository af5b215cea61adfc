//! HBase's RPC protocol with simple authentication, for both ends of a connection.

mod cell;
mod connection;
mod exception;
pub(crate) mod frame;
pub(crate) mod messages;

pub(crate) use cell::{Cell, CellKey};
pub(crate) use connection::{Connection, RpcService};
pub(crate) use exception::{failure_of_class, malformed};
pub(crate) use frame::{FrameReader, PREAMBLE, frame};
