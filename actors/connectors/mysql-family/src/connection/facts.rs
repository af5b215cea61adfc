//! The properties of a server and an account that a session fixes at its login.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use mysql_async::{Error, Row, from_row_opt};
use parking_lot::Mutex;

use super::{DriverConnection, Flavor, identity, query_batch, server_info::variables_query};

/// The variables of [`super::ServerInfo`], those that show a demotion, and the defaults that sessions inherit.
const VARIABLES: [&str; 18] = [
    "server_uuid",
    "server_id",
    "hostname",
    "lower_case_table_names",
    "max_allowed_packet",
    "sql_mode",
    "innodb_native_foreign_keys",
    "read_only",
    "innodb_read_only",
    "gtid_mode",
    "gtid_domain_id",
    "binlog_format",
    "binlog_row_image",
    "local_infile",
    "explicit_defaults_for_timestamp",
    "sql_require_primary_key",
    "sql_generate_invisible_primary_key",
    "show_gipk_in_create_table_and_information_schema",
];

/// A server's identity and settings, with the account's grants.
#[derive(Debug)]
pub struct LoginFacts {
    /// See [`super::identity`].
    pub(crate) identity: String,
    pub(crate) variables: BTreeMap<String, String>,
    /// A session keeps the global privileges of its login. The text may hold a password hash.
    grants_checksum: u64,
    /// The results of [`super::Conn::query_constant`].
    pub(super) constants: Mutex<HashMap<String, Arc<[Row]>>>,
}

impl PartialEq for LoginFacts {
    fn eq(&self, other: &Self) -> bool {
        self.identity == other.identity
            && self.variables == other.variables
            && self.grants_checksum == other.grants_checksum
    }
}

impl LoginFacts {
    pub(super) async fn read(conn: &mut DriverConnection, flavor: Flavor) -> Result<Self, Error> {
        let mut queries = vec![variables_query(&VARIABLES), "SHOW GRANTS".to_owned()];
        queries.extend(identity::queries(flavor));
        let mut results = query_batch(conn, &queries).await?.into_iter();
        let variables = results.next().transpose()?.unwrap_or_default();
        let mut grants = DefaultHasher::new();
        // With --skip-grant-tables the statement is refused.
        for row in results.next().and_then(Result::ok).unwrap_or_default() {
            from_row_opt::<Vec<u8>>(row).ok().hash(&mut grants);
        }
        Ok(Self {
            identity: identity::from_results(results)?,
            variables: variables
                .into_iter()
                .filter_map(|row| from_row_opt(row).ok())
                .collect(),
            grants_checksum: grants.finish(),
            constants: Mutex::default(),
        })
    }

    /// A global variable of [`VARIABLES`]; empty where the server lacks it.
    pub(crate) fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// Whether the names of databases and tables are compared without regard to case.
    pub(crate) fn folds_case(&self) -> bool {
        matches!(self.variable("lower_case_table_names"), "1" | "2")
    }

    /// Aurora's replicas have only the second variable on.
    pub(super) fn is_read_only(&self) -> bool {
        ["read_only", "innodb_read_only"]
            .iter()
            .any(|name| !matches!(self.variable(name), "" | "0" | "OFF"))
    }
}
