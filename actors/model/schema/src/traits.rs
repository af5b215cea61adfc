//! The dialects, defaults and capabilities of the source and destination servers.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::TableName;
use serde::{Deserialize, Serialize};

use crate::TableDefinition;

/// A family of servers, by the dialect they speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Flavor {
    /// OceanBase in MySQL mode.
    OceanBase,
    /// MySQL.
    MySql,
    /// MariaDB.
    MariaDb,
}

/// Properties of the source server that its definitions leave implicit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTraits {
    /// The server's family.
    pub flavor: Flavor,
    /// The collation that a character set has when none is written
    /// (`information_schema.CHARACTER_SETS.DEFAULT_COLLATE_NAME`).
    pub default_collations: BTreeMap<String, String>,
    /// The kinds of generated columns whose values its changes carry.
    #[serde(default)]
    pub logged_generated: Vec<oms_core::GeneratedKind>,
}

impl SourceTraits {
    /// The default collation of a character set; `<charset>_general_ci` if it is not known.
    pub fn default_collation(&self, charset: &str) -> String {
        let found = self.default_collations.get(charset);
        let alias = match charset {
            "utf8" => self.default_collations.get("utf8mb3"),
            "utf8mb3" => self.default_collations.get("utf8"),
            _ => None,
        };
        found
            .or(alias)
            .cloned()
            .unwrap_or_else(|| format!("{charset}_general_ci"))
    }
}

/// The capabilities of the destination server: those of its family's newest releases, less what it was found to lack
/// ([`crate::Construct`]). Never derived from a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestinationTraits {
    /// The server's family.
    pub flavor: Flavor,
    /// The server's character sets and the default collation of each (`information_schema.CHARACTER_SETS`).
    pub default_collations: BTreeMap<String, String>,
    /// The server's collations by full name: `information_schema.COLLATIONS.COLLATION_NAME`, on MariaDB
    /// `COLLATION_CHARACTER_SET_APPLICABILITY.FULL_COLLATION_NAME`.
    pub collations: BTreeSet<String>,
    /// Whether the server creates names in lower case (`lower_case_table_names` is 1).
    pub lower_case_names: bool,
    /// Constructs it knows.
    pub supports: SupportedFeatures,
}

impl DestinationTraits {
    /// [`TableDefinition::explicit`] for a table of this server.
    pub fn explicit(&self, table: &TableDefinition, name: &TableName) -> TableDefinition {
        table.explicit(&name.database, &|charset| {
            self.default_collation(charset)
                .map_or_else(|| format!("{charset}_general_ci"), str::to_owned)
        })
    }

    /// The traits of a server family, with the character sets that were probed.
    pub fn new(
        flavor: Flavor,
        default_collations: BTreeMap<String, String>,
        collations: BTreeSet<String>,
    ) -> Self {
        Self {
            flavor,
            default_collations,
            collations,
            lower_case_names: false,
            supports: SupportedFeatures::for_flavor(flavor),
        }
    }

    pub(crate) fn has_charset(&self, charset: &str) -> bool {
        self.default_collations.contains_key(charset)
    }

    pub(crate) fn default_collation(&self, charset: &str) -> Option<&str> {
        self.default_collations.get(charset).map(String::as_str)
    }

    /// The subset of [`Self::session_statements`] that every server takes: character set and SQL mode.
    pub fn settings(&self) -> [&'static str; 2] {
        let mode = match self.flavor {
            Flavor::OceanBase => "SET SESSION sql_mode = 'STRICT_ALL_TABLES'",
            Flavor::MySql | Flavor::MariaDb => {
                "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'"
            }
        };
        ["SET NAMES utf8mb4", mode]
    }

    /// Statements for the session that executes converted statements: it must be strict, so that
    /// nothing is cut short silently, and yet accept the zero dates of the source.
    pub fn session_statements(&self) -> Vec<&'static str> {
        let mut list = self.settings().to_vec();
        match self.flavor {
            Flavor::OceanBase => {}
            Flavor::MySql => list.extend([
                "SET SESSION restrict_fk_on_non_standard_key = OFF",
                "SET SESSION sql_generate_invisible_primary_key = OFF",
                "SET SESSION sql_require_primary_key = OFF",
            ]),
            Flavor::MariaDb => list.push("SET SESSION explicit_defaults_for_timestamp = ON"),
        }
        list
    }
}

/// Which optional DDL features a server supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupportedFeatures {
    /// A literal default on TEXT, BLOB, JSON and geometry columns.
    pub literal_default_on_large: bool,
    /// An expression default on them.
    pub expression_default_on_large: bool,
    /// Functions that an expression default may not call, lower case.
    pub functions_refused_in_defaults: BTreeSet<String>,
    /// JSON as a type of its own.
    pub json: bool,
    /// UUID, INET4 and INET6.
    pub uuid_and_inet: bool,
    /// A prefix length in the primary key.
    pub primary_key_prefix: bool,
    /// A generated column in the primary key.
    pub generated_primary_key: bool,
    /// A generated column whose expression refers to a generated column.
    pub generated_from_generated: bool,
    /// NOT NULL on a generated column.
    pub generated_not_null: bool,
    /// Descending parts of an index that are really kept descending.
    pub descending_keys: bool,
    /// Indexes over expressions.
    pub functional_indexes: bool,
    /// Indexes over the elements of JSON arrays.
    pub multivalued_indexes: bool,
    /// Adding such an index to a table that is there already.
    pub multivalued_indexes_later: bool,
    /// UNIQUE over whole TEXT and BLOB columns.
    pub unique_over_large: bool,
    /// Parsers of FULLTEXT indexes by name.
    pub fulltext_parsers: BTreeSet<String>,
    /// The SRID attribute with a spatial reference system other than 0.
    pub srid: bool,
    /// CHECK … NOT ENFORCED.
    pub unenforced_checks: bool,
    /// Names of checks are unique in the table only, not in the database.
    pub check_names_per_table: bool,
    /// An invisible column that is NOT NULL and has no default.
    pub invisible_not_null: bool,
    /// LINEAR HASH and LINEAR KEY, KEY ALGORITHM=, and options of partitions.
    pub partition_extras: bool,
    /// A list partition of everything else.
    pub default_list_partition: bool,
    /// ON DELETE/UPDATE SET DEFAULT.
    pub foreign_key_set_default: bool,
    /// Foreign keys between character columns of different lengths.
    pub foreign_key_lengths_differ: bool,
    /// Foreign keys must refer to the columns of a primary or unique key.
    #[serde(default)]
    pub foreign_keys_need_unique: bool,
    /// SQL SECURITY and ALGORITHM of views.
    pub view_attributes: bool,
    /// Comments of databases.
    pub database_comments: bool,
    /// System versioning and periods.
    pub periods: bool,
    /// FULLTEXT indexes.
    pub fulltext_indexes: bool,
    /// Adding one to a table that is there already.
    pub fulltext_indexes_later: bool,
    /// SPATIAL indexes.
    pub spatial_indexes: bool,
    /// INVISIBLE or IGNORED indexes.
    pub invisible_indexes: bool,
    /// INVISIBLE columns.
    pub invisible_columns: bool,
    /// An expression default on columns that are not large.
    pub expression_defaults: bool,
    /// A TIMESTAMP that is NOT NULL and has no default.
    pub timestamp_without_default: bool,
    /// CHECK constraints that are enforced.
    pub checks: bool,
    /// PARTITION BY.
    pub partitioning: bool,
    /// Defaults from sequences. For a caller to set that creates the sequences.
    #[serde(default)]
    pub sequences: bool,
}

impl SupportedFeatures {
    /// The features of a server family: OceanBase kernel 4.3.5, MySQL 8.0.16 and later, MariaDB 10.8 and later.
    pub fn for_flavor(flavor: Flavor) -> Self {
        let set = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect();
        let (oceanbase, mysql, mariadb) = (
            flavor == Flavor::OceanBase,
            flavor == Flavor::MySql,
            flavor == Flavor::MariaDb,
        );
        Self {
            literal_default_on_large: mariadb,
            expression_default_on_large: !oceanbase,
            functions_refused_in_defaults: match flavor {
                Flavor::MySql => set(&[
                    "user",
                    "current_user",
                    "session_user",
                    "system_user",
                    "connection_id",
                ]),
                _ => BTreeSet::new(),
            },
            json: !mariadb,
            uuid_and_inet: mariadb,
            primary_key_prefix: !oceanbase,
            generated_primary_key: mysql,
            generated_from_generated: !oceanbase,
            generated_not_null: !mariadb,
            descending_keys: !oceanbase,
            functional_indexes: !mariadb,
            multivalued_indexes: !mariadb,
            multivalued_indexes_later: mysql,
            unique_over_large: mariadb,
            fulltext_parsers: match flavor {
                Flavor::OceanBase => set(&["space", "ngram", "beng", "ik"]),
                Flavor::MySql => set(&["ngram"]),
                Flavor::MariaDb => BTreeSet::new(),
            },
            srid: mysql,
            unenforced_checks: !mariadb,
            check_names_per_table: mariadb,
            invisible_not_null: !mariadb,
            partition_extras: !oceanbase,
            default_list_partition: !mysql,
            foreign_key_set_default: false,
            foreign_key_lengths_differ: !oceanbase,
            foreign_keys_need_unique: false,
            view_attributes: !oceanbase,
            database_comments: mariadb,
            periods: mariadb,
            fulltext_indexes: true,
            fulltext_indexes_later: true,
            spatial_indexes: true,
            invisible_indexes: true,
            invisible_columns: true,
            expression_defaults: true,
            timestamp_without_default: true,
            checks: true,
            partitioning: true,
            sequences: false,
        }
    }
}
