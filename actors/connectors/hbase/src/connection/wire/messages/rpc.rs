//! Protobuf headers of RPC connections, requests and responses.

use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ConnectionHeader {
    #[prost(message, optional, tag = "1")]
    pub(crate) user: Option<UserInformation>,
    #[prost(string, required, tag = "2")]
    pub(crate) service: String,
    #[prost(string, optional, tag = "3")]
    pub(crate) codec: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub(crate) compressor: Option<String>,
    #[prost(message, optional, tag = "5")]
    pub(crate) version: Option<VersionInfo>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct UserInformation {
    #[prost(string, required, tag = "1")]
    pub(crate) effective_user: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct VersionInfo {
    #[prost(string, required, tag = "1")]
    pub(crate) version: String,
    #[prost(string, required, tag = "2")]
    pub(crate) url: String,
    #[prost(string, required, tag = "3")]
    pub(crate) revision: String,
    #[prost(string, required, tag = "4")]
    pub(crate) user: String,
    #[prost(string, required, tag = "5")]
    pub(crate) date: String,
    #[prost(string, required, tag = "6")]
    pub(crate) source_checksum: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RequestHeader {
    #[prost(uint32, required, tag = "1")]
    pub(crate) call_id: u32,
    #[prost(string, required, tag = "3")]
    pub(crate) method: String,
    #[prost(bool, required, tag = "4")]
    pub(crate) has_request: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ResponseHeader {
    #[prost(uint32, required, tag = "1")]
    pub(crate) call_id: u32,
    #[prost(message, optional, tag = "2")]
    pub(crate) exception: Option<Exception>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Exception {
    #[prost(string, required, tag = "1")]
    pub(crate) class: String,
    #[prost(string, required, tag = "2")]
    pub(crate) stack_trace: String,
    #[prost(bool, required, tag = "5")]
    pub(crate) do_not_retry: bool,
}
