//! The transforms of a project's tables, by source table name.

use std::{collections::BTreeMap, fmt, sync::Arc};

use oms_charset::{Charsets, Utf8Charsets};
use oms_core::{TableName, TableSchema};

use super::{CompiledTransform, TableTransform};

/// Table transforms by source table name. Tables without an entry pass through unchanged.
#[derive(Clone)]
pub struct TableTransforms {
    tables: Arc<BTreeMap<TableName, TableTransform>>,
    texts: Arc<dyn Charsets>,
}

impl fmt::Debug for TableTransforms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableTransforms").field(&self.tables).finish()
    }
}

impl Default for TableTransforms {
    /// Everything of all tables.
    fn default() -> Self {
        Self::new(BTreeMap::new(), Arc::new(Utf8Charsets))
    }
}

impl TableTransforms {
    /// These choices.
    pub fn new(tables: BTreeMap<TableName, TableTransform>, texts: Arc<dyn Charsets>) -> Self {
        Self {
            tables: Arc::new(tables),
            texts,
        }
    }

    /// What is chosen of a table; `None`: everything.
    pub fn of(&self, table: &TableName) -> Option<&TableTransform> {
        self.tables.get(table)
    }

    /// A table as it is seen through what is chosen of it.
    ///
    /// # Errors
    /// Why the choice does not fit the definition.
    pub fn seen(&self, plain: Arc<TableSchema>) -> Result<Arc<TableSchema>, Vec<String>> {
        match self.tables.get(&plain.name) {
            None => Ok(plain),
            Some(choice) => {
                CompiledTransform::new(choice, plain, &self.texts).map(|shape| shape.seen().clone())
            }
        }
    }
}
