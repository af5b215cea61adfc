//! Reports the Debezium settings that have no counterpart in a spec.

use super::{ConnectorKind, ConnectorSettings};

/// Beginnings of the names of settings that change no message: logins, buffers, timeouts, Debezium's own state and snapshots.
const OPERATIONAL_PREFIXES: &[&str] = &[
    "binlog.buffer.size",
    "binlog.net.",
    "config.action.reload",
    "connect.keep.alive",
    "connect.timeout.ms",
    "connection.validation.timeout.ms",
    "custom.metric.tags",
    "custom.sanitize.pattern",
    "database.allowPublicKeyRetrieval",
    "database.history",
    "database.jdbc.driver",
    "database.password",
    "database.protocol",
    "database.query.timeout.ms",
    "database.server.id",
    "database.ssl",
    "database.tcpKeepAlive",
    "errors.deadletterqueue.",
    "errors.log.",
    "errors.max.retries",
    "errors.retry.",
    "exactly.once.support",
    "executor.shutdown.timeout.ms",
    "flush.lsn.source",
    "gtid.source.filter.dml.events",
    "guardrail.",
    "incremental.snapshot.",
    "internal.log.position.check.enable",
    "lsn.flush.",
    "max.batch.size",
    "max.queue.size",
    "min.row.count.to.stream.results",
    "offset.",
    "offsets.storage.topic",
    "poll.interval.ms",
    "producer.override.",
    "publication.autocreate.mode",
    "publication.name",
    "query.fetch.size",
    "read.only",
    "retriable.restart.connector.wait.ms",
    "schema.history.internal",
    "schema.refresh.mode",
    "signal.consumer.",
    "signal.enabled.channels",
    "signal.kafka.bootstrap.servers",
    "signal.poll.interval.ms",
    "slot.failover",
    "slot.max.retries",
    "slot.retry.delay.ms",
    "snapshot.delay.ms",
    "snapshot.fetch.size",
    "snapshot.include.collection.list",
    "snapshot.isolation.mode",
    "snapshot.lock",
    "snapshot.max.threads",
    "snapshot.mode",
    "snapshot.query.mode",
    "snapshot.tables.order.by.row.count",
    "status.update.interval.ms",
    "streaming.delay.ms",
    "table.ignore.builtin",
    "tasks.max",
    "topic.cache.size",
    "transaction.boundary",
    "use.nongraceful.disconnect",
    "xmin.fetch.interval.ms",
];

const NO_SKIPPING_REASON: &str = "a change that cannot be sent stops the project instead of being skipped";
const SIGNALS: &str = "signals are not obeyed; `omsnode project recopy` sends a table again";
const SOURCE_TYPES: &str =
    "schemas lack the parameters `__debezium.source.column.*`; keys with them move to other partitions";
const HEARTBEAT_TOPIC: &str = "heartbeats go to `__debezium-heartbeat.PREFIX`";
const ALL_SERVERS: &str =
    "the changes of all servers are sent, and the start position holds only at the server that Debezium read";
const TIME_ZONE: &str = "it is not applied: TIMESTAMP values are the stored moments in UTC";

/// Settings, the value with which each is honoured, and what consumers notice with another one.
const UNSUPPORTED: &[(&str, &str, &str)] = &[
    ("column.propagate.source.type", "", SOURCE_TYPES),
    (
        "converters",
        "",
        "custom converters are not run, so their columns have Debezium's built-in types",
    ),
    ("database.connectionTimeZone", "UTC", TIME_ZONE),
    ("database.initial.statements", "", "the statements are not run"),
    ("database.serverTimezone", "UTC", TIME_ZONE),
    ("datatype.propagate.source.type", "", SOURCE_TYPES),
    ("errors.tolerance", "none", NO_SKIPPING_REASON),
    (
        "event.deserialization.failure.handling.mode",
        "fail",
        NO_SKIPPING_REASON,
    ),
    (
        "event.processing.failure.handling.mode",
        "fail",
        NO_SKIPPING_REASON,
    ),
    ("extended.headers.enabled", "true", "headers are as with `true`"),
    ("gtid.source.excludes", "", ALL_SERVERS),
    ("gtid.source.includes", "", ALL_SERVERS),
    (
        "header.converter",
        "org.apache.kafka.connect.storage.SimpleHeaderConverter",
        "headers are written as Kafka Connect's default converter writes them",
    ),
    (
        "heartbeat.action.query",
        "",
        "the query is not run, so its table gets no more changes; omsnode advances an idle slot without it",
    ),
    ("heartbeat.topics.prefix", "__debezium-heartbeat", HEARTBEAT_TOPIC),
    (
        "hstore.handling.mode",
        "json",
        "hstore values are JSON text, not maps",
    ),
    ("include.query", "false", "`source.query` is null"),
    ("include.schema.comments", "false", "schemas have no comments"),
    (
        "include.unknown.datatypes",
        "false",
        "columns of types that Debezium does not know are as with `false`",
    ),
    ("inconsistent.schema.handling.mode", "fail", NO_SKIPPING_REASON),
    (
        "message.prefix.exclude.list",
        ".*",
        "logical decoding messages are not sent",
    ),
    (
        "message.prefix.include.list",
        "",
        "logical decoding messages are not sent",
    ),
    (
        "notification.enabled.channels",
        "",
        "no notifications are sent; use omsnode's alerts",
    ),
    (
        "openlineage.integration.enabled",
        "false",
        "no lineage events are sent",
    ),
    (
        "post.processors",
        "",
        "post processors are not run, so values that the log lacks are not read again",
    ),
    (
        "publish.via.partition.root",
        "false",
        "the project cannot start from a publication that publishes partitions under their parent's name; use --snapshot",
    ),
    (
        "replica.identity.autoset.values",
        "",
        "replica identities stay as they are, and those of new tables are not set",
    ),
    ("signal.data.collection", "", SIGNALS),
    ("signal.kafka.topic", "", SIGNALS),
    (
        "skip.messages.without.change",
        "false",
        "updates that change no included column are sent too",
    ),
    (
        "slot.stream.params",
        "",
        "the parameters are not passed, so changes that they filter are sent",
    ),
    (
        "snapshot.select.statement.overrides",
        "",
        "a snapshot or a recopy sends all rows of these tables",
    ),
    ("topic.heartbeat.prefix", "__debezium-heartbeat", HEARTBEAT_TOPIC),
    (
        "topic.transaction",
        "transaction",
        "BEGIN and END messages go to `PREFIX.transaction`",
    ),
];

/// Reports every setting that is left, unless it changes no message.
pub(super) fn report(kind: ConnectorKind, settings: &mut ConnectorSettings) {
    // Its default is `true`.
    let sends_ddl = settings
        .take_known("include.schema.changes")
        .is_none_or(|value| !value.eq_ignore_ascii_case("false"));
    if sends_ddl && kind != ConnectorKind::Postgres {
        settings.differs(
            "include.schema.changes",
            "the schema change topic, which is named as the prefix, gets no more messages",
        );
    }
    if settings
        .take_known("snapshot.mode")
        .is_some_and(|mode| mode.eq_ignore_ascii_case("initial_only"))
    {
        settings.differs("snapshot.mode", "changes are sent too, not only a snapshot");
    }
    let is_built_in = |class: &str| {
        class.ends_with(".DefaultTopicNamingStrategy") || class.ends_with(".SchemaTopicNamingStrategy")
    };
    if !settings
        .take("topic.naming.strategy")
        .is_ok_and(|class| class.as_deref().is_none_or(is_built_in))
    {
        settings.differs(
            "topic.naming.strategy",
            "topics get Debezium's default names; write the present ones into `kafka.topics`",
        );
    }
    for (name, honoured, effect) in UNSUPPORTED {
        let value = settings.take(name);
        if !value.is_ok_and(|value| value.is_none_or(|value| value.eq_ignore_ascii_case(honoured))) {
            settings.differs(name, *effect);
        }
    }
    // These only serve settings that have been judged.
    for prefix in [
        "snapshot.select.statement.overrides.",
        "notification.",
        "openlineage.",
    ] {
        settings.discard(prefix);
    }
    for prefix in OPERATIONAL_PREFIXES {
        settings.discard(prefix);
    }
    for name in settings.names("") {
        settings.differs(
            &name,
            "this setting is not known, and is not applied; messages are as without it",
        );
    }
}
