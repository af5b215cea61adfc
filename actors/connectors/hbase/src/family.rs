//! Maps a column family to a table with the columns K (row key), Q (qualifier), T (version) and V (value).

use bytes::Bytes;
use oms_core::{
    Column, ColumnType, Failure, Key, KeyPart, Row, RowBuilder, TableName, TableSchema, Value, codes,
};

use crate::connection::wire::{
    CellKey,
    messages::{self, Attribute},
};

const DEFAULT_NAMESPACE: &str = "default";
/// The lengths of K, Q and V in OBKV's usual table.
pub(crate) const LENGTHS: [u32; 3] = [1024, 256, 1 << 20];

/// A column family with the settings that matter here.
#[derive(Clone, Debug)]
pub(crate) struct Family {
    /// The table's name in OBKV: `table$family` in the database `default`, `namespace:table$family` in the others.
    pub(crate) name: TableName,
    /// The family's table, as HBase's log and `hbase:meta` name it.
    pub(crate) table: String,
    pub(crate) family: Bytes,
    pub(crate) versions: u32,
    pub(crate) min_versions: u32,
    pub(crate) ttl_seconds: Option<u32>,
    pub(crate) is_replicated: bool,
    /// The family's table writes no log, unless a client asks for one.
    pub(crate) skips_log: bool,
}

impl Family {
    pub(crate) fn all_of(schema: &messages::TableSchema) -> Vec<Self> {
        let messages::TableName { namespace, qualifier } = &schema.name;
        let table = match namespace.as_str() {
            DEFAULT_NAMESPACE => qualifier.clone(),
            _ => format!("{namespace}:{qualifier}"),
        };
        let family = |family: &messages::FamilySchema| {
            let number = |name| attribute(&family.attributes, name).and_then(|text| text.parse::<u32>().ok());
            Self {
                name: TableName::new(
                    namespace,
                    format!("{table}${}", String::from_utf8_lossy(&family.name)),
                ),
                table: table.clone(),
                family: family.name.clone(),
                versions: number("VERSIONS").unwrap_or(1),
                min_versions: number("MIN_VERSIONS").unwrap_or(0),
                ttl_seconds: number("TTL").filter(|seconds| *seconds < i32::MAX.unsigned_abs()),
                is_replicated: number("REPLICATION_SCOPE").is_some_and(|scope| scope != 0),
                skips_log: attribute(&schema.attributes, "DURABILITY") == Some("SKIP_WAL"),
            }
        };
        schema.families.iter().map(family).collect()
    }

    /// The table of the family of this name. No table has a `$` in its name.
    pub(crate) fn table_of(name: &TableName) -> messages::TableName {
        let table = name.table.split('$').next().unwrap_or_default();
        messages::TableName {
            namespace: name.database.clone(),
            qualifier: table.rsplit(':').next().unwrap_or_default().to_owned(),
        }
    }

    pub(crate) fn schema(&self) -> TableSchema {
        let column = |name: &str, ty| Column {
            name: name.to_owned(),
            ty,
            nullable: false,
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let [row, qualifier, value] = LENGTHS.map(|length| ColumnType::VarBinary { length });
        let version = ColumnType::Integer {
            bytes: 8,
            unsigned: false,
        };
        let part = |column| KeyPart {
            column: Some(column),
            prefix: None,
        };
        TableSchema {
            name: self.name.clone(),
            engine: "HBase".to_owned(),
            columns: vec![
                column("K", row),
                column("Q", qualifier),
                column("T", version),
                column("V", value),
            ]
            .into(),
            keys: vec![Key {
                name: "PRIMARY".to_owned(),
                primary: true,
                parts: (0..3).map(part).collect(),
            }],
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        }
    }
}

fn attribute<'a>(attributes: &'a [Attribute], name: &str) -> Option<&'a str> {
    let found = attributes.iter().find(|attribute| attribute.name == name)?;
    std::str::from_utf8(&found.value).ok()
}

/// A row of the values, which are those of K, Q, T and V or of the first three.
pub(crate) fn row_of<const N: usize>(values: [Value<'_>; N]) -> Result<Row, Failure> {
    RowBuilder::build(values.into_iter())
        .map_err(|e| Failure::new(codes::src::TYPE_NOT_SUPPORTED, format!("a cell: {e}")))
}

impl CellKey {
    /// The values of K, Q and T.
    pub(crate) fn values(&self) -> [Value<'_>; 3] {
        [
            Value::Bytes(&self.row),
            Value::Bytes(&self.qualifier),
            Value::Int(self.version),
        ]
    }

    /// Parses a key row of K, Q and T.
    pub(crate) fn of(key: &Row) -> Result<Self, Failure> {
        match (key.get(0), key.get(1), key.get(2)) {
            (Value::Bytes(row), Value::Bytes(qualifier), Value::Int(version)) => Ok(Self {
                row: Bytes::copy_from_slice(row),
                qualifier: Bytes::copy_from_slice(qualifier),
                version,
            }),
            _ => Err(Failure::new(
                codes::import::KEY_NOT_USABLE,
                "the primary key must be (K, Q, T)",
            )),
        }
    }
}
