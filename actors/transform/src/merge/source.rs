//! A source wrapper that presents each group of merged tables as one table.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use async_trait::async_trait;
use oms_core::{
    Capture, Column, Failure, LogDecoder, Position, Row, RowBuilder, SnapshotReader, Source, TableMap,
    TableName, TableSchema, Value, codes,
};

use super::{
    MergedTables,
    decoder::{MergedDecoder, MergedMember},
    merge_problems,
    reader::MergedReader,
};

/// A source that presents each group of merged tables as its first table, with the rows and changes of the whole group.
///
/// It remembers the schemas that it returned ([`Source::load_tables`]) and recognizes them when they are passed back.
/// It checks whether a key that it reads occurs in several of the tables (`OMS-SRC-0018`). Rows of merged tables are
/// unordered.
#[derive(Clone)]
pub struct MergedSource {
    inner: Arc<dyn Source>,
    known: Arc<MergeGroupRegistry>,
}

/// Definitions of tables that are seen as one, the first first.
type Definitions = Arc<Vec<Arc<TableSchema>>>;

/// The schemas of the tables in one merge group.
#[derive(Clone)]
pub(super) struct MergeGroupSchemas {
    /// As they are defined.
    pub(super) own: Definitions,
    /// As they are to be read: verification reads by views, which have one key and maybe take its values in another
    /// character set.
    pub(super) read: Definitions,
}

/// The member schemas of each merge group, recorded when the representative's schema was returned.
pub(super) struct MergeGroupRegistry {
    tables: MergedTables,
    /// The members' own, the first first.
    known: Mutex<BTreeMap<TableName, Definitions>>,
    /// Those given to [`MergedSource::follow`], with the defaults of their columns. Decoders prefer them.
    followed: Mutex<BTreeMap<TableName, (Definitions, Row)>>,
}

impl fmt::Debug for MergedSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MergedSource")
            .field("inner", &self.inner)
            .field("tables", &self.known.tables)
            .finish()
    }
}

impl MergedSource {
    /// Sees a source with these tables merged.
    pub fn new(inner: Arc<dyn Source>, tables: MergedTables) -> Self {
        Self {
            inner,
            known: Arc::new(MergeGroupRegistry {
                tables,
                known: Mutex::default(),
                followed: Mutex::default(),
            }),
        }
    }

    /// Has later decoders take tables of these definitions as one, whatever the source has now. Gives that table: the first, with
    /// the columns that only others have at its end. A row gets the `default`, a row of one value, of a column that its own table lacks.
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
        let key = |table: &TableSchema| -> Vec<String> {
            let columns = table.row_key_columns().unwrap_or_default().into_iter();
            columns
                .filter_map(|at| Some(table.columns.get(at)?.name.clone()))
                .collect()
        };
        for member in members.iter().skip(1) {
            let mut fits = key(member) == key(&union);
            for column in &member.columns {
                match union.columns.iter().find(|known| known.name == column.name) {
                    Some(known) => fits &= known.ty == column.ty,
                    None => union.columns.push(column.clone()),
                }
            }
            if !fits {
                let words = format!(
                    "{} is merged with {}, which has other types or another key",
                    member.name, union.name
                );
                return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, words).of_table(&member.name));
            }
        }
        let differs = |why: &str| {
            let words = format!(
                "the tables that are merged with {} have different columns{why}",
                union.name
            );
            Failure::new(codes::schema::DEFINITION_DIFFERS, words).of_table(&union.name)
        };
        let mut defaults = RowBuilder::new();
        defaults.begin(
            union
                .columns
                .len()
                .try_into()
                .map_err(|_| differs(", too many"))?,
        );
        for column in &union.columns {
            let mut owners = members
                .iter()
                .filter(|member| member.column_index(&column.name).is_some());
            if owners.clone().count() == members.len() {
                defaults.push(Value::Absent);
                continue;
            }
            let value = owners.find_map(|owner| default(&owner.name, column));
            let value =
                value.ok_or_else(|| differs(&format!(", and `{}` has no constant default", column.name)))?;
            defaults.push(value.get(0));
        }
        let defaults = defaults.finish().map_err(|_| differs(", with large defaults"))?;
        let members = Arc::new(members.into_iter().map(Arc::new).collect());
        self.known
            .followed()
            .insert(union.name.clone(), (members, defaults));
        Ok(Some(union))
    }
}

impl MergeGroupRegistry {
    fn known(&self) -> MutexGuard<'_, BTreeMap<TableName, Definitions>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn followed(&self) -> MutexGuard<'_, BTreeMap<TableName, (Definitions, Row)>> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What of the inner source the table stands for; `None`: only for itself.
    pub(super) fn find(&self, table: &TableSchema) -> Result<Option<MergeGroupSchemas>, Failure> {
        if self.tables.members(&table.name).is_none() {
            return Ok(None);
        }
        let members = self.known().get(&table.name).cloned();
        let alike = |first: &Arc<TableSchema>| {
            let names =
                |table: &TableSchema| table.columns.iter().map(|c| c.name.clone()).collect::<Vec<_>>();
            names(first) == names(table)
        };
        let Some(own) = members.filter(|all| all.first().is_some_and(alike)) else {
            let words = format!(
                "{} is defined otherwise than when its tables were compared",
                table.name
            );
            return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, words));
        };
        let is_plain = own
            .first()
            .is_some_and(|first| first.columns == table.columns && first.keys == table.keys);
        let read = if is_plain {
            own.clone()
        } else {
            let view = |member: &Arc<TableSchema>| TableSchema {
                name: member.name.clone(),
                ..table.clone()
            };
            Arc::new(own.iter().map(|member| Arc::new(view(member))).collect())
        };
        Ok(Some(MergeGroupSchemas { own, read }))
    }

    /// The table that stands for these, and remembers them.
    fn make(&self, members: Vec<TableSchema>) -> Result<Option<TableSchema>, Vec<String>> {
        let problems = merge_problems(&members);
        if !problems.is_empty() {
            return Err(problems);
        }
        let sum = |of: fn(&TableSchema) -> u64| members.iter().map(of).fold(0, u64::saturating_add);
        let (rows, bytes) = (sum(|t| t.estimated_rows), sum(|t| t.estimated_bytes));
        let Some(mut seen) = members.first().cloned() else {
            return Ok(None);
        };
        (seen.estimated_rows, seen.estimated_bytes) = (rows, bytes);
        let members = members.into_iter().map(Arc::new).collect();
        self.known().insert(seen.name.clone(), Arc::new(members));
        Ok(Some(seen))
    }
}

#[async_trait]
impl Source for MergedSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        let groups: Vec<&[TableName]> = names
            .iter()
            .map(|name| {
                self.known
                    .tables
                    .members(name)
                    .unwrap_or(std::slice::from_ref(name))
            })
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
            match self.known.make(members) {
                Ok(table) => seen.extend(table),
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

    fn seen(&self, table: TableSchema) -> Result<TableSchema, Failure> {
        self.inner.seen(table)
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

    async fn position_at(&self, time_us: i64) -> Result<Position, Failure> {
        self.inner.position_at(time_us).await
    }

    async fn kept_for(&self, position: &Position) -> Result<Option<std::time::Duration>, Failure> {
        self.inner.kept_for(position).await
    }

    async fn prepare(&self) -> Result<(), Failure> {
        self.inner.prepare().await
    }

    async fn release(&self) -> Result<(), Failure> {
        self.inner.release().await
    }

    fn keeps(&self) -> Option<String> {
        self.inner.keeps()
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
            let (followed, defaults) = self.known.followed().get(&table.name).cloned().unzip();
            let members = match followed {
                Some(members) => members,
                None => self
                    .known
                    .find(table)?
                    .map_or_else(|| Arc::new(vec![table.clone()]), |group| group.own),
            };
            let mut members = members.iter().map(|member| {
                (
                    member.clone(),
                    MergedMember::of(member, (number, table), defaults.as_ref()),
                )
            });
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
}
