//! Translates the settings that shape messages and topics.

use oms_proto::v1::{
    BigintUnsignedHandling, BinaryHandling, DebeziumOptions, DecimalHandling, DmlSelection, IntervalHandling,
    KafkaOptions, MessageCompression, MessageDialect, MessageEncoding, MessageFormat, TimePrecision,
    Tombstones, TopicSetting,
};

use super::{ConnectorSettings, TakeoverError};

const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const AVRO_CONVERTER: &str = "io.confluent.connect.avro.AvroConverter";
const TOPIC_DEFAULTS: &str = "topic.creation.default.";

/// The converter of keys or values.
#[derive(Default)]
struct ConverterSettings {
    without_schema: bool,
    keep_nulls: bool,
    /// Empty: JSON.
    registry: String,
}

/// The `kafka` section, without topic names and keys.
pub(super) fn options(
    settings: &mut ConnectorSettings,
    mut worker: Option<&mut ConnectorSettings>,
    prefix: &str,
) -> Result<KafkaOptions, TakeoverError> {
    let key = converter(settings, worker.as_deref_mut(), "key.converter")?;
    let value = converter(settings, worker.as_deref_mut(), "value.converter")?;
    let is_avro = !value.registry.is_empty();
    if key.registry != value.registry {
        settings.differs(
            "key.converter",
            "keys get the encoding and the registry of values, so their bytes and partitions change",
        );
    }
    let placeholder = settings
        .take("unavailable.value.placeholder")?
        .unwrap_or_default();
    if placeholder.starts_with("hex:") {
        settings.differs(
            "unavailable.value.placeholder",
            "the placeholder is sent as text, and not decoded",
        );
    }
    for name in ["schema.name.adjustment.mode", "field.name.adjustment.mode"] {
        let mode = settings.take(name)?.unwrap_or_else(|| "none".to_owned());
        if mode != "none" && !(is_avro && mode == "avro") {
            settings.differs(
                name,
                "names with other characters than ASCII letters, digits and `_` are spelled differently; keys with such names move to other partitions",
            );
        }
    }
    let mut kafka = KafkaOptions {
        format: MessageFormat::Debezium as i32,
        dialect: MessageDialect::Debezium3 as i32,
        heartbeat_seconds: settings.number("heartbeat.interval.ms")?.div_ceil(1000),
        debezium: Some(DebeziumOptions {
            topic_prefix: prefix.to_owned(),
            transaction_metadata: settings.flag("provide.transaction.metadata")? == Some(true),
            unavailable_value: placeholder,
            key_without_schema: key.without_schema && !is_avro,
            value_without_schema: value.without_schema,
            keep_nulls: value.keep_nulls,
            keep_early_years: settings.flag("enable.time.adjuster")? == Some(false),
            ..value_modes(settings)?
        }),
        registry: value.registry,
        ..KafkaOptions::default()
    };
    if is_avro {
        kafka.set_encoding(MessageEncoding::Avro);
    }
    if settings.flag("tombstones.on.delete")? == Some(false) {
        kafka.set_tombstones(Tombstones::None);
    }
    topic_creation(settings, &mut kafka)?;
    producer(settings, worker, &mut kafka)?;
    Ok(kafka)
}

fn value_modes(settings: &mut ConnectorSettings) -> Result<DebeziumOptions, TakeoverError> {
    let decimals = [
        ("precise", DecimalHandling::Precise),
        ("double", DecimalHandling::Double),
        ("string", DecimalHandling::String),
    ];
    let times = [
        ("adaptive", TimePrecision::Adaptive),
        (
            "adaptive_time_microseconds",
            TimePrecision::AdaptiveTimeMicroseconds,
        ),
        ("connect", TimePrecision::Connect),
        ("isostring", TimePrecision::Isostring),
        ("microseconds", TimePrecision::Microseconds),
        ("nanoseconds", TimePrecision::Nanoseconds),
    ];
    let bigints = [
        ("long", BigintUnsignedHandling::Long),
        ("precise", BigintUnsignedHandling::Precise),
    ];
    let binaries = [
        ("bytes", BinaryHandling::Bytes),
        ("base64", BinaryHandling::Base64),
        ("base64-url-safe", BinaryHandling::Base64UrlSafe),
        ("hex", BinaryHandling::Hex),
    ];
    let intervals = [
        ("numeric", IntervalHandling::Numeric),
        ("string", IntervalHandling::String),
    ];
    Ok(DebeziumOptions {
        decimal_handling: settings
            .choice("decimal.handling.mode", &decimals)?
            .map_or(0, i32::from),
        time_precision: settings
            .choice("time.precision.mode", &times)?
            .map_or(0, i32::from),
        bigint_unsigned_handling: settings
            .choice("bigint.unsigned.handling.mode", &bigints)?
            .map_or(0, i32::from),
        binary_handling: settings
            .choice("binary.handling.mode", &binaries)?
            .map_or(0, i32::from),
        interval_handling: settings
            .choice("interval.handling.mode", &intervals)?
            .map_or(0, i32::from),
        ..DebeziumOptions::default()
    })
}

/// Translates `skipped.operations`. `None`: all changes of rows are sent.
pub(super) fn operations(
    settings: &mut ConnectorSettings,
    kafka: &mut KafkaOptions,
) -> Result<Option<DmlSelection>, TakeoverError> {
    let listed = settings
        .take("skipped.operations")?
        .unwrap_or_else(|| "t".to_owned());
    let skipped: Vec<&str> = listed.split(',').map(str::trim).collect();
    if !skipped
        .iter()
        .all(|word| ["c", "u", "d", "t", "r", "none"].contains(word))
    {
        return Err(TakeoverError(
            "`skipped.operations` is not `none` or a list of c, u, d and t".to_owned(),
        ));
    }
    if let Some(options) = &mut kafka.debezium {
        options.send_truncates = !skipped.contains(&"t");
    }
    match ["c", "u", "d"].map(|word| !skipped.contains(&word)) {
        [true, true, true] => Ok(None),
        [false, false, false] => Err(TakeoverError(
            "`skipped.operations` skips every change of a row".to_owned(),
        )),
        [insert, update, delete] => Ok(Some(DmlSelection {
            insert,
            update,
            delete,
        })),
    }
}

/// As in Kafka Connect, a converter's settings count only where its class is named.
fn converter(
    settings: &mut ConnectorSettings,
    worker: Option<&mut ConnectorSettings>,
    name: &str,
) -> Result<ConverterSettings, TakeoverError> {
    let mut differences = Vec::new();
    let mut found = converter_in(settings, name, &mut differences)?;
    settings.discard(&format!("{name}."));
    if found.is_none()
        && let Some(worker) = worker
    {
        found = converter_in(worker, name, &mut differences)?;
    }
    if found.is_none() {
        settings.differs(
            name,
            "the worker chooses it, and its choice is not known: JSON with schemas is assumed. With another converter, messages and partitions change; give the worker's configuration with --worker",
        );
    }
    for (setting, effect) in differences {
        settings.differs(&setting, effect);
    }
    Ok(found.unwrap_or_default())
}

fn converter_in(
    owner: &mut ConnectorSettings,
    name: &str,
    differences: &mut Vec<(String, &'static str)>,
) -> Result<Option<ConverterSettings>, TakeoverError> {
    let Some(class) = owner.take(name)? else {
        return Ok(None);
    };
    let mut found = ConverterSettings::default();
    let has_schemas = owner.flag(&format!("{name}.schemas.enable"))?;
    if [JSON_CONVERTER, "JsonConverter", "Json"].contains(&class.as_str()) {
        found.without_schema = has_schemas == Some(false);
        found.keep_nulls = owner.flag(&format!("{name}.replace.null.with.default"))? == Some(false);
        let setting = format!("{name}.decimal.format");
        if owner.choice(&setting, &[("base64", false), ("numeric", true)])? == Some(true) {
            differences.push((setting, "precise decimals are Base64 text, not JSON numbers"));
        }
        owner.discard(&format!("{name}.schemas.cache.size"));
    } else if class == AVRO_CONVERTER {
        let setting = format!("{name}.schema.registry.url");
        let addresses = owner.take(&setting)?;
        let addresses =
            addresses.ok_or_else(|| TakeoverError(format!("the configuration has no `{setting}`")))?;
        found.registry = without_login(&addresses);
        // The registry's login belongs to the data source.
        owner.discard(&format!("{name}.basic.auth."));
        owner.discard(&format!("{name}.schema.registry."));
    } else {
        differences.push((
            name.to_owned(),
            "only Kafka's JsonConverter and Confluent's AvroConverter can be replaced: the spec writes JSON with schemas, so messages and partitions change",
        ));
        return Ok(Some(found));
    }
    for setting in owner.names(&format!("{name}.")) {
        differences.push((
            setting,
            "this setting of the converter is not applied; messages are as with its default",
        ));
    }
    Ok(Some(found))
}

/// The first of a list of URLs, without user and password.
fn without_login(addresses: &str) -> String {
    let (scheme, rest) = addresses.split_once("://").unwrap_or(("http", addresses));
    let rest = rest.split(",http").next().unwrap_or_default();
    let rest = rest.rsplit('@').next().unwrap_or_default();
    format!("{scheme}://{}", rest.split(',').next().unwrap_or_default().trim())
}

fn topic_creation(settings: &mut ConnectorSettings, kafka: &mut KafkaOptions) -> Result<(), TakeoverError> {
    kafka.partitions = settings.number("topic.creation.default.partitions")?;
    kafka.replication = settings.number("topic.creation.default.replication.factor")?;
    for setting in settings.names(TOPIC_DEFAULTS) {
        let name = setting.trim_start_matches(TOPIC_DEFAULTS).to_owned();
        if let Some(value) = settings.take(&setting)?
            && name != "include"
            && name != "exclude"
        {
            kafka.topic_config.push(TopicSetting { name, value });
        }
    }
    if settings.take("topic.creation.groups")?.is_some() {
        settings.differs(
            "topic.creation.groups",
            "existing topics stay as they are; new ones get the settings of the default group",
        );
    }
    settings.discard("topic.creation.");
    Ok(())
}

/// Takes a setting of the producer: the connector's override, or else the worker's.
pub(super) fn producer_setting(
    settings: &mut ConnectorSettings,
    worker: Option<&mut ConnectorSettings>,
    name: &str,
) -> Result<Option<String>, TakeoverError> {
    match (settings.take(&format!("producer.override.{name}"))?, worker) {
        (None, Some(worker)) => worker.take(&format!("producer.{name}")),
        (own, _) => Ok(own),
    }
}

fn producer(
    settings: &mut ConnectorSettings,
    mut worker: Option<&mut ConnectorSettings>,
    kafka: &mut KafkaOptions,
) -> Result<(), TakeoverError> {
    if let Some(name) = producer_setting(settings, worker.as_deref_mut(), "compression.type")? {
        let compression = MessageCompression::from_name(&name.to_lowercase());
        kafka.set_compression(
            compression.ok_or_else(|| TakeoverError(format!("the compression {name:?} is not known")))?,
        );
    }
    let moved =
        "keys go to the partitions that Kafka's default partitioner chooses, so their order may be lost";
    for (name, usual, effect) in [
        (
            "partitioner.class",
            "org.apache.kafka.clients.producer.internals.DefaultPartitioner",
            moved,
        ),
        ("partitioner.ignore.keys", "false", moved),
        (
            "interceptor.classes",
            "",
            "interceptors are not run, so messages lack what they add",
        ),
    ] {
        if producer_setting(settings, worker.as_deref_mut(), name)?.is_some_and(|value| value != usual) {
            settings.differs(&format!("producer.{name}"), effect);
        }
    }
    Ok(())
}
