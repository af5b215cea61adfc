//! A source wrapper that applies table transforms.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_core::{
    BackfillValues, Capture, Failure, Key, KeyPart, LogDecoder, Position, SnapshotReader, Source,
    SourceExtensions, TableMap, TableName, TableSchema, codes,
};
use parking_lot::{Mutex, MutexGuard};

use super::{
    CompiledTransform, FilterCounters, TableTransforms, decoder::TransformedDecoder,
    reader::TransformedReader,
};
use crate::SourceFacts;

/// Most definitions of one table that are remembered: as it is, and as statements of the log changed it.
const MAX_SCHEMA_VERSIONS: usize = 64;

/// A source that exposes only the selected rows, columns and changes.
///
/// The source remembers the schemas that it returned ([`Source::load_tables`], [`Source::seen`]) and recognizes them
/// when they are passed back. For a table with a transform, it rejects any other schema.
#[derive(Clone, derive_more::Debug)]
#[debug("TransformedSource(inner: {inner:?}, choice: {:?})", self.seen.choice)]
pub struct TransformedSource {
    inner: Arc<dyn Source>,
    seen: Arc<TransformRegistry>,
}

/// The configured transforms, and their compiled forms for each schema that the source has returned.
pub(super) struct TransformRegistry {
    choice: TableTransforms,
    facts: SourceFacts,
    /// The latest last.
    known: Mutex<BTreeMap<TableName, Vec<Arc<CompiledTransform>>>>,
    pub(super) left_out: Arc<FilterCounters>,
}

impl TransformedSource {
    /// Sees a source through what is chosen; tables that are not named are seen as they are.
    pub fn new(inner: Arc<dyn Source>, choice: TableTransforms) -> Self {
        Self {
            inner,
            seen: Arc::new(TransformRegistry {
                choice,
                facts: SourceFacts::default(),
                known: Mutex::default(),
                left_out: Arc::default(),
            }),
        }
    }

    /// The counters of excluded rows and changes.
    pub fn left_out(&self) -> Arc<FilterCounters> {
        self.seen.left_out.clone()
    }
}

impl TransformRegistry {
    fn known(&self) -> MutexGuard<'_, BTreeMap<TableName, Vec<Arc<CompiledTransform>>>> {
        self.known.lock()
    }

    async fn make(&self, plain: TableSchema, source: &dyn Source) -> Result<TableSchema, Failure> {
        let Some(choice) = self.choice.of(&plain.name) else {
            return Ok(plain);
        };
        let name = plain.name.clone();
        let shape = CompiledTransform::new(choice, Arc::new(plain), &self.choice.texts, source, &self.facts)
            .await?
            .map_err(|problems| {
                Failure::new(codes::filter::NOT_USABLE, problems.join("; ")).context(&name)
            })?;
        let seen = TableSchema::clone(shape.seen());
        let mut known = self.known();
        let list = known.entry(name).or_default();
        list.retain(|old| !(is_same_schema(old.seen(), &seen) && is_same_schema(old.plain(), shape.plain())));
        if list.len() >= MAX_SCHEMA_VERSIONS {
            list.remove(0);
        }
        list.push(Arc::new(shape));
        Ok(seen)
    }

    /// The transform of a schema that this source returned; `None` if it has none.
    pub(super) fn find(&self, table: &TableSchema) -> Result<Option<Arc<CompiledTransform>>, Failure> {
        if self.choice.of(&table.name).is_none() {
            return Ok(None);
        }
        let known = self.known();
        let shape = known
            .get(&table.name)
            .and_then(|list| list.iter().rev().find(|s| is_same_schema(s.seen(), table)));
        shape.cloned().map(Some).ok_or_else(|| {
            let message = format!(
                "{} is defined otherwise than when its filter was checked",
                table.name
            );
            Failure::new(codes::schema::DEFINITION_DIFFERS, message).about_table(&table.name)
        })
    }
}

/// A table's transform, and the schema with which the inner source reads it.
type TransformedView = (Arc<CompiledTransform>, Arc<TableSchema>);

impl TransformRegistry {
    /// The transform of a table to read, and the schema to read it with; `None` if it has no transform.
    ///
    /// Verification reads by views of what was given out: with one key only, whose values may come in another character
    /// set. The columns of the key move as they are, so the view is one of the table itself, too.
    pub(super) fn view(&self, table: &TableSchema) -> Result<Option<TransformedView>, Failure> {
        if self.choice.of(&table.name).is_none() {
            return Ok(None);
        }
        let viewed = {
            let known = self.known();
            let mut shapes = known.get(&table.name).into_iter().flatten().rev();
            shapes.find(|s| is_view(s.seen(), table)).cloned()
        };
        let Some(shape) = viewed.filter(|s| !is_same_schema(s.seen(), table)) else {
            return Ok(self.find(table)?.map(|shape| {
                let layout = shape.snapshot().layout.clone();
                (shape, layout)
            }));
        };
        let program = shape.snapshot();
        let mut layout = TableSchema::clone(&program.layout);
        for key in &table.keys {
            for column in key.parts.iter().filter_map(|p| p.column) {
                let from = program
                    .copied_from(column)
                    .and_then(|i| layout.columns.get_mut(i));
                if let (Some(there), Some(here)) = (from, table.columns.get(column)) {
                    there.ty.clone_from(&here.ty);
                    there.nullable = here.nullable;
                }
            }
        }
        let part = |p: &KeyPart| {
            Some(KeyPart {
                column: Some(program.copied_from(p.column?)?),
                prefix: p.prefix,
            })
        };
        let key = |k: &Key| {
            Some(Key {
                parts: k.parts.iter().map(part).collect::<Option<_>>()?,
                ..k.clone()
            })
        };
        let keys: Option<Vec<Key>> = table.keys.iter().map(key).collect();
        layout.keys = keys.ok_or_else(|| {
            let message = format!("{}: a column of the key does not move as it is", table.name);
            Failure::new(codes::schema::DEFINITION_DIFFERS, message).about_table(&table.name)
        })?;
        Ok(Some((shape, Arc::new(layout))))
    }
}

/// Whether `view` says of the table what it is, but for its keys and the types of their columns.
fn is_view(table: &TableSchema, view: &TableSchema) -> bool {
    let in_key = |index: usize| {
        let mut parts = view.keys.iter().flat_map(|k| &k.parts);
        parts.any(|p| p.column == Some(index))
    };
    table.columns.len() == view.columns.len()
        && table
            .columns
            .iter()
            .zip(&view.columns)
            .enumerate()
            .all(|(i, (a, b))| a == b || (a.name == b.name && in_key(i)))
}

/// Whether two schemas are equal, ignoring estimates.
fn is_same_schema(a: &TableSchema, b: &TableSchema) -> bool {
    a.columns == b.columns && a.keys == b.keys
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Source for TransformedSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let tables = self.inner.load_tables(names).await?;
        let mut seen = Vec::with_capacity(tables.len());
        let mut problems = Vec::new();
        for table in tables {
            match self.seen.make(table, &*self.inner).await {
                Ok(table) => seen.push(table),
                Err(failure) if failure.code() == codes::filter::NOT_USABLE => problems.push(failure),
                Err(failure) => return Err(failure),
            }
        }
        match problems.len() {
            0 => Ok(seen),
            _ => {
                let details: Vec<_> = problems.iter().map(Failure::detail).collect();
                Err(Failure::new(codes::filter::NOT_USABLE, details.join("; ")))
            }
        }
    }

    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        self.inner.backfill_values(tables).await
    }

    async fn seen(&self, table: TableSchema) -> Result<TableSchema, Failure> {
        let table = self.inner.seen(table).await?;
        self.seen.make(table, &*self.inner).await
    }

    async fn logs_cascades(&self) -> Result<bool, Failure> {
        self.inner.logs_cascades().await
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        self.inner.current_position().await
    }

    async fn start_position(&self) -> Result<Position, Failure> {
        self.inner.start_position().await
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        self.inner.check_position(position).await
    }

    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        self.inner.check_continuity(position).await
    }

    async fn open_capture(&self, from: &Position) -> Result<Box<dyn Capture>, Failure> {
        self.inner.open_capture(from).await
    }

    fn decoder(&self, tables: Arc<TableMap>, from: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        let mut shapes = Vec::with_capacity(tables.len());
        let mut plain = Vec::with_capacity(tables.len());
        for table in tables.iter() {
            let shape = self.seen.find(table)?;
            plain.push(
                shape
                    .as_ref()
                    .map_or_else(|| table.clone(), |s| s.plain().clone()),
            );
            shapes.push(shape);
        }
        let mut map = TableMap::new(plain);
        if tables.follows_definitions() {
            map = map.following_definitions();
        }
        let inner = self.inner.decoder(Arc::new(map), from)?;
        Ok(Box::new(TransformedDecoder::new(
            inner,
            shapes,
            self.seen.left_out.clone(),
        )))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let inner = self.inner.open_snapshot().await?;
        Ok(Box::new(TransformedReader::new(inner, self.seen.clone())))
    }

    async fn log_end(&self) -> Result<Position, Failure> {
        self.inner.log_end().await
    }

    async fn reset_count(&self) -> Result<Option<u64>, Failure> {
        self.inner.reset_count().await
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        self.inner.extensions()
    }
}
