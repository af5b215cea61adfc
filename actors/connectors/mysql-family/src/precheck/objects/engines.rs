//! Checks the storage engines of the source and destination tables.

use oms_core::{Failure, PrecheckKey, PrecheckPlan, PrecheckSide, StorageEngineClass, TableSchema, codes};

use crate::{
    catalog::Catalog,
    connection::{Side, failure},
    precheck::{
        Grants,
        ledger::{PrecheckCollector, listed},
    },
};

const KEY: PrecheckKey = PrecheckKey::DbEngine;
const SIDE: PrecheckSide = PrecheckSide::Source;

fn format_tables(tables: &[&TableSchema]) -> String {
    let names: Vec<String> = tables
        .iter()
        .map(|t| format!("{} ({})", t.name, t.engine))
        .collect();
    listed(&names)
}

/// Adds items for existing destination tables whose rows do not roll back with the checkpoint.
pub(super) fn destination(tables: &[TableSchema], ledger: &mut PrecheckCollector) {
    const ACTION: &str = "Convert them with ALTER TABLE ... ENGINE=InnoDB at the destination.";
    let (keyless, keyed): (Vec<_>, Vec<_>) = tables
        .iter()
        .filter(|t| StorageEngineClass::of(&t.engine) == StorageEngineClass::TableLocks)
        .partition(|t| t.row_key_columns().is_none());
    if !keyless.is_empty() {
        ledger.failed_skippable(
            KEY,
            PrecheckSide::Destination,
            Some(codes::schema::ENGINE_NOT_SUPPORTED),
            format!(
                "after an interruption, tables without transactions and without a key would get rows twice: {}",
                format_tables(&keyless)
            ),
            ACTION,
        );
    }
    if !keyed.is_empty() {
        ledger.failed_skippable(
            KEY,
            PrecheckSide::Destination,
            None,
            format!(
                "changes of tables without transactions overwrite what is there, and may be lost if the server crashes: {}",
                format_tables(&keyed)
            ),
            ACTION,
        );
    }
}

/// Adds the items about the source's engines.
pub(super) async fn source(
    catalog: &mut Catalog<'_>,
    tables: &[TableSchema],
    plan: &PrecheckPlan,
    ledger: &mut PrecheckCollector,
) -> Result<(), Failure> {
    let of = |engine| {
        tables
            .iter()
            .filter(move |t| StorageEngineClass::of(&t.engine) == engine)
    };
    let unsupported: Vec<_> = of(StorageEngineClass::Unsupported).collect();
    let (keyless, keyed): (Vec<_>, Vec<_>) =
        of(StorageEngineClass::TableLocks).partition(|t| plan.steps.full && t.row_key_columns().is_none());
    if unsupported.is_empty() && keyless.is_empty() && keyed.is_empty() {
        ledger.passed(KEY, SIDE, "all tables are InnoDB");
    }
    if !unsupported.is_empty() {
        ledger.failed_skippable(
            KEY,
            SIDE,
            Some(codes::schema::ENGINE_NOT_SUPPORTED),
            format!(
                "tables of other engines than InnoDB, MyISAM, Aria and MEMORY: {}",
                format_tables(&unsupported)
            ),
            "Convert them to InnoDB or leave them out: their rows may change without being logged.",
        );
    }
    if !keyless.is_empty() && !plan.locks_keyless_tables {
        ledger.failed_skippable(
            KEY,
            SIDE,
            Some(codes::import::SNAPSHOT_POSITION_UNKNOWN),
            format!(
                "tables without transactions and without a key can be copied exactly only under a lock, which \
                 `full.lock_keyless_tables` allows: {}",
                format_tables(&keyless)
            ),
            "Set `full.lock_keyless_tables: true`: writers of each such table then wait while it is copied. Or give the \
             tables a key, convert them to InnoDB, or leave them out.",
        );
    } else if !keyless.is_empty() {
        let grants = Grants::query(catalog.connection()).await;
        let grants = grants.map_err(|e| failure(e, Side::Source))?;
        let may_lock = |t: &&TableSchema| grants.has_on_database("LOCK TABLES", &t.name.database);
        let refused: Vec<_> = keyless.iter().copied().filter(|t| !may_lock(t)).collect();
        if refused.is_empty() {
            ledger.warning(
                KEY,
                SIDE,
                format!(
                    "tables that are locked for reading while they are copied: {}",
                    format_tables(&keyless)
                ),
                "Their writers wait meanwhile. Start the project at a time when they can.",
            );
        } else {
            ledger.failed_skippable(
                KEY,
                SIDE,
                Some(codes::src::PRIVILEGE_MISSING),
                format!("missing privilege LOCK TABLES for {}", format_tables(&refused)),
                "GRANT LOCK TABLES ON `db`.* TO the account, for the databases of these tables.",
            );
        }
    }
    if !keyed.is_empty() {
        ledger.warning(
            KEY,
            SIDE,
            format!("tables without transactions: {}", format_tables(&keyed)),
            "Their writers wait while a chunk is read. Bidirectional replication of them is not possible: convert them to \
             InnoDB at the source if it is wanted.",
        );
    }
    Ok(())
}
