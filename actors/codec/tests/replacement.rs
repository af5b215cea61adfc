//! Substitutes for invalid values, in every format.

use oms_codec::{Change, ChangeMetadata, Dialect, Encoder, Encoding, Format, MessageSettings};
use oms_core::{ColumnType, Row, RowBuilder, Value};

use crate::bed::{plan, settings, table};

fn all_settings() -> Vec<MessageSettings> {
    use Format as F;
    let upstream = |format: Format| MessageSettings {
        dialect: Dialect::Upstream,
        ..settings(format)
    };
    let avro = MessageSettings {
        encoding: Encoding::Avro,
        ..upstream(F::Debezium)
    };
    let formats = [
        F::Default,
        F::DefaultWithSchema,
        F::Canal,
        F::DataworksV2,
        F::Shareplex,
        F::Debezium,
        F::DebeziumFlatten,
        F::DebeziumSmt,
        F::Maxwell,
    ];
    let mut all = Vec::from(formats.map(settings));
    all.extend([F::Debezium, F::Canal, F::Maxwell].map(upstream));
    all.push(avro);
    all
}

fn row(id: &[u8], v: Value<'_>, w: Value<'_>) -> Row {
    RowBuilder::build([Value::Text(id), v, w].into_iter()).unwrap()
}

#[test]
fn only_invalid_values_outside_the_key_are_replaced() {
    let text = ColumnType::VarChar {
        length: 9,
        charset: "utf8mb4".into(),
        collation: "utf8mb4_bin".into(),
    };
    let mut schema = table(
        "t",
        &[("id", text.clone()), ("v", text.clone()), ("w", text)],
        &["id"],
    );
    std::sync::Arc::make_mut(&mut schema).columns[2].nullable = false;
    let (bad, good) = (Value::Text(b"\xff"), Value::Text(b"ok"));
    let (invalid, valid) = (row(b"1", bad, bad), row(b"1", good, good));
    let substituted = row(b"1", Value::Null, Value::Text(b""));
    let metadata = ChangeMetadata::default();
    for settings in all_settings() {
        let table = &plan(&schema, &settings);
        let encoder = Encoder::new(settings.clone()).unwrap();
        let insert = |after| Change::Insert { table, after };
        let correction = |before| Change::Update {
            table,
            before,
            after: &valid,
        };
        assert!(
            encoder
                .encode(&insert(&invalid), &metadata, &mut Vec::new())
                .is_err()
        );
        for (change, like, header) in [
            (insert(&invalid), insert(&substituted), "oms-invalid-columns"),
            (
                correction(&invalid),
                correction(&substituted),
                "oms-invalid-old-columns",
            ),
        ] {
            let (mut found, mut wanted) = (Vec::new(), Vec::new());
            let (outcome, headers) = encoder.encode_replacing(&change, &metadata, &mut found).unwrap();
            assert_eq!(outcome, encoder.encode(&like, &metadata, &mut wanted).unwrap());
            assert_eq!(
                (found, headers),
                (wanted, vec![(header, "v,w".to_owned())]),
                "{settings:?}"
            );
        }
        let after = &row(b"\xff", good, good);
        let refused = encoder.encode_replacing(&Change::Insert { table, after }, &metadata, &mut Vec::new());
        assert_eq!(refused.unwrap_err().invalid_column().unwrap(), "id");
    }
}
