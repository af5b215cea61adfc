//! Lists the DDL constructs that only some server releases support, with the statements that probe for them.

use crate::{
    DefaultValue, Flavor, IndexDefinition, IndexKind, IndexPartKey, SupportedFeatures, TableDefinition,
    TableName, convert::is_multivalued, syntax,
};

/// A construct that [`SupportedFeatures::for_flavor`] assumes, and that a release or a configuration may lack.
///
/// Each is ordered after the one that it [requires](Self::requires).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Construct {
    /// FULLTEXT in CREATE TABLE.
    FullTextIndex,
    /// FULLTEXT in ALTER TABLE.
    PostponedFullTextIndex,
    /// WITH PARSER ngram.
    NgramParser,
    /// An index over the elements of a JSON array.
    MultiValuedIndex,
    /// An index over an expression.
    FunctionalIndex,
    /// SPATIAL KEY.
    SpatialIndex,
    /// DESC in an index.
    DescendingIndex,
    /// An index that the optimizer does not use.
    InvisibleIndex,
    /// A column that `SELECT *` leaves out.
    InvisibleColumn,
    /// An expression as the default of a column that is not large.
    ExpressionDefault,
    /// A default of a TEXT, BLOB, JSON or geometry column.
    LargeDefault,
    /// CHECK.
    Check,
    /// The SRID attribute.
    Srid,
    /// PARTITION BY.
    Partitioning,
    /// A foreign key whose referenced columns are not those of a primary or unique key.
    NonUniqueReference,
}

impl Construct {
    /// All of them, in order.
    pub const ALL: [Self; 15] = [
        Self::FullTextIndex,
        Self::PostponedFullTextIndex,
        Self::NgramParser,
        Self::MultiValuedIndex,
        Self::FunctionalIndex,
        Self::SpatialIndex,
        Self::DescendingIndex,
        Self::InvisibleIndex,
        Self::InvisibleColumn,
        Self::ExpressionDefault,
        Self::LargeDefault,
        Self::Check,
        Self::Srid,
        Self::Partitioning,
        Self::NonUniqueReference,
    ];

    /// The construct's name for people. Destinations record refusals under it, so it must not change.
    pub fn name(self) -> &'static str {
        match self {
            Self::FullTextIndex => "FULLTEXT index",
            Self::PostponedFullTextIndex => "postponed FULLTEXT index",
            Self::NgramParser => "ngram parser",
            Self::MultiValuedIndex => "multi-valued index",
            Self::FunctionalIndex => "functional index",
            Self::SpatialIndex => "spatial index",
            Self::DescendingIndex => "descending index",
            Self::InvisibleIndex => "invisible index",
            Self::InvisibleColumn => "invisible column",
            Self::ExpressionDefault => "expression default",
            Self::LargeDefault => "default of TEXT, BLOB or JSON",
            Self::Check => "CHECK constraint",
            Self::Srid => "SRID attribute",
            Self::Partitioning => "partitioning",
            Self::NonUniqueReference => "foreign key to a non-unique key",
        }
    }

    /// Describes its conversion for a server that lacks it.
    pub fn conversion(self) -> &'static str {
        match self {
            Self::PostponedFullTextIndex => "created with its table",
            Self::NgramParser => "replaced by the default parser",
            Self::DescendingIndex => "made ascending",
            Self::InvisibleIndex | Self::InvisibleColumn => "made visible",
            Self::ExpressionDefault => "left out unless it is a literal",
            Self::FullTextIndex => "left out, so that no view can use MATCH",
            Self::NonUniqueReference => "not created",
            Self::MultiValuedIndex
            | Self::FunctionalIndex
            | Self::SpatialIndex
            | Self::LargeDefault
            | Self::Check
            | Self::Srid
            | Self::Partitioning => "left out",
        }
    }

    /// The construct without which this one has no meaning.
    pub fn requires(self) -> Option<Self> {
        matches!(self, Self::PostponedFullTextIndex | Self::NgramParser).then_some(Self::FullTextIndex)
    }

    /// Whether some servers of the family have it and others do not. MariaDB counts from 10.2.
    pub fn varies_in(self, flavor: Flavor) -> bool {
        match flavor {
            Flavor::OceanBase => !matches!(
                self,
                Self::DescendingIndex
                    | Self::InvisibleIndex
                    | Self::LargeDefault
                    | Self::Srid
                    | Self::Partitioning
            ),
            Flavor::MySql => !matches!(self, Self::PostponedFullTextIndex | Self::NonUniqueReference),
            Flavor::MariaDb => matches!(
                self,
                Self::DescendingIndex | Self::InvisibleIndex | Self::InvisibleColumn | Self::Partitioning
            ),
        }
    }

    /// The statements that create `table` with this construct and nothing else that a server may lack.
    pub fn trial(self, table: &TableName, flavor: Flavor) -> Vec<String> {
        // Names of checks may have to be unique in the database.
        let check = format!(
            "a INT, CONSTRAINT {} CHECK (a > 0)",
            syntax::identifier(&table.table)
        );
        let parts = match self {
            Self::FullTextIndex => "a TEXT, FULLTEXT KEY k (a)",
            Self::PostponedFullTextIndex => "a TEXT",
            Self::NgramParser => "a TEXT, FULLTEXT KEY k (a) WITH PARSER `ngram`",
            Self::MultiValuedIndex => "a JSON, KEY k ((cast(a as unsigned array)))",
            Self::FunctionalIndex => "a INT, KEY k ((a + 1))",
            Self::SpatialIndex => "a GEOMETRY NOT NULL, SPATIAL KEY k (a)",
            Self::DescendingIndex => "a INT, KEY k (a DESC)",
            Self::InvisibleIndex if flavor == Flavor::MariaDb => "a INT, KEY k (a) IGNORED",
            Self::InvisibleIndex => "a INT, KEY k (a) INVISIBLE",
            Self::InvisibleColumn => "a INT INVISIBLE",
            Self::ExpressionDefault => "a INT DEFAULT (1 + 1)",
            Self::LargeDefault => "a TEXT DEFAULT ('a')",
            Self::Check => check.as_str(),
            Self::Srid => "a GEOMETRY SRID 0",
            Self::Partitioning => "a INT",
            Self::NonUniqueReference => "a INT, b INT, KEY k (a)",
        };
        let engine = match flavor {
            Flavor::OceanBase => "",
            Flavor::MySql | Flavor::MariaDb => " ENGINE=InnoDB",
        };
        let create = format!(
            "CREATE TABLE {table} (id INT NOT NULL PRIMARY KEY, {parts}){engine} DEFAULT CHARSET=utf8mb4"
        );
        match self {
            Self::PostponedFullTextIndex => {
                vec![create, format!("ALTER TABLE {table} ADD FULLTEXT KEY k (a)")]
            }
            Self::Partitioning => vec![format!("{create} PARTITION BY HASH (id) PARTITIONS 2")],
            Self::NonUniqueReference => vec![
                create,
                format!("ALTER TABLE {table} ADD FOREIGN KEY (b) REFERENCES {table} (a)"),
            ],
            _ => vec![create],
        }
    }

    /// The number of an error that means "not supported" only as the answer to this construct's trial.
    pub fn refusal_code(self) -> Option<u16> {
        // ER_CANNOT_ADD_FOREIGN
        (self == Self::NonUniqueReference).then_some(1215)
    }

    /// The text that `SHOW CREATE TABLE` must print after the trial, where some releases accept the construct and
    /// ignore it.
    pub fn printed(self) -> Option<&'static str> {
        match self {
            Self::Check => Some(" CHECK ("),
            Self::DescendingIndex => Some(" DESC)"),
            _ => None,
        }
    }

    /// The constructs that a table uses. Only the plan knows which indexes are postponed, and what foreign keys refer to.
    pub fn of_table(table: &TableDefinition) -> Vec<Self> {
        let mut found: Vec<Self> = table.indexes.iter().flat_map(Self::of_index).collect();
        for column in &table.columns {
            if matches!(column.default, Some(DefaultValue::Expression(_))) {
                found.push(match column.ty.is_large() {
                    true => Self::LargeDefault,
                    false => Self::ExpressionDefault,
                });
            }
            found.extend(column.invisible.then_some(Self::InvisibleColumn));
            found.extend(column.srid.is_some().then_some(Self::Srid));
        }
        found.extend((!table.checks.is_empty()).then_some(Self::Check));
        found.extend(table.partitioning.is_some().then_some(Self::Partitioning));
        found
    }

    pub(crate) fn of_index(index: &IndexDefinition) -> Vec<Self> {
        let mut found = match index.kind {
            IndexKind::FullText => vec![Self::FullTextIndex],
            IndexKind::Spatial => vec![Self::SpatialIndex],
            IndexKind::Primary | IndexKind::Unique | IndexKind::Plain => Vec::new(),
        };
        let parser = index.parser.as_deref().unwrap_or_default();
        found.extend(parser.eq_ignore_ascii_case("ngram").then_some(Self::NgramParser));
        found.extend(index.invisible.then_some(Self::InvisibleIndex));
        for part in &index.parts {
            found.extend(part.descending.then_some(Self::DescendingIndex));
            if let IndexPartKey::Expression(text) = &part.key {
                found.push(match is_multivalued(text) {
                    true => Self::MultiValuedIndex,
                    false => Self::FunctionalIndex,
                });
            }
        }
        found
    }
}

impl SupportedFeatures {
    /// Makes conversions do without a construct that the server has refused.
    pub fn remove(&mut self, construct: Construct) {
        match construct {
            Construct::FullTextIndex => self.fulltext_indexes = false,
            Construct::PostponedFullTextIndex => self.fulltext_indexes_later = false,
            Construct::NgramParser => self.fulltext_parsers.retain(|parser| parser != "ngram"),
            Construct::MultiValuedIndex => self.multivalued_indexes = false,
            Construct::FunctionalIndex => self.functional_indexes = false,
            Construct::SpatialIndex => self.spatial_indexes = false,
            Construct::DescendingIndex => self.descending_keys = false,
            Construct::InvisibleIndex => self.invisible_indexes = false,
            Construct::InvisibleColumn => self.invisible_columns = false,
            Construct::ExpressionDefault => self.expression_defaults = false,
            Construct::LargeDefault => self.expression_default_on_large = false,
            Construct::Check => (self.checks, self.unenforced_checks) = (false, false),
            Construct::Srid => self.srid = false,
            Construct::Partitioning => self.partitioning = false,
            Construct::NonUniqueReference => self.foreign_keys_need_unique = true,
        }
    }
}
