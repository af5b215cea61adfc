//! The phrases of omsnode that end-to-end tests match.
//!
//! Tests assert codes, fields and names. Where only a phrase tells two outcomes apart, it is a constant here, under the
//! file that prints it. A reworded message then fails a test that needs no server, and is updated in one place.

macro_rules! phrases {
    ($($file:literal { $($name:ident = $phrase:literal,)+ })+) => {
        $($(pub(crate) const $name: &str = $phrase;)+)+
        // Repeats the literals, so that the compiler reports a constant that no test uses.
        #[allow(dead_code, reason = "the gate reads it")]
        pub(crate) const PHRASES: &[(&str, &[&str])] = &[$(($file, &[$($phrase),+])),+];
    };
}

phrases! {
    "actors/engines/apply/src/cascade/scope.rs" {
        PARENT_FILTERED = "is filtered",
    }
    "actors/connectors/mysql-family/control/src/grants.rs" {
        MAY_BE_REFUSED = "A release that refuses",
    }
    "actors/engines/copy/src/pacing/back_pressure.rs" {
        LAG_UNREADABLE = "cannot be read",
        NO_REPLICAS = "lists no replica",
        REPLICA_LAGS = "lags",
    }
    "actors/engines/copy/src/cascade/chunked.rs" {
        GROUP_HANDED_OVER = "left to incremental synchronization",
        GROUP_RESTARTS = "copied again by chunks",
    }
    "actors/engines/copy/src/snapshot/resume.rs" {
        SNAPSHOT_RESTARTS = "is copied from its start",
        SNAPSHOT_RESUMED = "stale ones deleted",
    }
    "actors/connectors/api/src/registry.rs" {
        NOT_A_PORT = "not a port",
    }
    "actors/connectors/hbase/src/capture/batch.rs" {
        BATCH_RECEIVED = "a batch has come",
    }
    "actors/connectors/api/src/registry.rs" {
        HOLDS_PRIVATE_KEY = "holds a private key",
    }
    "actors/connectors/kafka/src/client/connection/http.rs" {
        NOT_TRUSTED = "is not trusted",
    }
    "actors/connectors/kafka/src/client/connection/oauth.rs" {
        TOKEN_ENDPOINT = "token endpoint",
    }
    "actors/connectors/kafka/src/client/connection/probe.rs" {
        PASSWORD_REFUSED = "refuse the password",
    }
    "actors/connectors/kafka/src/client/connection/registry.rs" {
        NO_REGISTRY_LOGIN = "no login for this address",
    }
    "actors/connectors/kafka/src/client/topic.rs" {
        NOT_KAFKA = "not kafka",
        NOT_A_TOPIC = "is not a topic",
    }
    "actors/connectors/mysql-family/control/src/switchover/listing.rs" {
        RUN_THERE = "Run there: ",
    }
    "actors/connectors/mysql-family/control/src/switchover/write_freeze.rs" {
        READ_ONLY_IS = "read_only is",
    }
    "actors/connectors/mysql-family/src/capture/position/place.rs" {
        NO_GTIDS = "names no transactions",
    }
    "actors/connectors/mysql-family/src/capture/position/start_time.rs" {
        EARLIEST_START = "the earliest time to start at is",
    }
    "actors/connectors/mysql-family/src/connection/open.rs" {
        NOT_A_MYSQL_PORT = "not a MySQL port",
    }
    "actors/connectors/mysql-family/src/precheck/log.rs" {
        BINLOG_FORMAT_IS = "binlog_format is",
        IS_A_REPLICA = "is a replica",
        ROW_IMAGE_IS = "binlog_row_image is",
    }
    "actors/connectors/mysql-family/src/replicas/standby.rs" {
        ERRANT_TRANSACTIONS = "the primary lacks",
        NOT_A_REPLICA = "is no replica",
    }
    "actors/engines/batch/src/plan.rs" {
        PARTIAL_INSERT = "an insert without all columns",
    }
    "actors/connectors/mysql-family/src/sink/definer.rs" {
        AWAITS_DDL = "waiting for the destination to end",
    }
    "actors/connectors/oceanbase/src/capture/binlog/service.rs" {
        BINLOG_SERVICE_HAS = "the Binlog Service has",
    }
    "actors/connectors/oceanbase/src/precheck/polling.rs" {
        NO_DBA_OBJECTS = "has no oceanbase.DBA_OBJECTS",
        NEEDS_OCEANBASE_42 = "4.2 or later",
        SCN_UNIT = "not nanoseconds",
        POLLING_NEEDS_KEY = "has no key",
    }
    "actors/connectors/oceanbase/src/scn.rs" {
        NO_CURRENT_SCN = "neither current_scn() nor",
    }
    "actors/connectors/postgres/src/capture/decoder/mod.rs" {
        PARTITION_TRUNCATED = "some of its partitions",
    }
    "actors/connectors/postgres/src/schema/column.rs" {
        KEY_TYPE = "type of a key",
        VALUES_IN_UTC = "type; values are in UTC",
    }
    "actors/connectors/postgres/src/schema/table.rs" {
        SEQUENCE_DEFAULT = "default from a sequence",
    }
    "actors/connectors/postgres/src/capture/slot/columns.rs" {
        RENAMED_TO = "renamed to",
        TYPE_CHANGED = "changed to",
        VALUES_NOT_LOGGED = "values were not logged",
        KEY_CHANGED = "another key",
    }
    "actors/connectors/postgres/src/capture/slot/mod.rs" {
        SLOT_LOST = "was dropped, or did not survive",
    }
    "actors/connectors/postgres/src/capture/slot/watch.rs" {
        TABLE_DROPPED = "was dropped",
        PARTITION_DROPPED = "lost a partition",
        PARTITION_ATTACHED = "new partition",
        TABLE_REWRITTEN = "truncated or rewritten",
    }
    "actors/connectors/postgres/src/types/print.rs" {
        NOT_A_BOOLEAN = "a boolean is 0 or 1",
    }
    "actors/connectors/tidb/src/capture/sorter.rs" {
        BEGINS_AT_TSO = "begins at TSO",
    }
    "actors/connectors/tidb/src/capture/changefeed.rs" {
        CHANGEFEED_INCOMPLETE = "needs all of",
        BAD_TIME_ZONE = "neither an offset",
        NO_CHANGEFEED = "names no Kafka",
        BEGINS_AT_OFFSET = "begins at offset",
    }
    "actors/model/plan/src/check.rs" {
        NOTHING_SELECTED = "nothing is selected",
    }
    "actors/src/components/incr_sync/ddl.rs" {
        NEEDS_REBUILD = "rebuild the table",
    }
    "actors/src/factory/advice.rs" {
        CANNOT_FOLLOW = "only a new project can have it",
    }
    "actors/model/plan/src/ends.rs" {
        CANNOT_MERGE = "cannot be merged",
    }
    "actors/model/plan/src/reverse/mod.rs" {
        BIDIRECTIONAL_REFUSED = "both directions run at once only if",
    }
    "actors/model/plan/src/support.rs" {
        NO_SWITCHOVER = "have no switchover",
    }
    "actors/model/plan/src/selection/resolve.rs" {
        EXCLUDED_BY_RULE = "excluded by the rule",
        NO_RULE_MATCHES = "no rule matches",
        SAME_DESTINATION = "would both become",
        RULE_MATCHES_NOTHING = "matches no table or view",
        ALL_EXCLUDED = "matches is excluded",
        RULES_DISAGREE = "name different destinations",
        TABLE_NOT_FOUND = "not found",
    }
    "actors/model/plan/src/selection/transforms.rs" {
        FILTERED_VIEW = "is a view",
        DML_NEEDS_KEY = "has no key",
    }
    "actors/model/schema/src/convert/column.rs" {
        GENERATED_FROM_TYPE = "generated column of type",
    }
    "actors/model/schema/src/convert_ddl/auto_increment.rs" {
        GETS_AUTO_INCREMENT = "gets AUTO_INCREMENT",
    }
    "actors/model/schema/src/convert_ddl/chosen.rs" {
        FILTER_COLUMN_CHANGED = "decide which rows",
    }
    "actors/src/definitions/stop_policy.rs" {
        DDL_REPLICATED_FROM = "is replicated from",
    }
    "actors/src/definitions/stop_policy/statements.rs" {
        TABLE_CREATED = "was created at the source",
    }
    "actors/src/definitions/verdict.rs" {
        DIFFER_IN_CASE = "differ only in case",
    }
    "actors/src/table_sync/copy/fill.rs" {
        SHARD_WORKS = "copies chunks too",
        ROWS_KEPT = "kept as they were at the destination",
    }
    "actors/src/components/full_verification/mod.rs" {
        NO_DIFFERENCES = "no differences",
        NEWLY_DIFFERENT = "equal in the run before, different now",
    }
    "actors/src/components/incr_sync/progress.rs" {
        LOOPED_LEFT_OUT = " of the other direction left out",
    }
    "actors/src/prechecks/items.rs" {
        NOT_CHECKED = "not checked",
    }
    "actors/src/components/store/mod.rs" {
        CAPTURE_STARTED = "capturing from",
    }
    "actors/src/components/switchover/reverse.rs" {
        THE_SOURCE = "the source",
        CHECKED_BEFORE_STOP = "was checked before writes stopped",
    }
    "actors/src/components/full_verification/continuous.rs" {
        IN_WRITE_STOP = "; in the write stop:",
        READ_COMPLETELY = "read completely",
        CHANGED_ROW = "changed row",
    }
    "actors/src/components/full_verification/reverification.rs" {
        VERIFIED_AGAIN = "verified again: ",
    }
    "actors/src/components/full_verification/tracking_session.rs" {
        VERIFIED_UNDER_LOAD = "were verified under load",
        PREPARATION_UPDATED = "the changes since the last preparation were verified",
    }
    "actors/src/components/full_verification/shard.rs" {
        SHARD_COMPARES = "compares chunks too",
    }
    "actors/src/shards/component_shards.rs" {
        TAKEN_BACK = "is taken back from node",
    }
    "actors/src/table_sync/schema_change/policy.rs" {
        OWN_COLUMNS = "columns that only the destination has",
    }
    "actors/src/table_sync/table_states.rs" {
        PARKED = "is parked",
        WAITS_FOR_COPY = "waits to be copied",
        WAITS_FOR_COMPARISON = "waits to be compared",
    }
    "actors/src/supervision/supervisor.rs" {
        ENDED_AS_FENCED = "ended as fenced",
    }
    "actors/model/transform/src/condition/check.rs" {
        FLOATING_POINT = "floating point",
        UNSUPPORTED_FUNCTION = "is not supported",
        THE_FUNCTION = "the function",
    }
    "actors/model/transform/src/condition/expression.rs" {
        NOT_AN_INTEGER = "a text is not an integer",
    }
    "actors/model/transform/src/condition/parse.rs" {
        EXPECTED_TOKEN = "is expected here, not",
        A_VALUE = "a value",
        END_OF_FILTER = "the end",
    }
    "actors/model/transform/src/merge/sets.rs" {
        COLUMN_DIFFERS = "is defined otherwise",
        MERGED_COLUMN_MISSING = "has no column",
    }
    "actors/model/transform/src/merge/reader.rs" {
        KEYS_COLLIDE = "keys are in more than one of",
        AT_LEAST = "at least",
    }
    "actors/model/transform/src/shape/program.rs" {
        NO_COLUMN = "has no column",
        KEY_COLUMN_OMITTED = "must move",
        DUPLICATE_COLUMN = "two columns would be named",
    }
    "cli/src/commands/alert.rs" {
        ALERT_NOT_SENT = "Not sent to",
    }
    "cli/src/commands/cluster.rs" {
        NEXT_REGION = ", else ",
    }
    "cli/src/commands/component.rs" {
        EXACTLY_ONCE = "exactly once",
    }
    "cli/src/commands/migrate/project.rs" {
        OTHER_MIGRATION = "a migration of other databases",
    }
    "node/src/api/project/migration/summary.rs" {
        WRITABLE = "the writable database is",
    }
    "deploy/examples/haproxy/traffic" {
        CONNECTIONS_OPEN = "connections that are still open",
        CONNECTIONS_CLOSED = "that were closed",
    }
    "actors/connectors/mysql-family/control/src/application/prepare.rs" {
        NUMBER_OUT_OF_RANGE = "a number is out of range",
    }
    "cli/src/commands/node.rs" {
        QUOTA_SET = "may run",
        NODE_LEFT = "has left the cluster",
    }
    "cli/src/commands/project/inspect.rs" {
        REPAIRED = "Repaired",
        RECOPIED = "Copied again",
        SAFE_MODE = "Safe mode",
        SKIPPED = "Skipped",
    }
    "cli/src/commands/project/preview.rs" {
        SAMPLE_INSERT = "An insert into",
        SAMPLE_VALUES = "with invented values, in",
    }
    "cli/src/commands/project/recopy.rs" {
        WILL_BE_EMPTIED = "will be emptied",
        WILL_BE_COMPARED = "will be compared",
    }
    "cli/src/commands/project/switchover/view.rs" {
        SWITCHOVER_DONE = "is done: writes were stopped for",
    }
    "cli/src/commands/project/verify.rs" {
        DESTINATION_ONLY = "only at the destination",
        STILL_FAILED = "still FAILED",
        SOURCE_ONLY = "only at the source",
    }
    "cli/src/commands/start.rs" {
        CONSOLE_ADDRESS = "the web console is at",
        NODE_READY = "omsnode is ready",
    }
    "cli/src/error.rs" {
        CHECK_URL = "'s URL",
        NO_NODE_ANSWERS = "no omsnode",
    }
    "cli/src/output/mod.rs" {
        ADVICE = "what to do:",
    }
    "cli/src/watch/progress.rs" {
        RETRYING_AFTER = "retrying after",
    }
    "cli/src/watch/until.rs" {
        ARE_EQUAL = "are equal",
        ALL_EQUAL = "{} in {} are equal",
    }
    "deploy/examples/cluster/three-nodes" {
        EXAMPLE_RUNS = "Ctrl-C stops everything",
    }
    "deploy/examples/switchover" {
        EXAMPLE_BALANCED = "none lost, none doubled",
    }
    "deploy/helm/omsnode/files/start" {
        AWAITS_JOIN_TOKEN = "waiting for a join token",
        AWAITS_NODE = "waiting for another node",
    }
    "node/src/security/access/authentication.rs" {
        NO_USERS = "the cluster has no users",
        NEEDS_LOGIN = "needs a login",
    }
    "node/src/agent/mod.rs" {
        ADDRESSES_CHANGED = "a data source has changed",
    }
    "node/src/api/component.rs" {
        QUOTA_REACHED = "components and may run",
    }
    "node/src/api/data_source.rs" {
        PASSWORD_AGAIN = "give the password again",
        NO_DATA_SOURCE = "does not exist",
    }
    "node/src/api/ocp.rs" {
        NOT_ASSOCIATED = "is not associated",
    }
    "node/src/api/project/changes.rs" {
        NOTHING_TO_ADD = "nothing is to be added",
    }
    "node/src/api/project/preview/mod.rs" {
        ROUTINES_LEFT_OUT = "stored routines and events do not move",
        TRIGGERS_LEFT_OUT = "triggers are not created",
    }
    "node/src/api/project/preview/messages.rs" {
        EXISTING_ROWS_NOT_SENT = "rows that exist are not sent",
        VIEW_NOT_SENT = "a view has no rows of its own",
    }
    "node/src/api/project/switchover/mod.rs" {
        FOR_REVERSE = "for reverse replication",
    }
    "node/src/api/project/switchover/write_stop.rs" {
        POLLING_CYCLES = "ms of polling cycles",
    }
    "node/src/agent/guard.rs" {
        LEASE_EXPIRED = "the lease has run out",
    }
    "node/src/ocp/client.rs" {
        NOT_OCP = "the answer is not one of OCP",
        TRACE_ID = "trace id",
    }
    "node/src/ocp/directory.rs" {
        TENANT_MODE = "in mode",
        TENANT_LOCKED = "is locked",
        NO_TENANT = "no tenant",
        NO_CLUSTER = "no cluster",
    }
    "actors/src/destination/hidden_tables.rs" {
        MAY_REMAIN = "may remain",
    }
    "node/src/agent/removal.rs" {
        REMOVING = "removing",
    }
    "node/src/security/trust/gate.rs" {
        UNPROVEN_NODE = "calls like a node",
    }
    "proto/src/nearest.rs" {
        DID_YOU_MEAN = "did you mean",
    }
    "proto/src/connection_setting.rs" {
        SETTING_UNSUPPORTED = "does not take it",
    }
    "raft/meta/src/project/changes/mod.rs" {
        NO_OBJECT_CHANGE = "no change",
        NOTHING_REMOVED = "nothing is removed",
        ALREADY_SELECTED = "the project moves",
    }
    "raft/meta/src/data_source/mod.rs" {
        HOLDS_CHANGEFEED = "the changefeed of data source",
    }
    "raft/meta/src/operations/parameters.rs" {
        OUT_OF_RANGE = "is not between",
    }
    "raft/meta/src/operations/users.rs" {
        NEEDS_ROOT = "needs one of the role root",
    }
    "raft/meta/src/project/reverse.rs" {
        SWITCHING_OVER = "is switching over",
    }
    "raft/meta/src/schedule/placement.rs" {
        NODE_DOWN = "is down",
    }
    "raft/meta/src/schedule/rebalance.rs" {
        REBALANCED = "components, this one",
    }
    "raft/meta/src/project/setting.rs" {
        DDL_STAYS_ON = "cannot be turned off",
    }
    "raft/meta/src/project/stops.rs" {
        BLOCKS_PROJECT = "stops the project",
    }
    "raft/meta/src/switchover/begin.rs" {
        SWITCHED_OVER = "has switched over",
    }
    "raft/meta/src/switchover/decide.rs" {
        FORWARD_ENDED = "stopped for good",
        AT_STEP = "is at",
    }
    "actors/connectors/oceanbase/src/capture/redo/transactions/image_check.rs" {
        IMAGE_DIFFERS = "in the redo log differs from its",
    }
    "actors/connectors/oceanbase/src/capture/redo/scan_reason.rs" {
        KEYS_NOT_FOUND = "do not find their rows",
    }
    "raft/meta/src/project/tuning.rs" {
        IMPORT_ENDED = "full import has ended",
    }
}

/// The command line's summary of a verification without differences, for counts such as `4 rows` and `1 table`.
pub(crate) fn all_equal(rows: &str, tables: &str) -> String {
    ALL_EQUAL.replacen("{}", rows, 1).replacen("{}", tables, 1)
}
