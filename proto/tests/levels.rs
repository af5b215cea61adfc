//! Tests that released feature levels never change.

use oms_proto::{Feature, v1::Connection};
use serde_json::json;

#[test]
fn released_features_keep_their_levels() {
    use Feature::*;
    let released: [(u32, &[Feature]); 7] = [
        (1, &[Base]),
        (2, &[Membership, Placement]),
        (3, &[LeadershipTransfer, Tuning, VerificationFencing]),
        (
            4,
            &[
                Kafka,
                ObjectChanges,
                ProjectSettings,
                Templates,
                DdlReplication,
                ObjectConversions,
            ],
        ),
        (5, &[Switchover, ReverseProjects, DdlToKafka]),
        (
            6,
            &[
                Rocketmq,
                PeerTls,
                SharedLog,
                DdlWithFilters,
                DdlWithObjectChanges,
                QueueOverlap,
                OverlapAfterSwitchover,
                SwitchoverReverse,
            ],
        ),
        (
            7,
            &[
                Hbase,
                Postgres,
                Tidb,
                CaptureMethod,
                StoredCapabilities,
                Operations,
                ForeignKeyActions,
                LikeOperator,
                LookupIndexes,
                IndexesWithTables,
                LateDdlReplication,
                RuleObjectRemoval,
                FoldedReverseNames,
                ResumeOptions,
                Recopy,
                VerifyFailedProject,
                SwitchoverRoutines,
                SwitchoverPreparation,
            ],
        ),
    ];
    for (level, features) in released {
        for feature in features {
            assert_eq!(feature.level(), level, "{feature:?}");
        }
    }
}

#[test]
fn released_connection_settings_keep_their_levels() {
    let released = [
        ("kind", "mysql", 1),
        ("kind", "mariadb", 1),
        ("kind", "oceanbase", 1),
        ("kind", "kafka", 4),
        ("kind", "rocketmq", 6),
        ("kind", "postgres", 7),
        ("kind", "tidb", 7),
        ("kind", "hbase", 7),
        ("tls", "verify", 1),
        ("tls", "verify_ca", 10),
        ("sasl", "scram_sha_512", 1),
        ("sasl", "oauthbearer", 7),
        ("capture", "polling", 7),
        ("capture", "binlog", 7),
        ("host", "x", 1),
        ("user", "x", 1),
        ("tls_ca_pem", "x", 1),
        ("database", "x", 1),
        ("failover_hosts", "x", 7),
        ("standby_host", "x", 7),
        ("zookeeper_path", "x", 7),
        ("changefeed_kafka", "x", 7),
        ("changefeed_topic", "x", 7),
        ("changefeed_time_zone", "x", 7),
        ("tls_cert_pem", "x", 7),
        ("oauth_token_url", "x", 7),
        ("oauth_scope", "x", 7),
        ("registry", "x", 7),
        ("registry_user", "x", 7),
        ("broker_version", "x", 7),
    ];
    for (field, value, level) in released {
        let connection: Connection = serde_json::from_value(json!({ field: value })).unwrap();
        assert_eq!(connection.feature_level(), level, "{field}: {value}");
    }
}
