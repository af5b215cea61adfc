//! What is chosen of the tables of a project.

use std::{collections::BTreeMap, fmt, sync::Arc};

use oms_charset::{Charsets, Utf8Charsets};
use oms_core::{TableName, TableSchema};

use super::{Shape, TableShape};

/// What is chosen of tables, by their names at the source. Of the others everything is.
#[derive(Clone)]
pub struct TableChoices {
    tables: Arc<BTreeMap<TableName, TableShape>>,
    texts: Arc<dyn Charsets>,
}

impl fmt::Debug for TableChoices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TableChoices").field(&self.tables).finish()
    }
}

impl Default for TableChoices {
    /// Everything of all tables.
    fn default() -> Self {
        Self::new(BTreeMap::new(), Arc::new(Utf8Charsets))
    }
}

impl TableChoices {
    /// These choices.
    pub fn new(tables: BTreeMap<TableName, TableShape>, texts: Arc<dyn Charsets>) -> Self {
        Self {
            tables: Arc::new(tables),
            texts,
        }
    }

    /// What is chosen of a table; `None`: everything.
    pub fn of(&self, table: &TableName) -> Option<&TableShape> {
        self.tables.get(table)
    }

    /// A table as it is seen through what is chosen of it.
    ///
    /// # Errors
    /// Why the choice does not fit the definition.
    pub fn seen(&self, plain: Arc<TableSchema>) -> Result<Arc<TableSchema>, Vec<String>> {
        match self.tables.get(&plain.name) {
            None => Ok(plain),
            Some(choice) => Shape::new(choice, plain, &self.texts).map(|shape| shape.seen().clone()),
        }
    }
}
