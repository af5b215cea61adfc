//! A source wrapper that presents each group of merged tables as one table.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use oms_core::{
    BackfillValues, Capture, Column, Failure, LogDecoder, Position, Row, RowBuilder, SnapshotReader, Source,
    SourceExtensions, TableMap, TableName, TableSchema, Value, codes,
};
use parking_lot::{Mutex, MutexGuard};

use super::{
    MergedTables, common_backfill,
    decoder::{MergedDecoder, MergedMember},
    layout::RowLayout,
    merge_problems, merged_schema,
    reader::MergedReader,
    union::{column_of, key_names, keys_in},
};

/// A source that presents each group of merged tables as its first table, with the rows and changes of the whole group.
///
/// The source remembers the schemas that it returned ([`Source::load_tables`]) and recognizes them when they are passed
/// back. It checks whether a key that it reads occurs in several of the tables (`OMS-SRC-0018`). Rows of merged tables
/// are unordered.
#[derive(Clone, derive_more::Debug)]
#[debug("MergedSource(inner: {inner:?}, tables: {:?})", self.tables())]
pub struct MergedSource {
    inner: Arc<dyn Source>,
    known: Arc<MergeSetRegistry>,
    backfills: bool,
}

/// Definitions of tables that are seen as one, the first first.
type MemberSchemas = Arc<Vec<Arc<TableSchema>>>;

/// The schemas of the tables in one merge group.
#[derive(Clone)]
pub(super) struct MergeSetSchemas {
    /// As they are defined.
    pub(super) own: MemberSchemas,
    /// As they are to be read: verification reads by views, which have one key and maybe take its values in another
    /// character set.
    pub(super) read: MemberSchemas,
    pub(super) layouts: Arc<Vec<Option<RowLayout>>>,
}

/// Tables, and the one that they are presented as.
#[derive(Clone)]
struct MergeSet {
    table: Arc<TableSchema>,
    members: MemberSchemas,
    /// The row layout of each member.
    layouts: Arc<Vec<Option<RowLayout>>>,
}

impl MergeSet {
    /// `default` gives a member's backfill value of a column.
    fn new(
        table: &TableSchema,
        members: Vec<TableSchema>,
        default: &dyn Fn(&TableName, &Column) -> Option<Row>,
    ) -> Result<Self, Failure> {
        let differs = |why: &str| {
            let message = format!(
                "the tables that are merged with {} have different columns{why}",
                table.name
            );
            Failure::new(codes::schema::DEFINITION_DIFFERS, message).of_table(&table.name)
        };
        let mut defaults = RowBuilder::new();
        defaults.begin(
            table
                .columns
                .len()
                .try_into()
                .map_err(|_| differs(", too many"))?,
        );
        for column in &table.columns {
            if members
                .iter()
                .all(|member| member.column_index(&column.name).is_some())
            {
                defaults.push(Value::Absent);
                continue;
            }
            let value = common_backfill(&members, column, default)
                .ok_or_else(|| differs(&format!(", and `{}` has no common constant default", column.name)))?;
            defaults.push(value.get(0));
        }
        let defaults = defaults.finish().map_err(|_| differs(", with large defaults"))?;
        let layouts = members
            .iter()
            .map(|member| RowLayout::for_member(member, table, &defaults));
        let layouts = Arc::new(layouts.collect());
        Ok(Self {
            table: Arc::new(table.clone()),
            members: Arc::new(members.into_iter().map(Arc::new).collect()),
            layouts,
        })
    }

    /// A member with the keys and the altered columns of a view of the group's table.
    fn viewed(&self, member: &TableSchema, view: &TableSchema) -> TableSchema {
        let column = |own: &Column| {
            let altered =
                column_of(view, &own.name).filter(|c| Some(*c) != column_of(&self.table, &own.name));
            altered.unwrap_or(own).clone()
        };
        TableSchema {
            name: member.name.clone(),
            columns: member.columns.iter().map(column).collect(),
            keys: keys_in(view, member),
            ..view.clone()
        }
    }
}

/// The member schemas of each merge group, recorded when the representative's schema was returned.
pub(super) struct MergeSetRegistry {
    tables: Mutex<Arc<MergedTables>>,
    known: Mutex<BTreeMap<TableName, MergeSet>>,
    /// The groups given to [`MergedSource::follow`]. Decoders prefer them.
    followed: Mutex<BTreeMap<TableName, MergeSet>>,
}

impl MergedSource {
    /// Sees a source with these tables merged.
    pub fn new(inner: Arc<dyn Source>, tables: MergedTables) -> Self {
        Self {
            inner,
            known: Arc::new(MergeSetRegistry {
                tables: Mutex::new(Arc::new(tables)),
                known: Mutex::default(),
                followed: Mutex::default(),
            }),
            backfills: false,
        }
    }

    /// With `backfills` a group is presented by its [`merged_schema`], and a row gets the [`common_backfill`] of each column that its
    /// own table lacks. That is what DDL replication leaves at the destination. Without, the tables must be equal.
    #[must_use]
    pub fn with_backfill(self, backfills: bool) -> Self {
        Self { backfills, ..self }
    }

    /// The present groups.
    pub fn tables(&self) -> Arc<MergedTables> {
        self.known.tables()
    }

    /// Merges these tables from now on. They must be loaded again.
    pub fn regroup(&self, tables: MergedTables) {
        *self.known.tables.lock() = Arc::new(tables);
    }

    /// Makes later decoders take tables of these definitions as one, whatever the source has now. Gives that table: the
    /// first, with the columns that only others have at its end. A row gets the `default`, a row of one value, of a
    /// column that its own table lacks.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005` if a column has different types or no default, or the keys differ.
    pub fn follow(
        &self,
        members: Vec<TableSchema>,
        default: &dyn Fn(&TableName, &Column) -> Option<Row>,
    ) -> Result<Option<TableSchema>, Failure> {
        let Some(mut union) = members.first().cloned() else {
            return Ok(None);
        };
        for member in members.iter().skip(1) {
            let mut fits = key_names(member) == key_names(&union);
            for column in &member.columns {
                match union.columns.iter().find(|known| known.name == column.name) {
                    Some(known) => fits &= known.ty == column.ty,
                    None => union.columns.push(column.clone()),
                }
            }
            if !fits {
                let message = format!(
                    "{} is merged with {}, which has other types or another key",
                    member.name, union.name
                );
                return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, message).of_table(&member.name));
            }
        }
        let group = MergeSet::new(&union, members, default)?;
        self.known.followed().insert(union.name.clone(), group);
        Ok(Some(union))
    }

    /// The table that stands for these, or why there is none.
    fn representative(&self, members: &[TableSchema]) -> Result<TableSchema, Vec<String>> {
        let mut table = if self.backfills {
            merged_schema(members)?
        } else {
            let problems = merge_problems(members);
            members
                .first()
                .filter(|_| problems.is_empty())
                .cloned()
                .ok_or(problems)?
        };
        let sum = |of: fn(&TableSchema) -> u64| members.iter().map(of).fold(0, u64::saturating_add);
        (table.estimated_rows, table.estimated_bytes) =
            (sum(|t| t.estimated_rows), sum(|t| t.estimated_bytes));
        Ok(table)
    }

    /// Remembers the tables that a representative stands for.
    async fn remember(&self, table: &TableSchema, members: Vec<TableSchema>) -> Result<(), Failure> {
        let values = match members.iter().any(|m| m.columns.len() < table.columns.len()) {
            true => self.inner.backfill_values(&members).await?,
            false => BackfillValues::new(),
        };
        let default =
            |name: &TableName, column: &Column| values.get(&(name.clone(), column.name.clone())).cloned();
        let group = MergeSet::new(table, members, &default)?;
        self.known.known().insert(table.name.clone(), group);
        Ok(())
    }
}

impl MergeSetRegistry {
    fn tables(&self) -> Arc<MergedTables> {
        self.tables.lock().clone()
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<TableName, MergeSet>> {
        self.known.lock()
    }

    fn followed(&self) -> MutexGuard<'_, BTreeMap<TableName, MergeSet>> {
        self.followed.lock()
    }

    /// The merge group that the table represents; `None` if it is not merged.
    pub(super) fn find(&self, table: &TableSchema) -> Result<Option<MergeSetSchemas>, Failure> {
        if self.tables().members(&table.name).is_none() {
            return Ok(None);
        }
        let group = self.known().get(&table.name).cloned();
        let alike = |group: &MergeSet| {
            let names = group.table.columns.iter().map(|c| &c.name);
            names.eq(table.columns.iter().map(|c| &c.name))
        };
        let Some(group) = group.filter(alike) else {
            let message = format!(
                "{} is defined otherwise than when its tables were compared",
                table.name
            );
            return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, message).about_table(&table.name));
        };
        let read = if group.table.columns == table.columns && group.table.keys == table.keys {
            group.members.clone()
        } else {
            let views = group
                .members
                .iter()
                .map(|member| Arc::new(group.viewed(member, table)));
            Arc::new(views.collect())
        };
        Ok(Some(MergeSetSchemas {
            own: group.members,
            read,
            layouts: group.layouts,
        }))
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Source for MergedSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let tables = self.tables();
        let groups: Vec<&[TableName]> = names
            .iter()
            .map(|name| tables.members(name).unwrap_or(std::slice::from_ref(name)))
            .collect();
        let all: Vec<TableName> = groups.iter().flat_map(|g| g.iter().cloned()).collect();
        let mut loaded = self.inner.load_tables(&all).await?.into_iter();
        let mut seen = Vec::with_capacity(names.len());
        let mut problems = Vec::new();
        for group in groups {
            let members: Vec<TableSchema> = loaded.by_ref().take(group.len()).collect();
            if group.len() == 1 {
                seen.extend(members);
                continue;
            }
            let representative = self.representative(&members);
            match representative {
                Ok(table) => {
                    self.remember(&table, members).await?;
                    seen.push(table);
                }
                Err(found) => problems.extend(found),
            }
        }
        if problems.is_empty() {
            Ok(seen)
        } else {
            Err(Failure::new(
                codes::schema::DEFINITION_DIFFERS,
                format!("tables that are merged: {}", problems.join("; ")),
            ))
        }
    }

    async fn seen(&self, table: TableSchema) -> Result<TableSchema, Failure> {
        self.inner.seen(table).await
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
        // The first table of each group keeps the group's number; the others follow.
        let (mut all, mut hidden) = (Vec::with_capacity(tables.len()), Vec::new());
        for (number, table) in (0u32..).zip(tables.iter()) {
            let followed = self.known.followed().get(&table.name).cloned();
            let (members, layouts) = match followed {
                Some(group) => (group.members, group.layouts),
                None => match self.known.find(table)? {
                    Some(group) => (group.own, group.layouts),
                    None => (Arc::new(vec![table.clone()]), Arc::new(vec![None])),
                },
            };
            let layouts = layouts.iter().map(|layout| MergedMember {
                group: number,
                layout: layout.clone(),
            });
            let mut members = members.iter().cloned().zip(layouts);
            all.extend(members.next());
            hidden.extend(members);
        }
        let (all, members): (Vec<_>, Vec<_>) = all.into_iter().chain(hidden).unzip();
        let mut map = TableMap::new(all);
        if tables.follows_definitions() {
            map = map.following_definitions();
        }
        let inner = self.inner.decoder(Arc::new(map), from)?;
        Ok(Box::new(MergedDecoder::new(inner, members)))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let inner = self.inner.open_snapshot().await?;
        Ok(Box::new(MergedReader::new(inner, self.known.clone())))
    }

    async fn log_end(&self) -> Result<Position, Failure> {
        self.inner.log_end().await
    }

    async fn reset_count(&self) -> Result<Option<u64>, Failure> {
        self.inner.reset_count().await
    }

    /// Merged tables have none in common: each got its columns at its own time.
    async fn backfill_values(&self, tables: &[TableSchema]) -> Result<BackfillValues, Failure> {
        let merged = self.tables();
        let is_single = |table: &&TableSchema| merged.members(&table.name).is_none_or(|all| all.len() < 2);
        let single: Vec<TableSchema> = tables.iter().filter(is_single).cloned().collect();
        if single.is_empty() {
            return Ok(BackfillValues::new());
        }
        self.inner.backfill_values(&single).await
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        self.inner.extensions()
    }
}
