//! The releases of the Binlog Service and of ODP that the stand-ins imitate, from their source code.

/// The behaviour that differs between releases.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServiceProfile {
    /// DDL that cannot be converted is left out and gets no GTID. Otherwise it is logged as it is.
    pub(super) drops_unconvertible_ddl: bool,
    /// BIGINT UNSIGNED is logged as at most 2^63 - 1.
    pub(super) clamps_unsigned: bool,
    /// ODP's error number for a service that it cannot reach.
    pub(super) unreachable: u16,
}

/// oceanbase/oblogproxy v2.0.1: `convert_query_event` in `src/binlog/binlog_converter/binlog_convert.cpp`, and `int_two_complement` in
/// `src/binlog/data_type.cpp`. oceanbase/obproxy v4.2.1: `OB_CONNECT_BINLOG_ERROR` in `src/lib/ob_errno.h`.
pub(super) const SERVICE_2_BEHIND_ODP_421: ServiceProfile = ServiceProfile {
    drops_unconvertible_ddl: false,
    clamps_unsigned: true,
    unreachable: 10025,
};

/// oceanbase/oblogproxy at 1cf30a78, with its default settings: `parallel_ddl_need_to_be_stored` in
/// `src/binlog/binlog-instance/parallel_convert.cpp`. oceanbase/obproxy v4.3.1: `src/lib/ob_errno.h`.
pub(super) const SERVICE_4_BEHIND_ODP_431: ServiceProfile = ServiceProfile {
    drops_unconvertible_ddl: true,
    clamps_unsigned: false,
    unreachable: 10102,
};
