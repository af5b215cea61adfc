//! The transforms of a project's tables, by source table name.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_charset::{Charsets, Utf8Charsets};
use oms_core::{TableName, TableSchema};

use super::{CompiledTransform, TableTransform};
use crate::{Condition, FilterRules};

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

    /// A table as it is seen through what is chosen of it. This asks no source, so of a filter under the source's rules it checks
    /// only that the columns exist.
    ///
    /// # Errors
    /// Why the choice does not fit the definition.
    pub fn seen(&self, plain: Arc<TableSchema>) -> Result<Arc<TableSchema>, Vec<String>> {
        let Some(choice) = self.of(&plain.name) else {
            return Ok(plain);
        };

        let mut problems = self.filter_problems(choice, &plain);
        match CompiledTransform::without_filter(choice, plain, &self.texts) {
            Ok(shape) if problems.is_empty() => return Ok(shape.seen().clone()),
            Ok(_) => {}
            Err(others) => problems.extend(others),
        }
        Err(problems)
    }

    fn filter_problems(&self, choice: &TableTransform, plain: &TableSchema) -> Vec<String> {
        if let (Some(text), FilterRules::Oms) = (&choice.filter, choice.filter_rules) {
            let mistakes = Condition::new(text, plain, self.texts.clone()).err();
            return mistakes
                .iter()
                .flatten()
                .map(|m| format!("filter: {m}"))
                .collect();
        }

        let names = choice.filter_columns().into_iter();
        names
            .filter(|name| plain.column_index(name).is_none())
            .map(|name| format!("filter: {} has no column `{name}`", plain.name))
            .collect()
    }

    /// Why a filter under the source's rules may select other rows once a table's definition has changed.
    pub fn changed_comparison(&self, before: &TableSchema, after: &TableSchema) -> Option<String> {
        let choice = self
            .of(&before.name)
            .filter(|c| c.filter_rules == FilterRules::Source)?;
        let comparison = |table: &TableSchema, name: &str| {
            let ty = &table.columns.get(table.column_index(name)?)?.ty;
            Some((std::mem::discriminant(ty), ty.collation().map(str::to_owned)))
        };

        let mut names = choice.filter_columns().into_iter();
        let changed = names.find(|name| comparison(before, name) != comparison(after, name))?;
        Some(format!(
            "the type or collation of column `{changed}` changes, so the filter of {} may select other rows, and the log would \
             not say which",
            before.name
        ))
    }
}
