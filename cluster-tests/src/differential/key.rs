//! Generates random composite keys.

use rand::{RngExt, rngs::StdRng};

use super::types::{FAMILIES, any_type, base, collation, is_text, is_time, pick, value};

/// The number of value combinations in the columns before `id`.
const PREFIXES: usize = 5;

/// Types that servers compare inconsistently: members are ordered by number but compared by label, and a zero date `IS NULL`.
const IRREGULAR_TYPES: [&str; 6] = [
    "ENUM('b','a','é','c')",
    "ENUM('c','b','a')",
    "SET('c','a','b')",
    "DATE",
    "DATETIME",
    "TIMESTAMP",
];

/// Those that every release of OceanBase has.
const OCEANBASE_COLLATIONS: [&str; 2] = ["utf8mb4_general_ci", "utf8mb4_bin"];

/// A primary or unique key: one or two columns of random types, directions and collations, and then the integer column `id`.
#[derive(Debug, Clone)]
pub struct RandomKey {
    definition: String,
    prefixes: Vec<String>,
}

impl RandomKey {
    /// One key for each family of types, led by a column of that family.
    pub fn of_each_family(random: &mut StdRng) -> Vec<Self> {
        FAMILIES
            .iter()
            .map(|family| Self::led_by(random, family))
            .collect()
    }

    fn led_by(random: &mut StdRng, family: &[&str]) -> Self {
        let mut leading = indexable_type(random, family).to_owned();
        if is_text(&leading) {
            leading = format!("{leading} COLLATE {}", collation(random));
        }

        let mut types = vec![leading];
        let second = any_type(random, None);
        if is_indexable(&second) && random.random_bool(0.5) {
            types.push(second);
        }

        let directions = directions(random, &types);
        Self {
            definition: definition(&types, &directions, constraint(random)),
            prefixes: (0..PREFIXES).map(|_| literals(random, &types)).collect(),
        }
    }

    /// The key's columns and constraint, for a CREATE TABLE.
    pub fn definition(&self) -> &str {
        &self.definition
    }

    /// The literals of the key's columns in the row `id`. Some exceed their type, so the session must not be strict.
    pub fn values(&self, id: usize) -> String {
        format!("{}, {id}", self.prefixes[id % PREFIXES])
    }
}

/// The columns and constraint of a random key that OceanBase accepts. Its primary keys have no prefixes or directions.
pub(super) fn oceanbase_key(random: &mut StdRng) -> String {
    let count = random.random_range(1..=2);
    let types: Vec<String> = (0..count).map(|_| oceanbase_type(random)).collect();

    if constraint(random) == "PRIMARY KEY" && !types.iter().any(|ty| is_long(ty)) {
        return primary_key(&types);
    }
    definition(&types, &directions(random, &types), "UNIQUE KEY")
}

/// The columns and constraint of an ascending primary key of these types and `id`.
pub(super) fn primary_key(types: &[String]) -> String {
    definition(types, &vec![""; types.len() + 1], "PRIMARY KEY")
}

/// The type of a key column before `id`, in lower case and without its length. `None` for any other column.
pub(super) fn key_column_type(name: &str) -> Option<&str> {
    let (number, ty) = name.strip_prefix('k')?.split_once('_')?;
    number.parse::<usize>().is_ok().then_some(ty)
}

/// Whether the key holds only a prefix of this column, and so is no row key.
pub(super) fn is_prefixed(column: &str) -> bool {
    key_column_type(column).is_some_and(|ty| is_long(&ty.to_uppercase()))
}

/// A literal for a key column, which may be the zero date. The session must not be strict.
pub(super) fn key_value(random: &mut StdRng, ty: &str) -> &'static str {
    let has_date = is_time(ty) || base(ty) == "DATE";
    match has_date && random.random_bool(0.2) {
        true => "'0000-00-00'",
        false => value(random, ty),
    }
}

fn oceanbase_type(random: &mut StdRng) -> String {
    if random.random_bool(0.4) {
        return pick(random, &IRREGULAR_TYPES).to_owned();
    }

    let family = FAMILIES[random.random_range(0..FAMILIES.len())];
    let ty = indexable_type(random, family);
    match is_text(ty) {
        true => format!("{ty} COLLATE {}", pick(random, &OCEANBASE_COLLATIONS)),
        false => ty.to_owned(),
    }
}

fn indexable_type<'f>(random: &mut StdRng, family: &[&'f str]) -> &'f str {
    let indexable: Vec<&str> = family.iter().copied().filter(|ty| is_indexable(ty)).collect();
    pick(random, &indexable)
}

fn is_indexable(ty: &str) -> bool {
    ty != "JSON"
}

fn is_long(ty: &str) -> bool {
    let base = base(ty);
    base.ends_with("TEXT") || base.ends_with("BLOB")
}

/// The name of each column tells its type, for readers of messages and logs. The last direction is that of `id`.
fn definition(types: &[String], directions: &[&str], constraint: &str) -> String {
    let mut columns = Vec::new();
    let mut parts = Vec::new();
    for (number, ty) in types.iter().enumerate() {
        let name = format!("k{number}_{}", base(ty).to_lowercase());
        let length = if is_long(ty) { "(20)" } else { "" };
        columns.push(format!("{name} {ty} NOT NULL"));
        parts.push(format!("{name}{length}{}", directions[number]));
    }
    parts.push(format!("id{}", directions[types.len()]));

    format!(
        "{}, id INT NOT NULL, {constraint} ({})",
        columns.join(", "),
        parts.join(", ")
    )
}

fn constraint(random: &mut StdRng) -> &'static str {
    pick(random, &["PRIMARY KEY", "PRIMARY KEY", "UNIQUE KEY"])
}

/// One for each type, and one for `id`.
fn directions(random: &mut StdRng, types: &[String]) -> Vec<&'static str> {
    (0..=types.len())
        .map(|_| pick(random, &["", "", " DESC"]))
        .collect()
}

fn literals(random: &mut StdRng, types: &[String]) -> String {
    let literals: Vec<&str> = types.iter().map(|ty| value(random, ty)).collect();
    literals.join(", ")
}
