//! Storage engines of the MySQL family.

/// The class of a table's storage engine, which determines how the table can be migrated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageEngineClass {
    /// InnoDB: it has transactions and consistent snapshots.
    Transactional,
    /// MyISAM, Aria and MEMORY: a statement locks the whole table, and is logged before the lock is released.
    TableLocks,
    /// Any other. Its rows may be kept elsewhere, or change without being logged under the table's name.
    Unsupported,
}

impl StorageEngineClass {
    /// The class of an engine, by the name that the server shows.
    pub fn of(name: &str) -> Self {
        match name.to_ascii_lowercase().as_str() {
            "innodb" => Self::Transactional,
            "myisam" | "aria" | "memory" | "heap" => Self::TableLocks,
            _ => Self::Unsupported,
        }
    }
}
