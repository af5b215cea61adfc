//! Tests that each format names the values that it changes, and that the default format changes none.

use std::sync::Arc;

use oms_codec::{
    Change, ChangeMetadata, DbType, DebeziumSettings, DecimalMode, Dialect, Encoder, Format, MessageSettings,
    TimeMode, ValueLoss,
};
use oms_core::{
    CivilDate, ColumnDeclaration, ColumnDefault, ColumnType, Duration, PostgresColumn, PostgresType,
    TableSchema, Value,
};

use crate::bed::{date_time, decimal, due, extreme, int, kinds, ordinary, plan, row, table, varchar};

/// `POINT(1 2)` with the SRID 4326.
const LOCATED_POINT: &[u8] = b"\xe6\x10\0\0\x01\x01\0\0\0\0\0\0\0\0\0\xf0\x3f\0\0\0\0\0\0\0\x40";

fn dialect(format: Format, dialect: Dialect) -> MessageSettings {
    MessageSettings {
        dialect,
        ..MessageSettings::new(format, DbType::Mysql)
    }
}

fn debezium_3(change: impl FnOnce(&mut DebeziumSettings)) -> MessageSettings {
    let mut settings = dialect(Format::Debezium, Dialect::Debezium3);
    change(&mut settings.debezium);
    settings
}

fn one_column(ty: ColumnType, declared: ColumnDeclaration) -> Arc<TableSchema> {
    let mut schema = TableSchema::clone(&table("t", &[("c", ty)], &[]));
    schema.columns[0].declared = declared;
    Arc::new(schema)
}

/// The losses of the values of a column.
fn losses<const N: usize>(
    settings: &MessageSettings,
    schema: &Arc<TableSchema>,
    values: [Value<'_>; N],
) -> [Option<ValueLoss>; N] {
    let plan = plan(schema, settings);
    values.map(|value| plan.lost_value(&row(&[value])).map(|(_, loss)| loss))
}

#[test]
fn a_changed_value_is_named_and_a_kept_one_is_not() {
    use ValueLoss as L;

    let oms = |format| dialect(format, Dialect::Oms);
    let upstream = |format| dialect(format, Dialect::Upstream);
    let usual = debezium_3(|_| ());
    let with_times = |times| debezium_3(|settings| settings.times = times);
    let date = |year, month| Value::Date(CivilDate { year, month, day: 1 });
    let at = |year, micros| Value::DateTime(date_time((year, 1, 1), (0, 0, 0), micros));
    let hours = |hours: i64| Value::Time(Duration(hours * 3_600_000_000));
    let precise = ColumnType::DateTime { fraction: 6 };
    let time = ColumnType::Time { fraction: 0 };
    let point = ColumnType::Geometry { kind: "point".into() };

    let cases = [
        (
            oms(Format::Debezium),
            precise.clone(),
            at(2024, 1),
            due(),
            L::Microseconds,
        ),
        (
            oms(Format::DebeziumSmt),
            precise.clone(),
            at(2024, 1),
            due(),
            L::Microseconds,
        ),
        (
            oms(Format::Canal),
            point.clone(),
            Value::Geometry(LOCATED_POINT),
            ordinary()[28],
            L::Srid,
        ),
        (
            upstream(Format::Maxwell),
            point,
            Value::Geometry(LOCATED_POINT),
            ordinary()[28],
            L::Srid,
        ),
        (
            upstream(Format::Maxwell),
            ColumnType::Json,
            Value::Json("null"),
            Value::Json("1"),
            L::SentAsNull,
        ),
        (
            upstream(Format::Debezium),
            ColumnType::Date,
            date(2024, 0),
            date(1, 1),
            L::InvalidDate,
        ),
        (
            upstream(Format::Debezium),
            int(8, true),
            Value::UInt(1 << 63),
            Value::UInt(1),
            L::UnsignedAsNegative,
        ),
        (
            usual.clone(),
            int(8, true),
            Value::UInt(1 << 63),
            Value::UInt(1),
            L::UnsignedAsNegative,
        ),
        (
            usual.clone(),
            ColumnType::Date,
            date(99, 1),
            date(100, 1),
            L::EarlyYear,
        ),
        (
            usual.clone(),
            ColumnType::Year,
            Value::Year(0),
            Value::Year(2024),
            L::EarlyYear,
        ),
        (
            usual,
            ColumnType::Timestamp { fraction: 0 },
            Value::Timestamp(0),
            Value::Timestamp(1),
            L::InvalidDate,
        ),
        (
            with_times(TimeMode::Connect),
            precise.clone(),
            at(2024, 1),
            due(),
            L::Microseconds,
        ),
        (
            with_times(TimeMode::Connect),
            time.clone(),
            hours(-1),
            hours(24),
            L::TimeOutsideDay,
        ),
        (
            with_times(TimeMode::IsoString),
            time,
            hours(24),
            hours(23),
            L::EndOfDay,
        ),
        (
            with_times(TimeMode::Nanoseconds),
            precise,
            at(9999, 0),
            due(),
            L::NanosecondOverflow,
        ),
        (
            debezium_3(|settings| settings.decimals = DecimalMode::Double),
            decimal(20, 2),
            Value::Decimal("123456789012345678.91"),
            Value::Decimal("-0.10"),
            L::DecimalAsDouble,
        ),
    ];
    for (settings, ty, changed, kept, loss) in cases {
        let schema = one_column(ty, ColumnDeclaration::default());
        let is_refused_beforehand = plan(&schema, &settings).lossy_columns().eq([("c", loss)]);

        assert_eq!(
            losses(&settings, &schema, [changed, kept, Value::Null]),
            [Some(loss), None, None]
        );
        assert_eq!(is_refused_beforehand, loss.is_ordinary(), "{loss:?}");
    }
}

#[test]
fn null_is_lost_where_the_default_takes_its_place() {
    let declared = ColumnDeclaration {
        default: Some(ColumnDefault::Literal("7".to_owned())),
        ..Default::default()
    };
    let schema = one_column(int(4, false), declared);
    let values = [Value::Null, Value::Int(7)];

    let keeping = debezium_3(|settings| settings.keep_nulls = true);
    assert_eq!(
        losses(&debezium_3(|_| ()), &schema, values),
        [Some(ValueLoss::NullAsDefault), None]
    );
    assert_eq!(losses(&keeping, &schema, values), [None, None]);
}

#[test]
fn the_text_of_postgres_is_judged_by_its_type() {
    let settings = MessageSettings {
        db_type: DbType::Postgresql,
        ..debezium_3(|_| ())
    };

    for (name, is_array, changed, kept, loss) in [
        (
            "interval",
            false,
            "P1M",
            "P1DT-2H0.5S",
            ValueLoss::IntervalAsNumber,
        ),
        (
            "interval",
            true,
            "{PT1S,P1Y}",
            "{PT1S,NULL}",
            ValueLoss::IntervalAsNumber,
        ),
        (
            "timetz",
            false,
            "10:00:00+02",
            "10:00:00+00",
            ValueLoss::ZoneOffset,
        ),
        ("varbit", false, "010", "10", ValueLoss::LeadingZeroBits),
        ("numeric", false, "NaN", "1.5", ValueLoss::OutsideSchema),
        ("int4", true, "{{1},{2}}", "{1,2}", ValueLoss::OutsideSchema),
    ] {
        let ty = PostgresType {
            is_array,
            ..PostgresType::built_in(name, -1)
        };
        let declared = ColumnDeclaration {
            postgres: Some(Box::new(PostgresColumn {
                ty,
                ..Default::default()
            })),
            ..Default::default()
        };
        let schema = one_column(varchar("utf8mb4"), declared);
        let values = [changed, kept].map(|text| Value::Text(text.as_bytes()));

        assert_eq!(losses(&settings, &schema, values), [Some(loss), None], "{name}");
    }
}

#[test]
fn the_default_format_changes_no_value() {
    for format in [Format::Default, Format::DefaultWithSchema] {
        let settings = dialect(format, Dialect::Oms);
        let table = &plan(&kinds(), &settings);
        let mut values = extreme();
        values[28] = Value::Geometry(LOCATED_POINT);
        let after = &row(&values);

        let mut message = Vec::new();
        let encoder = Encoder::new(settings).unwrap();
        let _ = encoder
            .encode(
                &Change::Insert { table, after },
                &ChangeMetadata::default(),
                &mut message,
            )
            .unwrap();

        assert_eq!(table.lost_value(after), None);
        assert_eq!(table.lossy_columns().count(), 0);
        // The bytes 01, 01000020 (a point with an SRID), E6100000, and the coordinates.
        assert!(
            String::from_utf8(message)
                .unwrap()
                .contains(r#""ge":"AQEAACDmEAAAAAAAAAAA8D8AAAAAAAAAQA==""#)
        );
    }
}
