//! Tests the translation of Debezium configurations and offsets. The offsets, `offsets.dat` and `REST` are Debezium
//! 3.5's, in Kafka Connect 3.9.

use oms_proto::v1::{
    DecimalHandling, DeleteHandling, MessageCompression, MessageDialect, MessageEncoding, Tombstones,
};

use super::*;

/// A stand-alone worker's offset file, with the connectors `shop` and `pg`.
const OFFSET_FILE: &[u8] = include_bytes!("offsets.dat");
const MARIADB_OFFSET: &str = r#"{"ts_sec":1798618528,"file":"binlog.000001","pos":1108,"gtids":"0-122425-4","row":3,"server_id":122425,"event":2}"#;
const MARIADB_START: &str = "resume=binlog.000001:1108 gtids=0-122425-4";
const AFTER_SNAPSHOT: &str = r#"{"last_snapshot_record":true,"lsn":22154840,"txId":726,"ts_usec":1798618512639417,"snapshot":"INITIAL","snapshot_completed":true}"#;
const REST: &str = r#"{"name":"pg","config":{"connector.class":"io.debezium.connector.postgresql.PostgresConnector","topic.prefix":"pg","database.user":"postgres","database.dbname":"postgres","topic.creation.default.partitions":"5","database.hostname":"127.0.0.1","database.password":"hunter2","name":"pg","topic.creation.default.replication.factor":"1","plugin.name":"pgoutput","database.port":"33097"},"tasks":[{"connector":"pg","task":0}],"type":"source"}"#;
const MARIADB: &str = "name=shop\nconnector.class=io.debezium.connector.mariadb.MariaDbConnector\ntopic.prefix=dbz\n\
    database.hostname=db\ndatabase.user=cdc\ndatabase.password=hunter2\ndatabase.server.id=7001\ninclude.schema.changes=false\n";
const WORKER: &str = "bootstrap.servers=a:9092, b:9092\nkey.converter=org.apache.kafka.connect.json.JsonConverter\n\
    value.converter=org.apache.kafka.connect.json.JsonConverter\nvalue.converter.schemas.enable=false\n";

fn begin(connector: &str, worker: Option<&str>, offsets: Option<&[u8]>) -> Result<Takeover, TakeoverError> {
    let parse = |text: &str| ConnectorSettings::parse(text.as_bytes(), "file");
    Takeover::new(
        parse(connector)?,
        worker.map(parse).transpose()?,
        offsets,
        SpecNames::default(),
    )
}

fn catalog() -> SourceCatalog {
    let entry = |name: &&str| CatalogEntry {
        name: (*name).to_owned(),
        columns: ["id", "Region", "secret"].map(String::from).to_vec(),
        ..CatalogEntry::default()
    };
    let database =
        |name: &str, tables: &[&str]| (name.to_owned(), tables.iter().map(entry).collect::<Vec<_>>());
    SourceCatalog::from([
        database("crm", &["People"]),
        database("shop", &["items", "orders_1", "orders_2"]),
    ])
}

/// The spec of the MariaDB connector with further settings, and the settings that are not honoured.
fn translated(more: &str) -> (ProjectSpec, Vec<String>) {
    let takeover = begin(&format!("{MARIADB}{more}"), Some(WORKER), Some(OFFSET_FILE)).unwrap();
    let commands = takeover.commands.clone();
    let (spec, differences) = takeover.finish(&catalog()).unwrap();
    assert!(!format!("{spec:?} {differences:?} {commands:?}").contains("hunter2"));
    let printed = crate::spec::print_spec(&spec).unwrap();
    assert_eq!(
        crate::parse_spec(printed.as_bytes(), "spec.yaml").unwrap().kafka,
        spec.kafka
    );
    (
        spec,
        differences
            .into_iter()
            .map(|difference| difference.setting)
            .collect(),
    )
}

fn start(connector: &str, offsets: &[u8]) -> Result<String, TakeoverError> {
    begin(connector, None, Some(offsets)).map(|takeover| takeover.spec.start_position)
}

fn answer(prefix: &str, offset: &str) -> Vec<u8> {
    format!(r#"{{"offsets":[{{"partition":{{"server":"{prefix}"}},"offset":{offset}}}]}}"#).into_bytes()
}

#[test]
fn every_form_of_configuration_is_read() {
    let flat = serde_json::from_str::<serde_json::Value>(REST).unwrap()["config"].to_string();
    let strimzi = "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaConnector\nmetadata: {name: pg}\nspec:\n  \
        class: io.debezium.connector.postgresql.PostgresConnector\n  config:\n    topic.prefix: pg\n    database.port: 33097\n    \
        database.hostname: 127.0.0.1\n    database.user: postgres\n    database.dbname: postgres\n    \
        database.password: ${secrets:ns/db:password}\n";
    let properties = "# a comment \\\nname pg\nconnector.class : Postgres\\\n   Connector\ntopic.prefix=\\u0070g\r\n\
        database.hostname=127.0.0.1\ndatabase.port=33097\ndatabase.user=postgres\ndatabase.dbname=postgres";
    for text in [REST, flat.as_str(), strimzi, properties] {
        let takeover = begin(text, Some(WORKER), Some(OFFSET_FILE)).unwrap();
        assert_eq!(takeover.spec.name, "pg");
        assert_eq!(
            takeover.spec.start_position,
            "slot=debezium publication=dbz_publication lsn=0/1521028"
        );
        assert_eq!(
            takeover.commands,
            [
                "omsnode datasource create pg-source --kind postgres --host 127.0.0.1 --port 33097 --user postgres --database postgres",
                "omsnode datasource create pg-kafka --kind kafka --host a:9092,b:9092"
            ]
        );
    }
}

#[test]
fn every_form_of_offset_is_read() {
    let key = r#"["shop",{"server":"dbz"}]"#;
    let dump = format!(
        "{key}\t{{\"file\":\"old.1\",\"pos\":4}}\nPartition:3\t{key}\t{MARIADB_OFFSET}\n\
         [\"other\",{{\"server\":\"dbz\"}}]|null\nProcessed a total of 3 messages\n"
    );
    let kcat = serde_json::json!({"topic": "offsets", "key": key, "payload": MARIADB_OFFSET}).to_string();
    for offsets in [
        OFFSET_FILE.to_vec(),
        answer("dbz", MARIADB_OFFSET),
        dump.into_bytes(),
        kcat.into_bytes(),
    ] {
        assert_eq!(start(MARIADB, &offsets).unwrap(), MARIADB_START);
    }
    let deleted = format!("{key}\t{MARIADB_OFFSET}\n{key}\tnull");
    let cut = format!("{key}\t{MARIADB_OFFSET}\n{key}\t{{\"file\":");
    for offsets in [
        "",
        r#"{"offsets":[]}"#,
        r#"{"error_code":404}"#,
        MARIADB_OFFSET,
        deleted.as_str(),
        cut.as_str(),
    ] {
        assert!(start(MARIADB, offsets.as_bytes()).is_err(), "{offsets}");
    }
    for length in 0..OFFSET_FILE.len() {
        assert!(start(MARIADB, &OFFSET_FILE[..length]).is_err(), "{length}");
    }
}

#[test]
fn only_safe_offsets_are_a_start() {
    let of_binlog = |members: &str| {
        start(
            MARIADB,
            &answer("dbz", &format!(r#"{{"file":"b.1","pos":9{members}}}"#)),
        )
    };
    assert_eq!(of_binlog("").unwrap(), "resume=b.1:9");
    assert_eq!(
        of_binlog(r#","gtids":"0-2-9,0-7-5,1-2-3""#).unwrap(),
        "resume=b.1:9 gtids=0-2-9,1-2-3"
    );
    let of_mysql = r#"{"ts_sec":1798619168,"file":"binlog.000001","pos":3054,"gtids":"733c454b-042a-11f2-ab7c-02fc00000001:1-8","row":8,"server_id":127854,"event":2}"#;
    assert_eq!(
        start(MARIADB, &answer("dbz", of_mysql)).unwrap(),
        "resume=binlog.000001:3054 gtids=733c454b-042a-11f2-ab7c-02fc00000001:1-8"
    );
    for unfinished in [
        r#","snapshot":true"#,
        r#","snapshot":"INITIAL","snapshot_completed":false"#,
        r#","incremental_snapshot_collections":"[{}]""#,
    ] {
        assert!(of_binlog(unfinished).is_err(), "{unfinished}");
    }
    assert_eq!(
        start(REST, &answer("pg", AFTER_SNAPSHOT)).unwrap(),
        "slot=debezium publication=dbz_publication"
    );
    assert!(start(REST, &answer("pg", MARIADB_OFFSET)).is_err());
    assert!(start(MARIADB, &answer("dbz", AFTER_SNAPSHOT)).is_err());
    assert!(begin(MARIADB, None, None).unwrap().spec.steps.unwrap().full);
}

#[test]
fn settings_reach_the_spec() {
    let (spec, differences) = translated(
        "decimal.handling.mode=String\ntombstones.on.delete=false\nskipped.operations=d\nheartbeat.interval.ms=1500\n\
         topic.creation.default.partitions=5\ntopic.creation.default.replication.factor=-1\n\
         topic.creation.default.cleanup.policy=compact\nproducer.override.compression.type=lz4\n\
         key.converter.schemas.enable=false",
    );
    assert!(differences.is_empty(), "{differences:?}");
    assert!(!spec.steps.unwrap().full && !spec.incremental.unwrap().dml.unwrap().delete);
    let kafka = spec.kafka.unwrap();
    assert_eq!(
        (kafka.dialect(), kafka.tombstones(), kafka.compression()),
        (
            MessageDialect::Debezium3,
            Tombstones::None,
            MessageCompression::Lz4
        )
    );
    assert_eq!(
        (kafka.heartbeat_seconds, kafka.partitions, kafka.replication),
        (2, 5, 0)
    );
    assert_eq!(
        (kafka.topic.as_str(), kafka.topic_config[0].name.as_str()),
        ("", "cleanup.policy")
    );
    let options = kafka.debezium.unwrap();
    assert_eq!(options.decimal_handling(), DecimalHandling::String);
    // Kafka Connect ignores a converter's setting where its class is not named.
    assert!(options.send_truncates && options.value_without_schema && !options.key_without_schema);

    let avro = ["key", "value"].map(|part| {
        format!(
            "{part}.converter=io.confluent.connect.avro.AvroConverter\n{part}.converter.schema.registry.url=https://u:hunter2@r:8081,https://s\n"
        )
    });
    let kafka = translated(&avro.concat()).0.kafka.unwrap();
    assert_eq!(
        (kafka.encoding(), kafka.registry.as_str()),
        (MessageEncoding::Avro, "https://r:8081")
    );
}

#[test]
fn flattening_is_translated_in_both_spellings() {
    use DeleteHandling as D;
    let flattened = |own: &[&str]| {
        let lines: Vec<String> = own.iter().map(|line| format!("transforms.u.{line}")).collect();
        let (spec, differences) = translated(&format!(
            "database.include.list=shop\nskipped.operations=none\ntransforms=u\n\
             transforms.u.type=io.debezium.transforms.ExtractNewRecordState\n{}",
            lines.join("\n")
        ));
        let options = spec.kafka.unwrap().debezium.unwrap();
        assert!(!options.send_truncates);
        (options.flatten.unwrap(), differences)
    };
    let (flatten, differences) = flattened(&[
        "delete.tombstone.handling.mode=rewrite",
        "add.fields=op, table:t",
        "add.fields.prefix=",
        "add.headers=db",
        "route.by.field=region",
    ]);
    assert_eq!(differences, ["transforms.u.route.by.field"]);
    assert_eq!((flatten.enabled, flatten.deletes()), (true, D::Rewrite));
    assert_eq!(
        [flatten.add_fields.join(" "), flatten.add_headers.join(" ")],
        ["op table:t", "db"]
    );
    assert_eq!([flatten.fields_prefix, flatten.headers_prefix], ["none", ""]);
    for (older, drops_tombstones, expected) in [
        ("drop", true, D::Drop),
        ("drop", false, D::DeleteToTombstone),
        ("none", true, D::Tombstone),
        ("rewrite", true, D::Rewrite),
        ("rewrite", false, D::RewriteWithTombstone),
    ] {
        let own = [
            format!("delete.handling.mode={older}"),
            format!("drop.tombstones={drops_tombstones}"),
        ];
        let (flatten, differences) = flattened(&[own[0].as_str(), own[1].as_str()]);
        assert_eq!(flatten.deletes(), expected);
        assert_eq!(differences, ["transforms.u"]);
    }
}

#[test]
fn what_is_not_honoured_is_named() {
    let (spec, differences) = translated(
        "include.query=true\nmy.token=hunter2\nerrors.tolerance=NONE\ninclude.schema.changes=true\n\
         transforms=unwrap\ntransforms.unwrap.type=io.debezium.transforms.outbox.EventRouter\n\
         column.mask.hash.SHA-256.with.salt.hunter2=shop.items.secret\ndatabase.include.list=shop,gone",
    );
    let named = [
        "column.mask.hash.SHA-256",
        "database.include.list",
        "include.query",
        "include.schema.changes",
        "my.token",
        "transforms.unwrap",
    ];
    assert_eq!(differences, named);
    assert_eq!(spec.databases[0].tables[0].omit_columns, ["secret"]);
    let (_, unknown) = begin(MARIADB, None, None).unwrap().finish(&catalog()).unwrap();
    let unknown: Vec<&str> = unknown
        .iter()
        .map(|difference| difference.setting.as_str())
        .collect();
    assert_eq!(unknown, ["key.converter", "value.converter"]);
    for refused in [
        "table.include.list=(?!shop).*",
        "table.include.list=${env:TABLES}",
        "table.whitelist=shop.items",
        "decimal.handling.mode=exact",
        "skipped.operations=c,u,d",
        "connector.class=io.debezium.connector.oracle.OracleConnector",
    ] {
        assert!(
            begin(&format!("{MARIADB}{refused}"), None, None).is_err(),
            "{refused}"
        );
    }
}

#[test]
fn patterns_select_now_and_later() {
    let rules = |more: &str| {
        let (spec, differences) = translated(more);
        assert!(differences.is_empty(), "{more}: {differences:?}");
        let rules = spec.rules.unwrap();
        format!("{} - {}", rules.include.join(" "), rules.exclude.join(" "))
    };
    assert_eq!(rules(""), "*.* - ");
    assert_eq!(rules("database.exclude.list=crm"), "*.* - crm.*");
    assert_eq!(
        rules(r"table.include.list=shop\\.orders_\\d, crm.People"),
        "shop.orders_[0-9] crm.People - "
    );
    assert_eq!(
        rules("database.include.list=shop\ntable.exclude.list=shop.orders_(.*)"),
        "shop.* - shop.orders_*"
    );

    // Wildcards cannot ignore case or repeat a set.
    for list in ["crm.peo.*,shop.items", "crm.people,shop.[a-z]+"] {
        let (spec, differences) = translated(&format!("table.include.list={list}"));
        assert_eq!(differences, ["table.include.list"]);
        let tables: Vec<&str> = spec
            .databases
            .iter()
            .flat_map(|d| &d.tables)
            .map(|t| t.name.as_str())
            .collect();
        assert_eq!(tables, ["People", "items"]);
    }
    let (spec, differences) = translated("database.include.list=SHOP\ntable.exclude.list=shop.items");
    assert!(differences.is_empty() && spec.databases[0].is_whole());
    assert_eq!(spec.databases[0].exclude, ["items"]);
    let nothing = begin(&format!("{MARIADB}table.include.list=no.such"), None, None).unwrap();
    assert!(nothing.finish(&catalog()).is_err());
}

#[test]
fn an_include_list_of_all_present_columns_hides_later_ones() {
    let (spec, _) = translated(
        "database.include.list=shop\ncolumn.include.list=shop.items.(id|region|secret),shop.orders_.*",
    );

    let shop = &spec.databases[0];
    assert!(shop.all_tables && shop.tables.len() == 1, "{shop:?}");
    assert_eq!(shop.tables[0].name, "items");
    assert_eq!(shop.tables[0].columns, ["id", "Region", "secret"]);
}

#[test]
fn columns_keys_and_routes_are_resolved() {
    let (spec, differences) = translated(
        "database.include.list=shop\ncolumn.exclude.list=.*[.]SECRET\nmessage.key.columns=(.*).items:region,id\n\
         transforms=r\ntransforms.r.type=org.apache.kafka.connect.transforms.RegexRouter\n\
         transforms.r.regex=dbz.shop.(.*)\ntransforms.r.replacement=$1_cdc",
    );
    assert_eq!(differences, ["column.exclude.list"]);
    let shop = &spec.databases[0];
    assert!(
        shop.all_tables && shop.tables.len() == 3 && shop.tables.iter().all(|t| t.omit_columns == ["secret"])
    );
    let kafka = spec.kafka.unwrap();
    assert_eq!(
        (kafka.topic.as_str(), kafka.topics[0].tables.as_str()),
        ("${table}_cdc", "`shop`.`items`")
    );
    assert_eq!(kafka.topics[0].key_columns, ["Region", "id"]);

    let (spec, differences) = translated(
        "transforms=r\ntransforms.r.type=io.debezium.transforms.ByLogicalTableRouter\n\
         transforms.r.topic.regex=(.*)orders_.*\ntransforms.r.topic.replacement=$1orders",
    );
    assert_eq!(differences, ["transforms", "transforms.r"]);
    let topics: Vec<String> = spec
        .kafka
        .unwrap()
        .topics
        .into_iter()
        .map(|rule| rule.topic)
        .collect();
    assert_eq!(topics, ["dbz.shop.orders"; 2]);
}
