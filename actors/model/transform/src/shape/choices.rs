//! The transforms of a project's tables, by source table name.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_charset::{Charsets, Utf8Charsets};
use oms_core::{TableName, TableSchema};

use super::{CompiledTransform, TableTransform};

/// Table transforms by source table name. Tables without an entry pass through unchanged, unless
/// [`TableTransforms::for_new_tables`] says otherwise.
#[derive(Clone, derive_more::Debug)]
#[debug("TableTransforms({tables:?})")]
pub struct TableTransforms {
    tables: Arc<BTreeMap<TableName, TableTransform>>,
    /// The transform of all tables that are not in the set.
    of_new_tables: Option<Arc<(TableTransform, BTreeSet<TableName>)>>,
    pub(super) texts: Arc<dyn Charsets>,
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
            of_new_tables: None,
            texts,
        }
    }

    /// Sets the transform for every table that is not among the `known` ones.
    #[must_use]
    pub fn for_new_tables(self, transform: TableTransform, known: BTreeSet<TableName>) -> Self {
        Self {
            of_new_tables: Some(Arc::new((transform, known))),
            ..self
        }
    }

    /// Whether all tables pass through unchanged.
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.of_new_tables.is_none()
    }

    /// A table's transform; `None` if it has none.
    pub fn of(&self, table: &TableName) -> Option<&TableTransform> {
        self.tables.get(table).or_else(|| {
            let (transform, known) = self.of_new_tables.as_deref()?;
            (!known.contains(table)).then_some(transform)
        })
    }

    /// A table as it is seen through what is chosen of it.
    ///
    /// # Errors
    /// Why the choice does not fit the definition.
    pub fn seen(&self, plain: Arc<TableSchema>) -> Result<Arc<TableSchema>, Vec<String>> {
        match self.of(&plain.name) {
            None => Ok(plain),
            Some(choice) => {
                CompiledTransform::new(choice, plain, &self.texts).map(|shape| shape.seen().clone())
            }
        }
    }
}
