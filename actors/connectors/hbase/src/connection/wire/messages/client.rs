//! Protobuf messages of the region servers' client service.

use bytes::Bytes;
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RegionSpecifier {
    #[prost(int32, required, tag = "1")]
    pub(crate) kind: i32,
    #[prost(bytes = "bytes", required, tag = "2")]
    pub(crate) name: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Column {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) family: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) qualifiers: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Filter {
    #[prost(string, required, tag = "1")]
    pub(crate) class: String,
    #[prost(bytes = "bytes", required, tag = "2")]
    pub(crate) serialized: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FilterList {
    #[prost(int32, required, tag = "1")]
    pub(crate) operator: i32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) filters: Vec<Filter>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyOnlyFilter {
    #[prost(bool, required, tag = "1")]
    pub(crate) length_as_value: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ColumnRangeFilter {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) min_column: Bytes,
    #[prost(bool, required, tag = "2")]
    pub(crate) min_inclusive: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Scan {
    #[prost(message, repeated, tag = "1")]
    pub(crate) columns: Vec<Column>,
    #[prost(bytes = "bytes", required, tag = "3")]
    pub(crate) start_row: Bytes,
    #[prost(bytes = "bytes", required, tag = "4")]
    pub(crate) stop_row: Bytes,
    #[prost(message, optional, tag = "5")]
    pub(crate) filter: Option<Filter>,
    #[prost(uint32, required, tag = "7")]
    pub(crate) max_versions: u32,
    #[prost(bool, required, tag = "8")]
    pub(crate) cache_blocks: bool,
    #[prost(uint64, required, tag = "10")]
    pub(crate) max_result_size: u64,
    #[prost(bool, required, tag = "18")]
    pub(crate) allow_partial_results: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ScanRequest {
    #[prost(message, optional, tag = "1")]
    pub(crate) region: Option<RegionSpecifier>,
    #[prost(message, optional, tag = "2")]
    pub(crate) scan: Option<Scan>,
    #[prost(uint64, optional, tag = "3")]
    pub(crate) scanner_id: Option<u64>,
    #[prost(uint32, required, tag = "4")]
    pub(crate) number_of_rows: u32,
    #[prost(bool, required, tag = "5")]
    pub(crate) close_scanner: bool,
    #[prost(uint64, optional, tag = "6")]
    pub(crate) next_call_seq: Option<u64>,
    #[prost(bool, required, tag = "7")]
    pub(crate) handles_partials: bool,
    #[prost(bool, required, tag = "8")]
    pub(crate) handles_heartbeats: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ScanResponse {
    #[prost(uint64, optional, tag = "2")]
    pub(crate) scanner_id: Option<u64>,
    #[prost(bool, optional, tag = "3")]
    pub(crate) more_results: Option<bool>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) results: Vec<CellResult>,
    #[prost(bool, optional, tag = "8")]
    pub(crate) more_results_in_region: Option<bool>,
    #[prost(uint64, optional, tag = "11")]
    pub(crate) read_point: Option<u64>,
}

/// The result's cells are in the cell block, unless the server has ignored the codec.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CellResult {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(crate) inline_cells: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Get {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) row: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub(crate) columns: Vec<Column>,
    #[prost(uint32, required, tag = "6")]
    pub(crate) max_versions: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Action {
    #[prost(uint32, required, tag = "1")]
    pub(crate) index: u32,
    #[prost(message, required, tag = "3")]
    pub(crate) get: Get,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RegionAction {
    #[prost(message, required, tag = "1")]
    pub(crate) region: RegionSpecifier,
    #[prost(message, repeated, tag = "3")]
    pub(crate) actions: Vec<Action>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MultiRequest {
    #[prost(message, repeated, tag = "1")]
    pub(crate) regions: Vec<RegionAction>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ActionException {
    #[prost(string, required, tag = "1")]
    pub(crate) class: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ActionResult {
    #[prost(uint32, required, tag = "1")]
    pub(crate) index: u32,
    #[prost(message, optional, tag = "2")]
    pub(crate) result: Option<CellResult>,
    #[prost(message, optional, tag = "3")]
    pub(crate) exception: Option<ActionException>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RegionActionResult {
    #[prost(message, repeated, tag = "1")]
    pub(crate) results: Vec<ActionResult>,
    #[prost(message, optional, tag = "2")]
    pub(crate) exception: Option<ActionException>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MultiResponse {
    #[prost(message, repeated, tag = "1")]
    pub(crate) regions: Vec<RegionActionResult>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ByteArrayComparable {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct BinaryComparator {
    #[prost(message, required, tag = "1")]
    pub(crate) comparable: ByteArrayComparable,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Comparator {
    #[prost(string, required, tag = "1")]
    pub(crate) class: String,
    #[prost(bytes = "bytes", required, tag = "2")]
    pub(crate) serialized: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Condition {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) row: Bytes,
    #[prost(bytes = "bytes", required, tag = "2")]
    pub(crate) family: Bytes,
    #[prost(bytes = "bytes", required, tag = "3")]
    pub(crate) qualifier: Bytes,
    #[prost(int32, required, tag = "4")]
    pub(crate) compare_type: i32,
    #[prost(message, required, tag = "5")]
    pub(crate) comparator: Comparator,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct QualifierValue {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) qualifier: Bytes,
    #[prost(uint64, required, tag = "3")]
    pub(crate) timestamp: u64,
    #[prost(int32, required, tag = "4")]
    pub(crate) delete_type: i32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ColumnValue {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) family: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub(crate) qualifiers: Vec<QualifierValue>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Mutation {
    #[prost(bytes = "bytes", required, tag = "1")]
    pub(crate) row: Bytes,
    #[prost(int32, required, tag = "2")]
    pub(crate) kind: i32,
    #[prost(message, repeated, tag = "3")]
    pub(crate) columns: Vec<ColumnValue>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MutateRequest {
    #[prost(message, required, tag = "1")]
    pub(crate) region: RegionSpecifier,
    #[prost(message, required, tag = "2")]
    pub(crate) mutation: Mutation,
    #[prost(message, required, tag = "3")]
    pub(crate) condition: Condition,
}
