//! Generates random composite keys.

use rand::{Rng, rngs::StdRng};

use super::types::{FAMILIES, any_type, base, collation, is_text, pick, value};

/// The number of value combinations in the columns before `id`.
const PREFIXES: usize = 5;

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
        let indexable: Vec<&str> = family.iter().copied().filter(|ty| is_indexable(ty)).collect();
        let mut leading = pick(random, &indexable).to_owned();
        if is_text(&leading) {
            leading = format!("{leading} COLLATE {}", collation(random));
        }

        let mut types = vec![leading];
        let second = any_type(random, None);
        if is_indexable(&second) && random.random_bool(0.5) {
            types.push(second);
        }

        Self {
            definition: definition(random, &types),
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

fn is_indexable(ty: &str) -> bool {
    ty != "JSON"
}

fn definition(random: &mut StdRng, types: &[String]) -> String {
    let mut columns = Vec::new();
    let mut parts = Vec::new();
    for (number, ty) in types.iter().enumerate() {
        let base = base(ty);
        let is_long = base.ends_with("TEXT") || base.ends_with("BLOB");
        let length = if is_long { "(20)" } else { "" };
        columns.push(format!("k{number} {ty} NOT NULL"));
        parts.push(format!("k{number}{length}{}", direction(random)));
    }
    parts.push(format!("id{}", direction(random)));

    let constraint = pick(random, &["PRIMARY KEY", "PRIMARY KEY", "UNIQUE KEY"]);
    format!(
        "{}, id INT NOT NULL, {constraint} ({})",
        columns.join(", "),
        parts.join(", ")
    )
}

fn direction(random: &mut StdRng) -> &'static str {
    pick(random, &["", "", " DESC"])
}

fn literals(random: &mut StdRng, types: &[String]) -> String {
    let literals: Vec<&str> = types.iter().map(|ty| value(random, ty)).collect();
    literals.join(", ")
}
