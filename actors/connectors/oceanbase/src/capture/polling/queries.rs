//! Builds the SQL queries of a polling cycle. No I/O.
//!
//! `n` is a row at the cycle's end, `o` the same row at its start, and `d` a row from the delta scan. The SCN of a
//! row's last change can be used in conditions, but not in the select list. OceanBase CE knows it only for a table that
//! is no operand of a join.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Column, ColumnType, Failure, Key, TableName, TableSchema};
use oms_mysql::snapshot::image_list;
pub(crate) use oms_sql::quote_identifier as quoted;

use super::retained_rows::RetainedRows;
use crate::row_identity::{Comparison, HIDDEN_KEY, RowIdentity, comparable};

/// The tables themselves are read. By itself the server may take any index, and one that was made after an SCN is
/// refused when it is asked for that SCN, with the error of a table that was redefined.
const FULL_SCAN_HINT: &str = "/*+ FULL(n) FULL(o) */ ";
/// Also shows the key that OceanBase gives to the rows of tables without one.
pub(crate) const FULL_SCAN_WITH_HIDDEN_KEY: &str =
    "/*+ FULL(n) FULL(o) opt_param('hidden_column_visible', 'true') */ ";
const WHOLE_BY_DELTA: &str = "/*+ FULL(d) FULL(n) FULL(o) opt_param('hidden_column_visible', 'true') */ ";
/// The column that makes a read at one SCN with a condition on `ora_rowscn` a delta scan: only when it is selected does the kernel
/// read the changes alone, and rows that are gone with them. `N`: the row is there; `O`: it is gone.
const DELTA_SCAN_COLUMN: &str = "d.OLD_NEW$$";

/// The values with which a row of [`DiffScope::changed_rows`] begins: whether it is new, whether it is moved, and whether the collated
/// parts of its two keys agree.
pub(super) const CONDITIONS: usize = 3;

/// How changed rows are found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiffMethod {
    /// By the SCN of each row's last change, and by comparing both SCNs for deleted rows.
    Difference,
    /// By the kernel's delta scan, which reads the changes alone.
    Delta,
}

/// Asks for the changes of a table since an SCN until that same SCN: an answer means that the server has a delta scan.
pub(super) fn delta_probe(table: &TableName, scn: u64) -> String {
    format!(
        "SELECT {WHOLE_BY_DELTA}{DELTA_SCAN_COLUMN} FROM {table} AS OF SNAPSHOT {scn} d WHERE d.ora_rowscn > {scn} LIMIT 1"
    )
}

/// Counts the rows `n` of a table at an SCN that meet a condition on their `ora_rowscn`. CE 4.3.1 refuses that if it can push the count
/// down to its storage, which the derived table prevents.
pub(crate) fn count_by_scn(table: &str, scn: u64, condition: &str) -> String {
    format!(
        "SELECT COUNT(*) FROM (SELECT /*+ NO_MERGE FULL(n) */ 1 FROM {table} AS OF SNAPSHOT {scn} n WHERE {condition}) c"
    )
}

/// The fact about a scope that one query of a change probe returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbeFact {
    /// Gives a row if one was written since the beginning; with a delta scan, also if one was deleted.
    Changed = 0,
    /// The number of rows at the beginning.
    RowsBefore = 1,
    /// The number of rows at the end.
    RowsAfter = 2,
    /// Fails if the beginning is no longer retained, so that a delta scan might lack deleted rows.
    Retained = 3,
}

/// A table, or one partition of a table without a key: its hidden key identifies rows only within a partition.
#[derive(Clone, Debug)]
pub(super) struct DiffScope {
    pub(super) table: Arc<TableSchema>,
    /// Empty: the whole table.
    partition: String,
    /// The name of that partition.
    pub(super) partition_name: Option<String>,
    /// The condition for the only rows that are read, at both SCNs. `None`: all are.
    keys: Option<Arc<str>>,
    pub(super) identity: RowIdentity,
    /// Whether a row that stays changes a value of another unique key; none: it has no such keys.
    moves: Option<String>,
    /// Whether the two images of a row have to be asked for apart.
    apart: bool,
    reading: DiffMethod,
    earlier: BaselineRows,
    /// Numbers of commits whose rows are left out, as a list of SQL; empty: none.
    left_out: Arc<str>,
}

/// The features of a scope that decide which SQL its queries use.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScopeForm {
    comparisons: BTreeSet<Comparison>,
    is_partition: bool,
    has_moves: bool,
    apart: bool,
}

/// The rows at the first SCN that are compared with those at the second.
#[derive(Clone, Debug, PartialEq, Eq)]
enum BaselineRows {
    All,
    /// The rows of some partitions: the clause that selects them.
    Of(String),
    /// None: all rows of the end are new.
    None,
}

/// The start and end SCNs of a polling cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ScnInterval {
    /// Everything committed at or before it was in earlier polling cycles.
    pub(super) from: u64,
    /// Everything committed at or before it, and nothing else, is in this cycle or an earlier one.
    pub(super) to: u64,
}

/// Whether values of this column may be stored beside their row. A statement that gives such a value of both SCNs
/// ends with error 4016 as soon as it was updated in between.
fn may_be_out_of_row(column: &Column) -> bool {
    matches!(
        column.ty,
        ColumnType::Text { .. } | ColumnType::Blob { .. } | ColumnType::Json | ColumnType::Geometry { .. }
    )
}

/// The scopes of a table with these partitions.
///
/// # Errors
/// `OMS-SCHEMA-0005` when the key names a column that is not there.
pub(super) fn scopes(
    table: &Arc<TableSchema>,
    partitions: &[String],
    reading: DiffMethod,
) -> Result<Vec<DiffScope>, Failure> {
    scopes_by(table.row_key(), table, partitions, reading)
}

/// The scopes of a table, with rows identified by this key of the table, or by the hidden one.
fn scopes_by(
    key: Option<&Key>,
    table: &Arc<TableSchema>,
    partitions: &[String],
    reading: DiffMethod,
) -> Result<Vec<DiffScope>, Failure> {
    let scope = DiffScope {
        table: table.clone(),
        partition: String::new(),
        partition_name: None,
        keys: None,
        identity: RowIdentity::new(table, key)?,
        moves: changes_a_key(table, table.keys.iter().filter(|other| Some(*other) != key)),
        apart: table.columns.iter().any(may_be_out_of_row),
        reading,
        earlier: BaselineRows::All,
        left_out: Arc::default(),
    };
    if key.is_some() || partitions.is_empty() {
        return Ok(vec![scope]);
    }
    let of = |name: &String| DiffScope {
        partition: format!(" PARTITION ({})", quoted(name)),
        partition_name: Some(name.clone()),
        ..scope.clone()
    };
    Ok(partitions.iter().map(of).collect())
}

/// The condition that a row has changed its value of one of these keys; `None` if there is no key.
fn changes_a_key<'k>(table: &TableSchema, keys: impl IntoIterator<Item = &'k Key>) -> Option<String> {
    let mut moved = Vec::new();
    for key in keys {
        for part in &key.parts {
            moved.push(match part.column.and_then(|place| table.columns.get(place)) {
                Some(column) if !may_be_out_of_row(column) => {
                    format!(
                        "NOT ({} <=> {})",
                        comparable(column, "n"),
                        comparable(column, "o")
                    )
                }
                // An expression would need evaluating, and an out-of-row value another statement: assume that any
                // change moves the key.
                _ => "TRUE".to_owned(),
            });
        }
    }
    (!moved.is_empty()).then(|| moved.join(" OR "))
}

/// The scopes of a table for the polling cycle in which DDL changed it: as [`scopes`], and by comparison. Another key than the
/// primary one may be younger than the rows of the beginning.
///
/// # Errors
/// As [`scopes`].
pub(super) fn scopes_after_ddl(
    table: &Arc<TableSchema>,
    partitions: &[String],
    past: &RetainedRows,
) -> Result<Vec<DiffScope>, Failure> {
    let primary = table.keys.iter().find(|key| key.primary);
    let mut all = scopes_by(primary, table, partitions, DiffMethod::Difference)?;
    let clause = |names: &[String]| {
        let names: Vec<String> = names.iter().map(|name| quoted(name)).collect();
        format!(" PARTITION ({})", names.join(", "))
    };
    for scope in &mut all {
        scope.earlier = match past {
            RetainedRows::Whole => BaselineRows::All,
            RetainedRows::Nothing | RetainedRows::Lost => BaselineRows::None,
            RetainedRows::Partitions(kept) if scope.partition.is_empty() => BaselineRows::Of(clause(kept)),
            // One of the kept partitions, or a new one.
            RetainedRows::Partitions(kept)
                if kept
                    .iter()
                    .any(|name| scope.partition == clause(std::slice::from_ref(name))) =>
            {
                BaselineRows::All
            }
            RetainedRows::Partitions(_) => BaselineRows::None,
        };
    }
    Ok(all)
}

impl DiffScope {
    pub(super) fn form(&self) -> ScopeForm {
        ScopeForm {
            comparisons: self.identity.comparisons().collect(),
            is_partition: !self.partition.is_empty(),
            has_moves: self.has_moves(),
            apart: self.apart,
        }
    }

    /// Whether no row of the beginning is looked at: all that are there at the end are given as new.
    pub(super) fn is_new(&self) -> bool {
        self.earlier == BaselineRows::None
    }

    /// Whether the same partitions are read at both SCNs, as [`DiffScope::probe`] needs.
    pub(super) fn can_be_probed(&self) -> bool {
        self.earlier == BaselineRows::All
    }

    /// One operand of a `UNION ALL`. It gives at most one row: `number`, the fact, its value, and a column that only a
    /// delta scan needs. Rows that are left out count as changes.
    pub(super) fn probe(&self, number: usize, fact: ProbeFact, b: ScnInterval) -> String {
        let (hint, rest) = match (fact, self.reading) {
            (ProbeFact::Changed, DiffMethod::Difference) => (
                FULL_SCAN_HINT,
                format!(
                    "1, '' FROM {} WHERE n.ora_rowscn > {} LIMIT 1",
                    self.at(b.to, "n"),
                    b.from
                ),
            ),
            (ProbeFact::Changed, DiffMethod::Delta) => (
                WHOLE_BY_DELTA,
                format!(
                    "1, {DELTA_SCAN_COLUMN} FROM {} WHERE d.ora_rowscn > {} LIMIT 1",
                    self.at(b.to, "d"),
                    b.from
                ),
            ),
            (ProbeFact::RowsBefore, _) => (
                FULL_SCAN_HINT,
                format!("COUNT(*), '' FROM {}", self.at(b.from, "o")),
            ),
            (ProbeFact::RowsAfter, _) => (
                FULL_SCAN_HINT,
                format!("COUNT(*), '' FROM {}", self.at(b.to, "n")),
            ),
            (ProbeFact::Retained, _) => (
                FULL_SCAN_HINT,
                format!("1, '' FROM {} LIMIT 1", self.at(b.from, "o")),
            ),
        };
        format!("(SELECT {hint}{number}, {}, {rest})", fact as u8)
    }

    /// Gives a row as an update if it keeps the key of its messages, even if it passes on a value of another unique key.
    pub(super) fn for_messages(self) -> Self {
        // After DDL, the rows of a table with only a unique key are paired by the hidden one.
        let message_key = self.table.row_key().filter(|_| self.identity.is_hidden());
        Self {
            moves: changes_a_key(&self.table, message_key),
            ..self
        }
    }

    /// Whether rows that stay may pass values of unique keys among each other.
    pub(super) fn has_moves(&self) -> bool {
        self.moves.is_some() && !self.is_new()
    }

    /// How changed rows are found.
    pub(super) fn diff_method(&self) -> DiffMethod {
        self.reading
    }

    /// Leaves out rows whose last change was made by one of these commits, from now on.
    pub(super) fn leave_out(&mut self, commits: &Arc<str>) {
        self.left_out = commits.clone();
    }

    /// The condition that selects the wanted rows `n`, to append to another.
    fn foreign_write_filter(&self) -> String {
        match &*self.left_out {
            "" => String::new(),
            commits => format!(" AND n.ora_rowscn NOT IN ({commits})"),
        }
    }

    /// How many rows are there at the end and were not at the beginning, of those that are left out. `None`: nothing is.
    pub(super) fn new_left_out(&self, b: ScnInterval) -> Option<String> {
        if self.left_out.is_empty() || self.is_new() {
            return None;
        }
        Some(format!(
            "SELECT {}COUNT(*) FROM {} LEFT JOIN {} ON {} WHERE {}",
            self.table_hint(),
            self.filtered(b.to, &format!("n.ora_rowscn IN ({})", self.left_out)),
            self.before(b.from),
            self.identity.equality("n", "o"),
            self.identity.absence("o")
        ))
    }

    /// The part of the scope whose rows meet a condition on their row key, with unqualified columns.
    pub(super) fn restricted_to(&self, keys: &str) -> Self {
        Self {
            keys: Some(keys.into()),
            reading: DiffMethod::Difference,
            ..self.clone()
        }
    }

    /// Whether only some keys are read.
    pub(super) fn is_restricted(&self) -> bool {
        self.keys.is_some()
    }

    /// Finds changed rows in this way from now on.
    pub(super) fn read_by(&mut self, reading: DiffMethod) {
        self.reading = reading;
    }

    fn hint(&self) -> &'static str {
        match self.reading {
            DiffMethod::Delta => WHOLE_BY_DELTA,
            DiffMethod::Difference => self.table_hint(),
        }
    }

    /// The hint of a query that is no delta scan. The log may name the hidden key of a table that has another one.
    fn table_hint(&self) -> &'static str {
        match self.identity.is_hidden() || self.is_restricted() {
            true => FULL_SCAN_WITH_HIDDEN_KEY,
            false => FULL_SCAN_HINT,
        }
    }

    /// The addition to the select list that makes a query a delta scan.
    fn delta_scan_column(&self) -> String {
        match self.reading {
            DiffMethod::Delta => format!(", {DELTA_SCAN_COLUMN}"),
            DiffMethod::Difference => String::new(),
        }
    }

    /// The rows `n` at an SCN that meet a condition on their `ora_rowscn`, as a derived table.
    fn filtered(&self, scn: u64, condition: &str) -> String {
        match &self.keys {
            Some(keys) => self.derived(scn, "n", &format!("({keys}) AND {condition}")),
            None => self.derived(scn, "n", condition),
        }
    }

    fn derived(&self, scn: u64, alias: &str, condition: &str) -> String {
        let named = self.table.columns.iter().map(|column| column.name.as_str());
        let hidden = self.identity.is_hidden().then_some(HIDDEN_KEY);
        let columns: Vec<String> = named
            .chain(hidden)
            .map(|name| format!("{alias}.{}", quoted(name)))
            .collect();

        format!(
            "(SELECT /*+ FULL({alias}) */ {} FROM {} WHERE {condition}) {alias}",
            columns.join(", "),
            self.stored(scn, alias)
        )
    }

    /// The FROM and WHERE clauses for the rows `n` that changed since the beginning and are there at the end. `join` is the
    /// kind of their join with the rows `o` of the beginning, and `condition` selects among the pairs.
    fn changes(&self, b: ScnInterval, join: &str, condition: Option<&str>) -> String {
        let old = format!(
            "{join} JOIN {} ON {}",
            self.before(b.from),
            self.identity.equality("n", "o")
        );
        let wanted = self.foreign_write_filter();

        let (rows, conjunction) = match self.reading {
            DiffMethod::Difference => {
                let new = self.filtered(b.to, &format!("n.ora_rowscn > {}{wanted}", b.from));
                (format!("{new} {old}"), "WHERE")
            }
            // Long values cannot be selected from the scan itself as soon as a row is gone.
            DiffMethod::Delta => {
                let scanned = format!(
                    "{} INNER JOIN {} ON {} {old} WHERE d.ora_rowscn > {}{wanted}",
                    self.at(b.to, "d"),
                    self.at(b.to, "n"),
                    self.identity.equality("d", "n"),
                    b.from,
                );
                (scanned, "AND")
            }
        };
        match condition {
            Some(condition) => format!("{rows} {conjunction} ({condition})"),
            None => rows,
        }
    }

    /// The rows `o` of the beginning.
    fn before(&self, scn: u64) -> String {
        match &self.earlier {
            BaselineRows::Of(clause) => format!("{}{clause} AS OF SNAPSHOT {scn} o", self.table.name),
            BaselineRows::All | BaselineRows::None => self.at(scn, "o"),
        }
    }

    /// The scope's rows at an SCN.
    fn at(&self, scn: u64, alias: &str) -> String {
        match &self.keys {
            Some(keys) => self.derived(scn, alias, keys),
            None => self.stored(scn, alias),
        }
    }

    /// The whole table or partition at an SCN.
    fn stored(&self, scn: u64, alias: &str) -> String {
        format!(
            "{}{} AS OF SNAPSHOT {scn} {alias}",
            self.table.name, self.partition
        )
    }

    /// How many values, from the first on, identify a row in [`DiffScope::changed_rows`] (after its [`CONDITIONS`]) and in
    /// [`DiffScope::before_images`]; none where one statement gives both images.
    pub(super) fn identified_by(&self) -> usize {
        if self.apart && !self.is_new() {
            self.identity.values("o").len()
        } else {
            0
        }
    }

    /// The identity of the rows of an alias, as a list of SQL.
    fn identity_list(&self, alias: &str) -> String {
        self.identity.values(alias).join(", ")
    }

    /// Rows that are there at the end and changed since the beginning: the [`CONDITIONS`], their image at the end and the one at the
    /// beginning. Where [`DiffScope::before_images`] gives the latter: the conditions, the identity at the beginning and the image at
    /// the end, in the order of their keys.
    pub(super) fn changed_rows(&self, b: ScnInterval) -> String {
        let new = image_list(&self.table.columns, "n");
        if self.is_new() {
            return format!(
                "SELECT {}TRUE, FALSE, TRUE, {new} FROM {}",
                self.hint(),
                self.at(b.to, "n")
            );
        }
        let (images, order) = if self.apart {
            let images = format!("{}, {new}", self.identity_list("o"));
            (images, format!(" ORDER BY {}", self.identity_list("n")))
        } else {
            let old = image_list(&self.table.columns, "o");
            (format!("{new}, {old}"), String::new())
        };
        format!(
            "SELECT {}{}, {}, {}, {images}{} FROM {}{order}",
            self.hint(),
            self.identity.absence("o"),
            self.moves.as_deref().unwrap_or("FALSE"),
            self.identity.collated_parts_agree("n", "o"),
            self.delta_scan_column(),
            self.changes(b, "LEFT", None),
        )
    }

    /// The query for the identity and before image of updated rows, in the order of [`DiffScope::changed_rows`]; `None`
    /// where that query returns them.
    pub(super) fn before_images(&self, b: ScnInterval) -> Option<String> {
        (self.apart && !self.is_new()).then(|| {
            format!(
                "SELECT {}{}, {}{} FROM {} ORDER BY {}",
                self.hint(),
                self.identity_list("o"),
                image_list(&self.table.columns, "o"),
                self.delta_scan_column(),
                self.changes(b, "INNER", None),
                self.identity_list("n"),
            )
        })
    }

    /// The query for the before images of surviving rows that moved.
    pub(super) fn moved_rows(&self, b: ScnInterval) -> Option<String> {
        let moves = self.moves.as_deref().filter(|_| !self.is_new())?;
        Some(format!(
            "SELECT {}{}{} FROM {}",
            self.hint(),
            image_list(&self.table.columns, "o"),
            self.delta_scan_column(),
            self.changes(b, "INNER", Some(moves)),
        ))
    }

    /// Rows that are gone: their image at the beginning. `None`: no row of the beginning is looked at.
    pub(super) fn deleted_rows(&self, b: ScnInterval) -> Option<String> {
        if self.is_new() {
            return None;
        }
        let old = image_list(&self.table.columns, "o");
        let (hint, fate) = (self.hint(), self.delta_scan_column());
        Some(match self.reading {
            DiffMethod::Difference => format!(
                "SELECT {hint}{old} FROM {} LEFT JOIN {} ON {} WHERE {}",
                self.before(b.from),
                self.at(b.to, "n"),
                self.identity.equality("n", "o"),
                self.identity.absence("n")
            ),
            DiffMethod::Delta => format!(
                "SELECT {hint}{old}{fate} FROM {} INNER JOIN {} ON {} WHERE d.ora_rowscn > {} AND {DELTA_SCAN_COLUMN} = 'O'",
                self.at(b.to, "d"),
                self.at(b.from, "o"),
                self.identity.equality("d", "o"),
                b.from
            ),
        })
    }

    /// The images of all rows at an SCN.
    pub(super) fn rows_at(&self, scn: u64) -> String {
        let images = image_list(&self.table.columns, "n");
        format!("SELECT {}{images} FROM {}", self.table_hint(), self.at(scn, "n"))
    }

    fn count(&self, rows: &str) -> String {
        format!("SELECT {}COUNT(*) FROM {rows}", self.table_hint())
    }

    /// How many rows of the beginning are looked at; `None`: there is none.
    pub(super) fn count_before(&self, scn: u64) -> Option<String> {
        (!self.is_new()).then(|| self.count(&self.before(scn)))
    }

    /// How many rows there are at the end.
    pub(super) fn count_after(&self, scn: u64) -> String {
        self.count(&self.at(scn, "n"))
    }
}

#[cfg(test)]
mod tests;
