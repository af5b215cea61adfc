//! Random values and row filters, judged by a server's own WHERE. The tests of PostgreSQL use this too.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_charset::ServerCharsets;
use oms_core::{Source, TableName, Value, codes};
use oms_transform::{TableTransform, TableTransforms, TransformedSource};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

/// Pieces of texts that collations fold, expand, contract, ignore or pad.
const PIECES: &[&str] = &[
    "a",
    "a",
    "a",
    "A",
    "ä",
    "Å",
    "á",
    "e",
    "ae",
    "æ",
    "s",
    "ss",
    "ß",
    "l",
    "L",
    "·",
    "z",
    "i",
    "İ",
    "ı",
    "1",
    "ａ",
    " ",
    " ",
    "\t",
    "\u{a0}",
    "\u{1}",
    "\u{308}",
    "\u{200b}",
    "%",
    "_",
    "''",
    "\\\\",
    "и",
    "й",
    "и\u{306}",
    "เ",
    "ก",
    "中",
    "啊",
    "가",
    "\u{f900}",
    "\u{8c48}",
    "😀",
    "😁",
    "𝐚",
    "\u{10ffff}",
];

pub(crate) const INTEGERS: &[&str] = &["0", "1", "-1", "2", "7", "-7", "12", "2147483647", "-2147483648"];
pub(crate) const DECIMALS: &[&str] = &["0", "1.5", "-1.50", "1.49", "7", "0.1", "12345678.91"];
pub(crate) const DATES: &[&str] = &[
    "'2026-01-01'",
    "'2026-01-02'",
    "'2024-02-29'",
    "'9999-12-31'",
    "'1000-01-01'",
];
pub(crate) const DATE_TIMES: &[&str] = &[
    "'2026-01-02 00:00:00'",
    "'2026-01-01 23:59:59.5'",
    "'2026-01-02 00:30:00'",
    "'2026-01-02 03:00:00'",
    "'2026-01-01 20:00:00'",
    "'2026-03-29 01:59:59'",
    "'2026-03-29 03:00:00'",
    "'2026-07-01 12:00:00'",
    "'2026-07-01 12:30:00'",
    "'2026-01-02'",
];
pub(crate) const TIMES: &[&str] = &[
    "'00:00:00'",
    "'10:20:30'",
    "'10:20:30.5'",
    "'10:20'",
    "'23:59:59'",
];
pub(crate) const UUIDS: &[&str] = &[
    "'123e4567-e89b-12d3-a456-426614174000'",
    "'123E4567-E89B-12D3-A456-426614174001'",
];

/// Constants that no column holds, and that a server converts by rules of its own.
const ODD_CONSTANTS: &[&str] = &[
    "NULL",
    "TRUE",
    "'7'",
    "' 7'",
    "'7x'",
    "'1.5'",
    "''",
    "1.495",
    "24",
    "2026",
    "20260102",
    "9223372036854775808",
    "'t'",
    "x'61'",
    "'0000-00-00'",
    "'2026-00-00'",
    "'1970-01-01 00:00:00'",
    "'2040-01-01'",
    "'2026-01-02 00:00:00+02'",
    "'2026-01-01 22:30:00 UTC'",
    "'2026-03-29 02:30:00'",
    "'2026-01-01 23:59:59.499'",
];

/// A column's name, its type, and its values as SQL. Without values it holds random texts.
pub(crate) type TestColumn = (&'static str, &'static str, &'static [&'static str]);

pub(crate) struct Generator {
    rng: StdRng,
    columns: Vec<TestColumn>,
}

impl Generator {
    pub(crate) fn new(seed: u64, columns: Vec<TestColumn>) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        Self { rng, columns }
    }

    /// The statements that create and fill the table `t`.
    pub(crate) fn table(&mut self) -> [String; 2] {
        let definitions: Vec<String> = self
            .columns
            .iter()
            .map(|(name, ty, _)| format!("{name} {ty}"))
            .collect();

        let mut rows = Vec::new();
        for id in 0..300 {
            let values: Vec<String> = self
                .columns
                .clone()
                .iter()
                .map(|column| self.stored(column))
                .collect();
            rows.push(format!("({id}, {})", values.join(", ")));
        }
        [
            format!("CREATE TABLE t (id INT PRIMARY KEY, {})", definitions.join(", ")),
            format!("INSERT INTO t VALUES {}", rows.join(", ")),
        ]
    }

    pub(crate) fn filter(&mut self) -> String {
        let depth = self.pick(&[0, 0, 1, 2]);
        self.condition(depth)
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.rng).unwrap()
    }

    fn text(&mut self, wildcards: bool) -> String {
        let mut text = String::new();
        for _ in 0..self.pick(&[0, 1, 1, 1, 2, 2, 3]) {
            text += self.pick(PIECES);
            if wildcards {
                text += self.pick(&["", "%", "%", "_", "\\%"]);
            }
        }
        format!("'{text}'")
    }

    fn value(&mut self, (_, _, values): &TestColumn) -> String {
        match values {
            [] => self.text(false),
            values => self.pick(values).to_owned(),
        }
    }

    fn stored(&mut self, column: &TestColumn) -> String {
        if self.rng.random_bool(0.1) {
            "NULL".to_owned()
        } else {
            self.value(column)
        }
    }

    fn operand(&mut self, column: &TestColumn) -> String {
        match self.rng.random_range(0..20) {
            0..3 => self.pick(ODD_CONSTANTS).to_owned(),
            3 => self.columns.choose(&mut self.rng).unwrap().0.to_owned(),
            _ => self.value(column),
        }
    }

    fn condition(&mut self, depth: u32) -> String {
        if depth == 0 {
            return self.test();
        }

        let left = self.condition(depth - 1);
        let right = self.condition(depth - 1);
        match self.rng.random_range(0..8) {
            0 => format!("NOT ({left})"),
            1 => format!("NOT {left} AND {right}"),
            2 => format!(
                "({left}) IS {}",
                self.pick(&["NULL", "FALSE", "NOT TRUE", "NOT FALSE"])
            ),
            3 => format!("NOT (({left}) {} ({right}))", self.pick(&["AND", "OR", "XOR"])),
            _ => format!("{left} {} {right}", self.pick(&["AND", "OR"])),
        }
    }

    fn test(&mut self) -> String {
        let column = *self.columns.choose(&mut self.rng).unwrap();
        let (name, _, values) = column;
        let comparison = self.pick(&["=", "=", "<>", "<", "<=", ">", ">="]);
        let not = self.pick(&["", "NOT "]);
        let first = self.operand(&column);
        let second = self.operand(&column);

        match self.rng.random_range(0..12) {
            0 => format!("{name} IS {not}NULL"),
            1 => format!("{first} {comparison} {name}"),
            2 => format!("{name} {not}BETWEEN {first} AND {second}"),
            3 | 4 => format!("{name} {not}IN ({first}, {second})"),
            5..8 if values.is_empty() => format!("{name} {not}LIKE {}", self.text(true)),
            8 if values.is_empty() => format!(
                "SUBSTR({name}, {}, 1) {comparison} {first}",
                self.pick(&[1, 2, 0])
            ),
            5..9 if values == INTEGERS => {
                let operator = self.pick(&["+", "-", "*", "/", "%", "&", "|", "^", "<<", ">>"]);
                format!("{name} {operator} {} {comparison} {first}", self.pick(INTEGERS))
            }
            _ => format!("{name} {comparison} {first}"),
        }
    }
}

/// The ids of the rows that a filter takes from a snapshot, or why it is refused.
async fn selected(
    source: &Arc<dyn Source>,
    table: &TableName,
    filter: &str,
) -> Result<BTreeSet<i64>, String> {
    let transform = TableTransform {
        filter: Some(filter.to_owned()),
        ..TableTransform::default()
    };
    let transforms = BTreeMap::from([(table.clone(), transform)]);
    let transforms = TableTransforms::new(transforms, Arc::new(ServerCharsets::default()));
    let filtered = TransformedSource::new(source.clone(), transforms);

    let schema = match filtered.load_tables(std::slice::from_ref(table)).await {
        Ok(mut tables) => tables.remove(0),
        Err(failure) if failure.code() == codes::filter::NOT_USABLE => return Err(failure.text()),
        Err(failure) => panic!("{filter}: {}", failure.text()),
    };

    let mut reader = filtered.open_snapshot().await.unwrap();
    reader.read_all(Arc::new(schema)).await.unwrap();
    let mut ids = BTreeSet::new();
    loop {
        let batch = match reader.next_batch(1 << 20).await {
            Ok(Some(batch)) => batch,
            Ok(None) => return Ok(ids),
            Err(failure) if failure.code() == codes::filter::NO_VALUE => return Err(failure.text()),
            Err(failure) => panic!("{filter}: {}", failure.text()),
        };
        for row in &batch.rows {
            let Value::Int(id) = row.get(0) else {
                panic!("no id")
            };
            ids.insert(id);
        }
    }
}

/// Checks that each filter selects the server's rows. Only the random ones may be refused.
///
/// `query` returns the first column of a query's rows, or `None` if the server refuses it.
pub(crate) async fn judge(
    source: Arc<dyn Source>,
    table: TableName,
    everyday: Vec<String>,
    random: Vec<String>,
    mut query: impl AsyncFnMut(String) -> Option<Vec<String>>,
) {
    let mut wrong = Vec::new();
    let mut selective = 0;
    for filter in everyday.iter().chain(&random) {
        let ours = selected(&source, &table, filter).await;
        let servers = query(format!("SELECT id FROM t WHERE {filter}")).await;
        let servers: Option<BTreeSet<i64>> =
            servers.map(|ids| ids.iter().map(|id| id.parse().unwrap()).collect());

        match (ours, servers) {
            (Ok(ours), Some(servers)) if ours == servers => selective += usize::from(!ours.is_empty()),
            (Ok(ours), Some(servers)) => {
                let id = ours.symmetric_difference(&servers).next().unwrap();
                wrong.push(format!(
                    "{filter:?}: {} rows, not {}; see row {id}",
                    ours.len(),
                    servers.len()
                ));
            }
            (ours, _) if everyday.contains(filter) => wrong.push(format!("{filter:?}: {:?}", ours.err())),
            _ => {}
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(
        selective > random.len() / 4,
        "only {selective} filters select rows"
    );
}

/// Filters that must work on a column of texts.
pub(crate) fn everyday_texts(column: &str) -> [String; 4] {
    ["= 'a'", "IN ('ae', 'ß', 'l')", "NOT IN ('a')", "LIKE 'a%'"].map(|test| format!("{column} {test}"))
}
