//! Creates tables with every type, in every form that OceanBase stores differently.

use oms_testbed::{Client, Corpus, ServerKind, TypeColumn, TypeTable};

use super::values::ValueKind;

/// A way to key and store a table.
struct TableForm {
    name: &'static str,
    /// The type of `id`, and the keys.
    id: &'static str,
    options: &'static str,
    /// The column by which a consumer finds a row.
    key: &'static str,
}

const fn form(name: &'static str, id: &'static str, options: &'static str, key: &'static str) -> TableForm {
    TableForm {
        name,
        id,
        options,
        key,
    }
}

const PARTITIONED: &str = "PARTITION BY HASH (id) PARTITIONS 3";
const HEAP: &str = "ORGANIZATION HEAP";

const FORMS: [TableForm; 8] = [
    form("plain", "INT PRIMARY KEY", "", "id"),
    form("keyless", "INT NOT NULL", "", "tag"),
    form("unique", "INT NOT NULL, UNIQUE KEY (id)", "", "id"),
    form("heap", "INT PRIMARY KEY", HEAP, "id"),
    form("partitioned", "INT PRIMARY KEY", PARTITIONED, "id"),
    form("keyless_partitioned", "INT NOT NULL", PARTITIONED, "tag"),
    form("prefix", "VARCHAR(300) NOT NULL, UNIQUE KEY (id(8))", "", "tag"),
    form(
        "second_prefix",
        "VARCHAR(300) NOT NULL, PRIMARY KEY (tag), UNIQUE KEY (id(8))",
        "",
        "tag",
    ),
];

/// The two row formats, of which CE 4.4.1 and later have both.
const ROW_FORMATS: [&str; 2] = ["MICRO_BLOCK_FORMAT_VERSION = 1", "MICRO_BLOCK_FORMAT_VERSION = 2"];

/// A table whose rows have an `id` that statements shift, a `tag` that never changes, and a `version` that each update raises.
pub(super) struct Table {
    pub(super) name: String,
    /// The column by which a consumer finds a row.
    pub(super) key: &'static str,
    /// The other columns that statements write, with their values.
    pub(super) written: Vec<TypeColumn>,
    /// All columns.
    pub(super) columns: Vec<(String, ValueKind)>,
}

/// Columns whose values the log does not simply hold.
fn documents() -> TypeTable {
    let column = |name: &str, definition: &str, values: &[&str]| TypeColumn {
        name: name.to_owned(),
        definition: definition.to_owned(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
    };
    let json = [
        r#"'{"total": 19.95}'"#,
        r#"'{"total": 20.0}'"#,
        "'[0.0, -3.0, 1e15, 1e16, 1e-7, 1.5e300, 0.000001, 123456789012345.6]'",
        "JSON_OBJECT('total', 19.90)",
        "JSON_ARRAY(0.00, -0.5, 12345678901234567890.123456789, CAST(7 AS DECIMAL(5, 0)))",
        "JSON_ARRAY(CAST(7 AS UNSIGNED), -1, 70000, 5000000000, TRUE, NULL, 'text')",
        "JSON_OBJECT('at', CAST('2026-01-02 03:04:05.678' AS DATETIME(3)))",
        "JSON_ARRAY(CAST('2026-01-02' AS DATE), CAST('-100:04:05.5' AS TIME(1)), NOW())",
        "JSON_OBJECT('bytes', x'00ff10')",
        "JSON_OBJECT('total', 10.00, 'text', REPEAT('x', 20000))",
    ];
    let texts = [
        "'short'",
        "REPEAT('数a', 1000)",
        "REPEAT('b', 8200)",
        "REPEAT('数c', 9000)",
    ];
    let bytes = ["x''", "REPEAT(x'00ff', 2100)", "REPEAT(x'fe01', 15000)"];

    TypeTable {
        name: "documents",
        columns: vec![
            column("doc", "JSON", &json),
            column("body", "LONGTEXT", &texts),
            column("image", "LONGBLOB", &bytes),
        ],
        computed: vec![
            "twice BIGINT AS (version * 2) VIRTUAL".to_owned(),
            "total VARCHAR(60) AS (JSON_UNQUOTE(JSON_EXTRACT(doc, '$.total'))) VIRTUAL".to_owned(),
            "size BIGINT AS (LENGTH(body)) VIRTUAL".to_owned(),
            "parity ENUM('even', 'odd') AS (IF(version % 2 = 0, 'even', 'odd')) VIRTUAL".to_owned(),
            "is_new BIT(1) AS (version = 0) VIRTUAL".to_owned(),
            "due YEAR AS (2000 + version % 100) VIRTUAL".to_owned(),
        ],
    }
}

/// Creates the tables in the session's database: documents in every form, and each family of the value corpus in one that the seed
/// chooses. All exist in each row format of the server.
pub(super) async fn create(client: &mut Client, seed: u64) -> Vec<Table> {
    let mut forms: Vec<&TableForm> = FORMS.iter().collect();
    if !has_option(client, HEAP).await {
        forms.retain(|form| form.options != HEAP);
    }
    let row_formats: &[&str] = match has_option(client, ROW_FORMATS[1]).await {
        true => &ROW_FORMATS,
        false => &[""],
    };

    let mut families: Vec<_> = forms.iter().map(|form| (documents(), *form)).collect();
    let turns = forms.iter().copied().cycle().skip(usize::from(seed as u8));
    families.extend(Corpus::type_tables(ServerKind::SeekDb).into_iter().zip(turns));

    let mut tables = Vec::new();
    for (number, row_format) in (1..).zip(row_formats) {
        for (family, form) in &families {
            let name = format!("{}_{}_{number}", family.name, form.name);
            tables.push(create_one(client, name, family, form, row_format).await);
        }
    }
    tables
}

/// Whether the server knows a table option. Any other refusal fails the test, so that no form is left out unnoticed.
async fn has_option(client: &mut Client, option: &str) -> bool {
    const SYNTAX_ERROR: u16 = 1064;

    let create = format!("CREATE TABLE probe (id INT PRIMARY KEY) {option}");
    match client.run_all(&[create.as_str(), "DROP TABLE probe"]).await {
        Err(error) if error.server_code() == Some(SYNTAX_ERROR) => false,
        created => created.map(|()| true).unwrap(),
    }
}

async fn create_one(
    client: &mut Client,
    name: String,
    family: &TypeTable,
    form: &TableForm,
    row_format: &str,
) -> Table {
    let written = family.columns.iter();
    let mut parts: Vec<String> = written
        .map(|column| format!("{} {} NULL", column.name, column.definition))
        .collect();
    parts.extend(family.computed.iter().cloned());
    let create = format!(
        "CREATE TABLE {name} (tag INT NOT NULL, version INT NOT NULL, id {}, {}) DEFAULT CHARSET utf8mb4 {row_format} {}",
        form.id,
        parts.join(", "),
        form.options
    );
    client.query_drop(&create).await.unwrap();

    let shown = client
        .query_strings(&format!("SHOW COLUMNS FROM {name}"))
        .await
        .unwrap();
    let kind = |column_type: &str| ValueKind::of(&column_type.split('(').next().unwrap().to_lowercase());
    Table {
        name,
        key: form.key,
        written: family.columns.clone(),
        columns: shown.iter().map(|row| (row[0].clone(), kind(&row[1]))).collect(),
    }
}
