//! The schema and representation that Debezium's PostgreSQL connector gives each type.

use oms_core::{PostgresType, PostgresTypeClass};

use super::scalar::ScalarForm;
use crate::{
    connect::{DECIMAL, SCALE, Schema, SchemaKind},
    debezium3::{
        DebeziumSettings, DecimalMode, IntervalMode,
        times::TimeUnit,
        values::{binary_schema, decimal_schema},
    },
};

/// Debezium's `money.fraction.digits`.
const MONEY_SCALE: usize = 2;

fn named(kind: SchemaKind, name: &str) -> Schema {
    Schema::named(kind, format!("io.debezium.{name}"), Some(1))
}

fn named_text(name: &str) -> (Schema, ScalarForm) {
    (named(SchemaKind::Text, name), ScalarForm::Text)
}

fn field(name: &str, kind: SchemaKind, optional: bool) -> (String, Schema) {
    (name.to_owned(), Schema::new(kind).optional(optional))
}

/// The mapping of a type that Debezium leaves out: PostgreSQL's text.
pub(super) fn plain_text() -> (Schema, ScalarForm) {
    (Schema::new(SchemaKind::Text), ScalarForm::Text)
}

/// Maps a type, or the elements of an array. `None` if Debezium has no mapping, or omsnode lacks Debezium's.
pub(super) fn scalar(ty: &PostgresType, settings: &DebeziumSettings) -> Option<(Schema, ScalarForm)> {
    match &ty.class {
        PostgresTypeClass::BuiltIn => built_in(ty, settings),
        PostgresTypeClass::Extension => extension(&ty.name),
        PostgresTypeClass::Enum(labels) => {
            let schema = named(SchemaKind::Text, "data.Enum").with("allowed", labels.join(","));
            Some((schema, ScalarForm::Text))
        }
        PostgresTypeClass::Other => None,
    }
}

/// Whether Debezium sends arrays of a type that it maps. It declares those of `bit`, but sends NULL.
pub(super) fn has_array_mapping(ty: &PostgresType) -> bool {
    let lacking = ["bit", "interval", "money", "name", "point", "varbit", "xml"];
    !ty.has_domain_elements
        && (ty.class != PostgresTypeClass::BuiltIn || !lacking.contains(&ty.name.as_str()))
}

/// Whether Debezium's schema of an array allows NULL elements.
pub(super) fn has_optional_elements(ty: &PostgresType) -> bool {
    let is_required = matches!(ty.class, PostgresTypeClass::Enum(_))
        || ["tsvector", "isbn", "vector", "halfvec"].contains(&ty.name.as_str());
    !is_required || !has_array_mapping(ty)
}

/// The fractional digits of a type of times.
pub(super) fn fraction(ty: &PostgresType) -> u8 {
    u8::try_from(ty.modifier).map_or(6, |digits| digits.min(6))
}

/// The digits of a `numeric`. `None` if it has any number of them.
pub(super) fn precision(ty: &PostgresType) -> Option<usize> {
    Some(usize::try_from(ty.modifier).ok()?.checked_sub(4)? >> 16)
}

fn built_in(ty: &PostgresType, settings: &DebeziumSettings) -> Option<(Schema, ScalarForm)> {
    let given = u32::try_from(ty.modifier).ok();
    // Lengths and precisions count a header of four bytes.
    let length = given.and_then(|n| n.checked_sub(4));
    let fraction = fraction(ty);
    let plain = |kind, form| (Schema::new(kind), form);
    let unit = TimeUnit::of_timestamp(settings.times, fraction);
    Some(match ty.name.as_str() {
        "bool" => plain(SchemaKind::Boolean, ScalarForm::Boolean),
        "int2" => plain(SchemaKind::Int16, ScalarForm::Integer),
        "int4" => plain(SchemaKind::Int32, ScalarForm::Integer),
        "int8" | "oid" => plain(SchemaKind::Int64, ScalarForm::Integer),
        "float4" => plain(SchemaKind::Float, ScalarForm::Float),
        "float8" => plain(SchemaKind::Double, ScalarForm::Double),
        "numeric" => numeric(length, settings.decimals),
        "money" => money(given.map_or(MONEY_SCALE, |n| n as usize), settings.decimals),
        "date" => (unit.date_schema(), ScalarForm::Date(unit)),
        "time" => {
            let unit = TimeUnit::of_time(settings.times, fraction);
            (unit.time_schema(), ScalarForm::Time(unit))
        }
        "timetz" => (named(SchemaKind::Text, "time.ZonedTime"), ScalarForm::ZonedTime),
        "timestamp" => (unit.timestamp_schema(), ScalarForm::Timestamp(unit)),
        "timestamptz" => (
            named(SchemaKind::Text, "time.ZonedTimestamp"),
            ScalarForm::ZonedTimestamp(fraction),
        ),
        "interval" => {
            let schema = match settings.intervals {
                IntervalMode::Numeric => named(SchemaKind::Int64, "time.MicroDuration"),
                IntervalMode::String => named(SchemaKind::Text, "time.Interval"),
            };
            (schema, ScalarForm::Interval(settings.intervals))
        }
        "bpchar" => plain(
            SchemaKind::Text,
            length.map_or(ScalarForm::Text, |n| ScalarForm::Padded(n as usize)),
        ),
        "varchar" | "text" | "char" | "name" | "inet" | "cidr" | "macaddr" | "macaddr8" | "int4range"
        | "int8range" | "numrange" | "tsrange" | "tstzrange" | "daterange" => plain_text(),
        "bytea" => (
            binary_schema(settings.binary),
            ScalarForm::Binary(settings.binary),
        ),
        "bit" | "varbit" if given == Some(1) => plain(SchemaKind::Boolean, ScalarForm::Boolean),
        "bit" | "varbit" => {
            let length = given.unwrap_or(i32::MAX.unsigned_abs()).to_string();
            (
                named(SchemaKind::Bytes, "data.Bits").with("length", length),
                ScalarForm::Bits,
            )
        }
        "uuid" => named_text("data.Uuid"),
        "json" | "jsonb" => named_text("data.Json"),
        "xml" => named_text("data.Xml"),
        "tsvector" => named_text("data.Tsvector"),
        "point" => {
            let fields = vec![
                field("x", SchemaKind::Double, false),
                field("y", SchemaKind::Double, false),
                field("wkb", SchemaKind::Bytes, true),
                field("srid", SchemaKind::Int32, true),
            ];
            let schema = named(SchemaKind::Struct(fields), "data.geometry.Point");
            (schema.documented("Geometry (POINT)"), ScalarForm::Point)
        }
        _ => return None,
    })
}

fn extension(name: &str) -> Option<(Schema, ScalarForm)> {
    let geometry = |noun: &'static str| {
        let fields = vec![
            field("wkb", SchemaKind::Bytes, false),
            field("srid", SchemaKind::Int32, true),
        ];
        let schema = named(SchemaKind::Struct(fields), &format!("data.geometry.{noun}"));
        (schema.documented(noun), ScalarForm::Geometry)
    };
    let vector = |kind, name: &str, is_double| {
        let schema = named(SchemaKind::Array(Box::new(Schema::new(kind))), name);
        (schema, ScalarForm::Vector { is_double })
    };
    Some(match name {
        "citext" | "isbn" => plain_text(),
        "ltree" => named_text("data.Ltree"),
        "hstore" => (named(SchemaKind::Text, "data.Json"), ScalarForm::Hstore),
        "geometry" => geometry("Geometry"),
        "geography" => geometry("Geography"),
        "vector" => vector(SchemaKind::Double, "data.DoubleVector", true),
        "halfvec" => vector(SchemaKind::Float, "data.FloatVector", false),
        _ => return None,
    })
}

fn numeric(modifier: Option<u32>, mode: DecimalMode) -> (Schema, ScalarForm) {
    let Some(modifier) = modifier else {
        let fields = vec![
            field("scale", SchemaKind::Int32, false),
            field("value", SchemaKind::Bytes, false),
        ];
        let schema = match mode {
            DecimalMode::Precise => named(SchemaKind::Struct(fields), "data.VariableScaleDecimal")
                .documented("Variable scaled decimal"),
            DecimalMode::Double | DecimalMode::String => decimal_schema(mode, 0, 0),
        };
        return (schema, ScalarForm::Decimal { mode, scale: None });
    };
    // The scale has a sign, in eleven bits. Debezium reads a negative one as a large one.
    let signed = ((modifier & 0x7ff) ^ 0x400).cast_signed() - 0x400;
    let schema = decimal_schema(
        mode,
        (modifier >> 16) + signed.min(0).unsigned_abs(),
        signed.max(0),
    );
    let scale = Some(signed.max(0).unsigned_abs() as usize);
    (schema, ScalarForm::Decimal { mode, scale })
}

/// A currency with more fractional digits than Debezium's keeps them.
fn money(stored: usize, mode: DecimalMode) -> (Schema, ScalarForm) {
    let scale = stored.max(MONEY_SCALE);
    let schema = match mode {
        DecimalMode::Precise => {
            Schema::named(SchemaKind::Bytes, DECIMAL, Some(1)).with(SCALE, scale.to_string())
        }
        DecimalMode::Double | DecimalMode::String => decimal_schema(mode, 0, 0),
    };
    (schema, ScalarForm::Money { mode, stored, scale })
}
