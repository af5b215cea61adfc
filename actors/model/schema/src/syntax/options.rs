//! The names and values of table options.

use super::{cursor::Cursor, quote, token::TokenKind};
use crate::SchemaError;

type Result<T> = std::result::Result<T, SchemaError>;

/// Options that say how a table is kept and have no effect on its values.
pub(super) const STORAGE_OPTIONS: &[&str] = &[
    "AUTOEXTEND_SIZE",
    "AVG_ROW_LENGTH",
    "CHECKSUM",
    "COMPRESSION",
    "DATA DIRECTORY",
    "DELAY_KEY_WRITE",
    "ENCRYPTION",
    "ENGINE_ATTRIBUTE",
    "INDEX DIRECTORY",
    "INSERT_METHOD",
    "KEY_BLOCK_SIZE",
    "MAX_ROWS",
    "MIN_ROWS",
    "PACK_KEYS",
    "PAGE_CHECKSUM",
    "ROW_FORMAT",
    "SECONDARY_ENGINE",
    "SECONDARY_ENGINE_ATTRIBUTE",
    "STATS_AUTO_RECALC",
    "STATS_PERSISTENT",
    "STATS_SAMPLE_PAGES",
    "TABLE_CHECKSUM",
    "TABLESPACE",
    "TRANSACTIONAL",
];

/// More of them that are accepted and not shown again by all servers.
pub(super) const UNPRINTED_STORAGE_OPTIONS: &[&str] = &[
    "CONNECTION",
    "IETF_QUOTES",
    "PASSWORD",
    "SECONDARY_LOAD",
    "SEQUENCE",
    "STORAGE",
    "TABLE_TYPE",
];

/// Options of OceanBase that say how it keeps rows. They mean nothing to any other server, nor to another OceanBase, which has
/// its own defaults.
pub(super) const OCEANBASE_STORAGE_OPTIONS: &[&str] = &[
    "AUTO_INCREMENT_CACHE_SIZE",
    "AUTO_INCREMENT_MODE",
    "BLOCK_SIZE",
    "ENABLE_MACRO_BLOCK_BLOOM_FILTER",
    "LOB_INROW_THRESHOLD",
    "ORGANIZATION",
    "PARALLEL",
    "PCTFREE",
    "PROGRESSIVE_MERGE_NUM",
    "REPLICA_NUM",
    "TABLET_SIZE",
    "USE_BLOOM_FILTER",
];

/// Options of OceanBase that somebody chose for a table, and that its users may notice.
pub(super) const OCEANBASE_USER_OPTIONS: &[&str] = &[
    "DUPLICATE_READ_CONSISTENCY",
    "DUPLICATE_SCOPE",
    "EXPIRE_INFO",
    "KV_ATTRIBUTES",
    "TABLEGROUP",
    "TABLE_MODE",
    "TTL",
    "WITH COLUMN GROUP",
];

/// OceanBase's compressions, which no other server knows, begin so.
pub(super) const OCEANBASE_COMPRESSIONS: [&str; 3] = ["'zstd_", "'lz4_", "'snappy_"];

/// Options of InnoDB in MariaDB, which are printed in backticks.
const ENGINE_DEFINED: &[&str] = &[
    "encrypted",
    "encryption_key_id",
    "page_compressed",
    "page_compression_level",
];

/// Whether the name is an option of InnoDB in MariaDB.
pub(super) fn is_engine_defined(name: &str) -> bool {
    ENGINE_DEFINED.contains(&name.to_ascii_lowercase().as_str())
}

/// The value of an option as it is written again: a number, a word or a text.
pub(super) fn option_value(c: &mut Cursor<'_>) -> Result<String> {
    match &c.peek().kind {
        TokenKind::Number(n) => {
            let value = n.clone();
            c.advance();
            Ok(value)
        }
        TokenKind::Text(t) => {
            let value = quote::text(t);
            c.advance();
            Ok(value)
        }
        TokenKind::Word(w) => {
            let value = w.clone();
            c.advance();
            Ok(value)
        }
        TokenKind::Quoted(w) => {
            let value = quote::identifier(w);
            c.advance();
            Ok(value)
        }
        _ => c.refuse("a value"),
    }
}
