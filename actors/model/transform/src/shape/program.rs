//! Validates a table's transform against its schema and compiles it.

use std::sync::Arc;

use oms_charset::Charsets;
use oms_core::{
    Column, Failure, Key, KeyPart, Row, RowBuilder, RowCondition, Source, TableName, TableSchema, codes,
};

use super::{TableTransform, column_type::added_column_type, spec::ChangeKinds};
use crate::condition::{ComputedColumn, Condition, EvaluationError, FilterRules, SourceFacts};

const NO_SOURCE_RULES: &str =
    "filter: this source has no WHERE of its own: give the table `filter_rules: oms`";

/// A table's transform, compiled against one version of its schema.
#[derive(Debug)]
pub struct CompiledTransform {
    /// The table as it is at the source.
    plain: Arc<TableSchema>,
    /// The table as it is seen from here: chosen columns under their names at the destination, then the added ones.
    seen: Arc<TableSchema>,
    changes: ChangeKinds,
    /// For rows of the log, which have all columns.
    log: RowTransform,
    /// For rows of the snapshot, of which only the columns are read that are needed.
    snapshot: RowTransform,
    push_down: Option<RowCondition>,
}

/// Filters and converts rows of one layout.
#[derive(Debug)]
pub(super) struct RowTransform {
    /// The layout of the rows that go in.
    pub(super) layout: Arc<TableSchema>,
    pub(super) filter: Option<Condition>,
    /// The columns of an output row; `None` if they are those of the input row.
    cells: Option<Vec<OutputColumn>>,
}

#[derive(Debug)]
enum OutputColumn {
    /// A column of the row that goes in.
    Copied(usize),
    /// An added column: its name and value.
    Computed(String, Box<ComputedColumn>),
}

impl CompiledTransform {
    /// Checks what is chosen against a table that `source` has returned. `facts` keeps what that source has answered.
    ///
    /// # Errors
    /// The outer error is a failure to ask the source. The inner one has all mistakes, each with its place.
    pub async fn new(
        shape: &TableTransform,
        plain: Arc<TableSchema>,
        texts: &Arc<dyn Charsets>,
        source: &dyn Source,
        facts: &SourceFacts,
    ) -> Result<Result<Self, Vec<String>>, Failure> {
        let compiled = Self::without_filter(shape, plain.clone(), texts);
        let Some(text) = &shape.filter else {
            return Ok(compiled);
        };

        let filter = |layout| filter(text, shape.filter_rules, layout, texts, source, facts);
        let (mut compiled, of_log) = match (compiled, filter(plain).await?) {
            (Ok(compiled), Ok(of_log)) => (compiled, of_log),
            (compiled, of_log) => {
                let problems = compiled.err().into_iter().chain(of_log.err());
                return Ok(Err(problems.flatten().collect()));
            }
        };
        let of_snapshot = filter(compiled.snapshot.layout.clone()).await?;

        Ok(of_snapshot.map(|of_snapshot| {
            compiled.push_down = of_log.push_down();
            compiled.log.filter = Some(of_log);
            compiled.snapshot.filter = Some(of_snapshot);
            compiled
        }))
    }

    /// All that needs no source. The result knows the columns, and takes every row.
    pub(super) fn without_filter(
        shape: &TableTransform,
        plain: Arc<TableSchema>,
        texts: &Arc<dyn Charsets>,
    ) -> Result<Self, Vec<String>> {
        let mut problems = Vec::new();
        let chosen = projected_columns(shape, &plain, &mut problems);
        let mut seen = subset(&plain, &chosen);
        for (from, to) in &shape.renamed {
            match plain.column_index(from) {
                None if shape.follows => {}
                None => problems.push(format!("rename_columns: {} has no column `{from}`", plain.name)),
                Some(index) => match chosen.iter().position(|c| *c == index) {
                    None => problems.push(format!("rename_columns: column `{from}` does not move")),
                    Some(_) if to.is_empty() => {
                        problems.push(format!("rename_columns: column `{from}` gets no name"));
                    }
                    Some(place) => {
                        if let Some(column) = seen.columns.get_mut(place) {
                            column.name.clone_from(to);
                        }
                    }
                },
            }
        }
        for (i, (from, _)) in shape.renamed.iter().enumerate() {
            let again = shape
                .renamed
                .iter()
                .skip(i + 1)
                .any(|(other, _)| same(other, from));
            if again {
                problems.push(format!("rename_columns: column `{from}` is there twice"));
            }
        }
        for added in &shape.added {
            if added.name.is_empty() {
                problems.push("add_columns: a column has no name".to_owned());
            }
            match added_column_type(&added.ty) {
                Err(why) => problems.push(format!("add_columns: column `{}`: {why}", added.name)),
                Ok(ty) => seen.columns.push(Column {
                    name: added.name.clone(),
                    ty,
                    nullable: true,
                    generated: None,
                    invisible: false,
                    declared: Default::default(),
                }),
            }
        }
        for (i, column) in seen.columns.iter().enumerate() {
            let others = seen.columns.iter().skip(i + 1);
            if others.clone().any(|other| same(&other.name, &column.name)) {
                problems.push(format!("two columns would be named `{}`", column.name));
            }
        }
        let log = RowTransform::new(shape, plain.clone(), &chosen, &seen, texts, &mut problems);
        let (Some(log), true) = (log, problems.is_empty()) else {
            problems.dedup();
            return Err(problems);
        };
        for (column, cell) in seen.columns.iter_mut().zip(log.cells.iter().flatten()) {
            if let OutputColumn::Computed(_, computed) = cell {
                column.nullable = !computed.is_never_null();
            }
        }
        // The snapshot reads the replicated columns, those of the filter, and the inputs of computed columns.
        let mut read: Vec<usize> = chosen.clone();
        read.extend(log.inputs());
        for name in shape.filter_columns() {
            // PostgreSQL's columns may differ only in case.
            let columns = plain.columns.iter().enumerate();
            read.extend(
                columns
                    .filter(|(_, column)| same(&column.name, &name))
                    .map(|(at, _)| at),
            );
        }
        read.sort_unstable();
        read.dedup();
        let snapshot = if read.len() == plain.columns.len() {
            RowTransform::new(shape, plain.clone(), &chosen, &seen, texts, &mut problems)
        } else {
            let layout = Arc::new(subset(&plain, &read));
            let places: Vec<usize> = chosen
                .iter()
                .filter_map(|c| read.iter().position(|r| r == c))
                .collect();
            RowTransform::new(shape, layout, &places, &seen, texts, &mut problems)
        };
        let Some(snapshot) = snapshot else {
            return Err(problems);
        };
        Ok(Self {
            plain,
            seen: Arc::new(seen),
            changes: shape.changes,
            log,
            snapshot,
            push_down: None,
        })
    }

    /// The table as it is at the source.
    pub fn plain(&self) -> &Arc<TableSchema> {
        &self.plain
    }

    /// The table as it is seen through the choice: chosen columns under their names at the destination, then the added
    /// ones; keys all of whose columns move.
    pub fn seen(&self) -> &Arc<TableSchema> {
        &self.seen
    }

    /// The part of the filter that the source evaluates.
    pub fn push_down(&self) -> Option<&RowCondition> {
        self.push_down.as_ref()
    }

    pub(super) fn changes(&self) -> ChangeKinds {
        self.changes
    }

    pub(super) fn log(&self) -> &RowTransform {
        &self.log
    }

    pub(super) fn snapshot(&self) -> &RowTransform {
        &self.snapshot
    }
}

/// The filter for rows of one layout, or its mistakes.
async fn filter(
    text: &str,
    rules: FilterRules,
    layout: Arc<TableSchema>,
    texts: &Arc<dyn Charsets>,
    source: &dyn Source,
    facts: &SourceFacts,
) -> Result<Result<Condition, Vec<String>>, Failure> {
    let comparisons = source.extensions().comparisons;
    let condition = match (rules, comparisons) {
        (FilterRules::Oms, _) => Condition::new(text, &layout, texts.clone()),
        (FilterRules::Source, Some(source)) => {
            Condition::as_at_source(text, &layout, texts.clone(), source, facts).await?
        }
        (FilterRules::Source, None) => return Ok(Err(vec![NO_SOURCE_RULES.to_owned()])),
    };
    Ok(condition.map_err(|mistakes| mistakes.iter().map(|m| format!("filter: {m}")).collect()))
}

fn same(a: &str, b: &str) -> bool {
    a.to_lowercase() == b.to_lowercase()
}

/// Indexes of the columns that move, in the order of the table.
fn projected_columns(shape: &TableTransform, plain: &TableSchema, problems: &mut Vec<String>) -> Vec<usize> {
    if !shape.columns.is_empty() && !shape.omitted.is_empty() {
        problems
            .push("columns: name those that move here, or those that do not in `omit_columns`".to_owned());
    }
    let mut find = |field: &str, names: &[String]| {
        let mut found: Vec<usize> = Vec::new();
        for name in names {
            match plain.column_index(name) {
                None if shape.follows => {}
                None => problems.push(format!("{field}: {} has no column `{name}`", plain.name)),
                Some(index) if found.contains(&index) => {
                    problems.push(format!("{field}: column `{name}` is there twice"));
                }
                Some(index) => found.push(index),
            }
        }
        found
    };
    let (listed, omitted) = (
        find("columns", &shape.columns),
        find("omit_columns", &shape.omitted),
    );
    let chosen: Vec<usize> = (0..plain.columns.len())
        .filter(|i| shape.columns.is_empty() || listed.contains(i))
        .filter(|i| !omitted.contains(i))
        .collect();
    for index in plain.row_key_columns().unwrap_or_default() {
        if !chosen.contains(&index)
            && let Some(column) = plain.columns.get(index)
        {
            problems.push(format!(
                "columns: `{}` must move, because it belongs to the key by which rows of {} are found",
                column.name, plain.name
            ));
        }
    }
    if chosen.is_empty() {
        problems.push(format!("columns: no column of {} moves", plain.name));
    }
    chosen
}

/// The table with only these columns, and the keys all of whose columns are among them.
fn subset(plain: &TableSchema, chosen: &[usize]) -> TableSchema {
    let part = |part: &KeyPart| match part.column {
        None => Some(part.clone()),
        Some(old) => Some(KeyPart {
            column: Some(chosen.iter().position(|c| *c == old)?),
            prefix: part.prefix,
        }),
    };
    let keys = plain.keys.iter().filter_map(|key| {
        Some(Key {
            name: key.name.clone(),
            primary: key.primary,
            parts: key.parts.iter().map(part).collect::<Option<_>>()?,
        })
    });
    TableSchema {
        name: plain.name.clone(),
        engine: plain.engine.clone(),
        columns: chosen
            .iter()
            .filter_map(|i| plain.columns.get(*i).cloned())
            .collect(),
        keys: keys.collect(),
        estimated_rows: plain.estimated_rows,
        estimated_bytes: plain.estimated_bytes,
        cascades: plain.cascades.clone(),
    }
}

impl RowTransform {
    /// `places` are the chosen columns within the layout.
    fn new(
        shape: &TableTransform,
        layout: Arc<TableSchema>,
        places: &[usize],
        seen: &TableSchema,
        texts: &Arc<dyn Charsets>,
        problems: &mut Vec<String>,
    ) -> Option<Self> {
        let before = problems.len();
        let mut cells: Vec<OutputColumn> = places.iter().map(|i| OutputColumn::Copied(*i)).collect();
        for added in &shape.added {
            let Some(column) = seen.columns.iter().find(|c| c.name == added.name) else {
                continue;
            };
            match ComputedColumn::new(&added.value, &column.ty, &layout, texts.clone()) {
                Ok(computed) => cells.push(OutputColumn::Computed(added.name.clone(), Box::new(computed))),
                Err(mistakes) => problems.extend(
                    mistakes
                        .iter()
                        .map(|m| format!("add_columns: column `{}`: {m}", added.name)),
                ),
            }
        }
        if problems.len() > before {
            return None;
        }
        let all = layout.columns.len();
        let same = places.len() == all && cells.len() == all;
        Some(Self {
            layout,
            filter: None,
            cells: (!same).then_some(cells),
        })
    }

    /// Columns of the layout that added columns read.
    fn inputs(&self) -> Vec<usize> {
        let mut columns = Vec::new();
        for cell in self.cells.iter().flatten() {
            if let OutputColumn::Computed(_, computed) = cell {
                columns.extend(computed.columns());
            }
        }
        columns
    }

    /// Whether a row moves.
    pub(super) fn takes(&self, row: &Row) -> Result<bool, Failure> {
        match &self.filter {
            None => Ok(true),
            Some(filter) => filter
                .holds(row)
                .map_err(|e| failure(&self.layout.name, "the filter", e)),
        }
    }

    /// The row as it is seen from here.
    pub(super) fn convert(&self, row: Row, builder: &mut RowBuilder) -> Result<Row, Failure> {
        let Some(cells) = &self.cells else {
            return Ok(row);
        };
        builder.begin(u16::try_from(cells.len()).unwrap_or(u16::MAX));
        for cell in cells {
            match cell {
                OutputColumn::Copied(index) => builder.push_cell(row.cell(*index)),
                OutputColumn::Computed(name, computed) => computed
                    .push(&row, builder)
                    .map_err(|e| failure(&self.layout.name, &format!("the value of column `{name}`"), e))?,
            }
        }
        builder
            .finish()
            .map_err(|e| Failure::new(codes::apply::INTERNAL, format!("{}: {e}", self.layout.name)))
    }

    /// Column of the layout from which a column is copied that is seen.
    pub(super) fn copied_from(&self, seen: usize) -> Option<usize> {
        match &self.cells {
            None => Some(seen),
            Some(cells) => match cells.get(seen) {
                Some(OutputColumn::Copied(index)) => Some(*index),
                _ => None,
            },
        }
    }
}

fn failure(table: &TableName, what: &str, e: EvaluationError) -> Failure {
    let code = if e.absent {
        codes::apply::PARTIAL_IMAGE
    } else {
        codes::filter::NO_VALUE
    };
    Failure::new(code, format!("{table}: {what}, character {}: {}", e.at, e.why))
}
