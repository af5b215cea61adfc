//! The protobuf messages of HBase 1 and 2, with the fields that omsnode uses. `required` means that a field is always sent.

mod client;
mod master;
mod replication;
mod rpc;

pub(crate) use self::{client::*, master::*, replication::*, rpc::*};
