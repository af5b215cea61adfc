//! Index definitions.

use serde::{Deserialize, Serialize};

/// The definition of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexDefinition {
    /// The index's kind.
    pub kind: IndexKind,
    /// The index's name; empty for the primary key.
    pub name: String,
    /// The key parts, in order.
    pub parts: Vec<IndexPart>,
    /// USING, if written.
    pub algorithm: Option<IndexAlgorithm>,
    /// KEY_BLOCK_SIZE, if written.
    pub key_block_size: Option<u64>,
    /// WITH PARSER, if written.
    pub parser: Option<String>,
    /// COMMENT; empty when there is none.
    pub comment: String,
    /// INVISIBLE, which MariaDB calls IGNORED.
    pub invisible: bool,
}

impl IndexDefinition {
    /// An index without options.
    pub fn new(kind: IndexKind, name: String, parts: Vec<IndexPart>) -> Self {
        Self {
            kind,
            name,
            parts,
            algorithm: None,
            key_block_size: None,
            parser: None,
            comment: String::new(),
            invisible: false,
        }
    }

    /// Whether the index begins with these columns, as a foreign key needs.
    pub fn serves(&self, columns: &[String]) -> bool {
        let parts = self.whole_columns().unwrap_or_default();
        parts.len() >= columns.len()
            && parts
                .iter()
                .zip(columns)
                .all(|(a, b)| a.to_lowercase() == b.to_lowercase())
    }

    /// Names of the columns it covers wholly; `None` if a part is a prefix or an expression.
    pub fn whole_columns(&self) -> Option<Vec<&str>> {
        self.parts
            .iter()
            .map(|part| match (&part.key, part.prefix) {
                (IndexPartKey::Column(name), None) => Some(name.as_str()),
                _ => None,
            })
            .collect()
    }

    /// Whether the index is the primary key or a unique key.
    pub fn is_unique(&self) -> bool {
        matches!(self.kind, IndexKind::Primary | IndexKind::Unique)
    }
}

/// Kinds of indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IndexKind {
    /// PRIMARY KEY.
    Primary,
    /// UNIQUE KEY.
    Unique,
    /// KEY.
    Plain,
    /// FULLTEXT KEY.
    FullText,
    /// SPATIAL KEY.
    Spatial,
}

/// One part of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexPart {
    /// The indexed column or expression.
    pub key: IndexPartKey,
    /// How many characters or bytes of it, if not all.
    pub prefix: Option<u32>,
    /// DESC.
    pub descending: bool,
    /// WITHOUT OVERLAPS, of a period (MariaDB).
    pub without_overlaps: bool,
}

impl IndexPart {
    /// A whole column, ascending.
    pub fn column(name: impl Into<String>) -> Self {
        Self {
            key: IndexPartKey::Column(name.into()),
            prefix: None,
            descending: false,
            without_overlaps: false,
        }
    }
}

/// The column or expression that an index part covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IndexPartKey {
    /// A column.
    Column(String),
    /// An expression, without the parentheses around it.
    Expression(String),
}

/// The USING clause of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IndexAlgorithm {
    /// BTREE.
    BTree,
    /// HASH.
    Hash,
    /// RTREE.
    RTree,
}

impl IndexAlgorithm {
    /// The word of it.
    pub fn word(self) -> &'static str {
        match self {
            Self::BTree => "BTREE",
            Self::Hash => "HASH",
            Self::RTree => "RTREE",
        }
    }
}
