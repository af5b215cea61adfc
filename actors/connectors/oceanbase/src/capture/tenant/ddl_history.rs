//! Reads the server's DDL history: the statements, and the operations that each of them performed.
//!
//! The history has every statement with the SCN at which it took effect, so all readers see the same ones in the same order.
//! But the server records a new index or check before it validates the rows, and reverts it by another statement if they
//! violate it. Such pairs are left out, and nothing is released while a validation may still be running, for a limited time.
//! A statement that cannot be parsed is kept with its text, and never counts as one that keeps rows comparable.

use oms_core::{DDL_MARKER, Failure, ScnStatement, TableName};
use oms_mysql_family::{
    connection::{Conn, Side, failure, is_refusal},
    sink::LOOKUP_INDEX,
};
use oms_schema::{AlterClause, DataType, DdlStatement, DefaultValue, Flavor, StatementContext};

const HOUR_US: u64 = 3_600_000_000;
/// The age from which a statement is taken to be visible in the catalog.
const SETTLED_US: u64 = 60_000_000;
/// The MySQL version with which OceanBase reads versioned comments.
const COMMENT_VERSION: u32 = 50_725;
/// Stands for the default database of a statement where that is not known. No database has such a name.
const UNKNOWN_DATABASE: &str = "\u{1}";
/// Values of `operation_type`.
const CREATE_TABLE: i64 = 4;
const CREATE_INDEX: i64 = 20;
const ENABLE_INDEX: i64 = 13;
const DROP_INDEX: i64 = 18;
/// How long to wait for the server to roll back an index or constraint that the rows violate: while it reports validating them, and
/// where it does not report that.
const VALIDATION_WAIT_NS: u64 = 60_000_000_000;
const UNREPORTED_VALIDATION_WAIT_NS: u64 = 2_000_000_000;

/// One operation of a DDL statement. One operation of each statement has its text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DdlOperation {
    /// When the operation took effect, and its place among those of one commit.
    pub(crate) at: ScnStatement,
    /// The default database that the text needs. Empty if it needs none, or that is not known.
    pub(crate) database: String,
    /// The id of the table, as in its [storage](super::layout::TableStorage).
    pub(crate) table: u64,
    kind: i64,
    /// Empty if another operation has the statement's text.
    pub(crate) text: String,
    /// The parsed statement, if it can be parsed.
    pub(crate) statement: Option<DdlStatement>,
}

/// The query for the DDL operations after an SCN.
///
/// Schema versions are microseconds of the same clock, assigned shortly before the commit; they only narrow the scan, with
/// an hour to spare. Statements about accounts belong to no database and are left out, since they may hold passwords. Of a
/// dropped database, which has no name any more, only the drop is returned.
fn operations_after(scn: u64) -> String {
    let version = (scn / 1_000).saturating_sub(HOUR_US);

    // OceanBase CE knows `ora_rowscn` only for a table that is no operand of a join.
    format!(
        "SELECT o.scn, o.schema_version, IFNULL(d.database_name, ''), o.table_id, o.operation_type, IFNULL(o.ddl_stmt_str, '') \
         FROM (SELECT h.ora_rowscn AS scn, h.schema_version, h.database_id, h.table_id, h.operation_type, h.ddl_stmt_str \
         FROM oceanbase.__all_ddl_operation h WHERE h.database_id > 0 AND h.ora_rowscn > {scn} AND h.schema_version > {version}) o \
         LEFT JOIN oceanbase.__all_database d ON d.database_id = o.database_id \
         WHERE IFNULL(d.database_name, '') <> 'oceanbase' AND (d.database_name IS NOT NULL OR o.operation_type = 204)"
    )
}

/// Reads all DDL after an SCN, in the order in which it took effect.
///
/// # Errors
/// `OMS-SRC-0005` when the account may not read it.
pub(crate) async fn read(
    conn: &mut Conn,
    after: u64,
    lower_case: bool,
) -> Result<Vec<DdlOperation>, Failure> {
    let rows: Vec<(u64, u64, String, u64, i64, String)> = conn
        .query(operations_after(after))
        .await
        .map_err(|error| failure(error, Side::Source).context("DDL statements"))?;

    let mut all: Vec<DdlOperation> = rows
        .into_iter()
        .map(|(scn, place, database, table, kind, text)| {
            DdlOperation::new(
                ScnStatement { scn, place },
                database,
                table,
                kind,
                text,
                lower_case,
            )
        })
        .collect();
    all.sort_by_key(|operation| operation.at);
    Ok(all)
}

/// Finds the tables that DDL of clients other than omsnode names after `from`, up to `to`. The server records DROP and
/// RENAME TABLE without their comments, so these do not count.
///
/// # Errors
/// As [`read`].
pub(crate) async fn redefined_by_others(
    conn: &mut Conn,
    from: u64,
    to: u64,
    lower_case: bool,
    tables: &[TableName],
) -> Result<Vec<TableName>, Failure> {
    let mut operations = read(conn, from, lower_case).await?;
    operations.retain(|operation| {
        let is_reprinted = matches!(
            operation.statement,
            Some(DdlStatement::DropTable { .. } | DdlStatement::RenameTable { .. })
        );
        operation.at.scn <= to
            && !is_reprinted
            && !operation.text.contains(DDL_MARKER)
            && !operation.text.contains(LOOKUP_INDEX)
    });

    let is_named = |table: &&TableName| {
        let stored = if lower_case {
            TableName::new(table.database.to_lowercase(), table.table.to_lowercase())
        } else {
            (*table).clone()
        };
        operations.iter().any(|operation| operation.names(&stored))
    };
    Ok(tables.iter().filter(is_named).cloned().collect())
}

/// The statements after `after`, without those that the server has reverted. `None` if it may still revert one at the SCN
/// `now`.
pub(crate) fn lasting_statements(
    operations: &[DdlOperation],
    after: Option<ScnStatement>,
    now: u64,
) -> Option<Vec<&DdlOperation>> {
    let statements = operations
        .iter()
        .filter(|operation| !operation.text.is_empty() && Some(operation.at) > after);

    let mut lasting: Vec<&DdlOperation> = Vec::new();
    for statement in statements {
        let previous = lasting
            .iter()
            .rposition(|earlier| earlier.has_same_table(statement));
        match previous.and_then(|index| Some((index, lasting.get(index)?.added_constraint()?))) {
            Some((index, clause)) if statement.undoes(clause) => {
                lasting.remove(index);
            }
            _ => lasting.push(statement),
        }
    }

    let is_undecided = lasting
        .iter()
        .any(|statement| may_be_reverted(statement, operations, now));
    (!is_undecided).then_some(lasting)
}

/// Whether a statement adds a constraint that the server may still be validating at the SCN `now`.
fn may_be_reverted(statement: &DdlOperation, operations: &[DdlOperation], now: u64) -> bool {
    let is_building_index = operations
        .iter()
        .filter(|operation| operation.kind == CREATE_INDEX && operation.at.scn == statement.at.scn)
        .any(|index| !has_index_build_ended(index, operations));
    let wait = if is_building_index {
        VALIDATION_WAIT_NS
    } else {
        UNREPORTED_VALIDATION_WAIT_NS
    };

    statement.added_constraint().is_some() && now.saturating_sub(statement.at.scn) < wait
}

fn has_index_build_ended(index: &DdlOperation, operations: &[DdlOperation]) -> bool {
    operations.iter().any(|operation| {
        operation.table == index.table && [ENABLE_INDEX, DROP_INDEX].contains(&operation.kind)
    })
}

/// Detects whether any DDL ran since it was taken, by counting the DDL operations since an hour before that. A table
/// cannot be altered without an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DdlWatermark {
    /// Operations with later schema versions are counted: versions are assigned in order, but may commit out of order.
    since: u64,
    operations: u64,
    newest: u64,
}

impl DdlWatermark {
    /// Takes a watermark at this SCN. `None`: the account may not see the operations.
    pub(crate) async fn take(conn: &mut Conn, scn: u64) -> Result<Option<Self>, Failure> {
        Self::counted(conn, (scn / 1_000).saturating_sub(HOUR_US)).await
    }

    async fn counted(conn: &mut Conn, since: u64) -> Result<Option<Self>, Failure> {
        let query = format!(
            "SELECT COUNT(*), IFNULL(MAX(schema_version), 0) FROM oceanbase.__all_ddl_operation WHERE schema_version > {since}"
        );
        match conn.query_first::<(u64, u64), _>(query).await {
            Ok(found) => Ok(found.map(|(operations, newest)| Self {
                since,
                operations,
                newest,
            })),
            Err(error) if is_refusal(&error) => Ok(None),
            Err(error) => Err(failure(error, Side::Source).context("DDL statements")),
        }
    }

    /// Whether the newest statement is old enough at this SCN for the catalog to show it.
    pub(crate) fn is_settled(&self, scn: u64) -> bool {
        self.newest + SETTLED_US < scn / 1_000
    }

    /// Whether no DDL has run since.
    pub(crate) async fn is_current(&self, conn: &mut Conn) -> Result<bool, Failure> {
        Ok(Self::counted(conn, self.since).await? == Some(*self))
    }
}

impl DdlOperation {
    pub(crate) fn new(
        at: ScnStatement,
        database: String,
        table: u64,
        kind: i64,
        text: String,
        lower_case: bool,
    ) -> Self {
        let (database, statement) = if text.is_empty() {
            (database, None)
        } else {
            parse_statement(&text, database, lower_case)
        };
        let text = if statement.is_none() && drops_not_null_check(&text) {
            String::new()
        } else {
            text
        };

        Self {
            at,
            database,
            table,
            kind,
            text,
            statement,
        }
    }

    /// Whether this operation is the one by which a statement creates a table. The copy that a rebuild makes does not count.
    pub(crate) fn creates_table(&self) -> bool {
        self.kind == CREATE_TABLE && !self.text.is_empty()
    }

    /// The index or check that the statement adds, if that is all it does. The server records it before it validates the
    /// rows, and reverts it by another statement if they violate it.
    fn added_constraint(&self) -> Option<&AlterClause> {
        let Some(DdlStatement::AlterTable(alter)) = &self.statement else {
            return None;
        };
        match alter.clauses.as_slice() {
            [clause @ (AlterClause::AddIndex { .. } | AlterClause::AddCheck { .. })] => Some(clause),
            _ => None,
        }
    }

    /// Whether existing rows can make the statement fail.
    pub(crate) fn validates_rows(&self) -> bool {
        use oms_schema::IndexKind::{Primary, Unique};
        let validates = |clause: &AlterClause| match clause {
            AlterClause::AddIndex { index, .. } => matches!(index.kind, Primary | Unique),
            AlterClause::AddCheck { .. } | AlterClause::AddForeignKey { .. } => true,
            AlterClause::ModifyColumn { spec, .. } | AlterClause::ChangeColumn { spec, .. } => {
                spec.null == Some(false)
            }
            _ => false,
        };
        match &self.statement {
            Some(DdlStatement::AlterTable(alter)) => alter.clauses.iter().any(validates),
            Some(DdlStatement::CreateIndex { index, .. }) => index.kind == Unique,
            _ => false,
        }
    }

    /// Whether the operation reverts a statement that added this constraint.
    fn undoes(&self, clause: &AlterClause) -> bool {
        match (clause, &self.statement) {
            (AlterClause::AddIndex { index, .. }, Some(DdlStatement::DropIndex { name, .. })) => {
                index.name.is_empty() || index.name.eq_ignore_ascii_case(name)
            }
            // The server writes this statement in a syntax that does not parse. It names a check that has no name.
            (AlterClause::AddCheck { check, .. }, None) => match &check.name {
                Some(name) => self.text.ends_with(&format!(" DROP CHECK (`{name}`)")),
                None => self.text.contains(" DROP CHECK (`") && self.text.contains("_OBCHECK_"),
            },
            _ => false,
        }
    }

    /// Whether both are about one table. An operation on an index has the index's id, so names are compared too.
    fn has_same_table(&self, other: &Self) -> bool {
        let named = other.statement.iter().flat_map(DdlStatement::objects);
        self.table == other.table || named.into_iter().any(|name| self.names(name))
    }

    /// The parsed text, if it can be read.
    pub(crate) fn statement(&self) -> Option<&DdlStatement> {
        self.statement.as_ref()
    }

    /// Whether the statement names the table.
    pub(crate) fn names(&self, table: &TableName) -> bool {
        let statement = self.statement.as_ref();
        statement.is_some_and(|statement| statement.objects().contains(&table))
    }

    /// Whether the statement gives a table another name.
    pub(crate) fn renames(&self) -> bool {
        match &self.statement {
            Some(DdlStatement::AlterTable(alter)) => alter
                .clauses
                .iter()
                .any(|clause| matches!(clause, AlterClause::Rename { .. })),
            statement => matches!(statement, Some(DdlStatement::RenameTable { .. })),
        }
    }

    /// Whether renaming tables is all that the statement does.
    pub(crate) fn only_renames(&self) -> bool {
        self.renames()
            && !matches!(&self.statement, Some(DdlStatement::AlterTable(alter)) if alter.clauses.len() > 1)
    }

    /// Whether the statement empties the table as a whole.
    pub(crate) fn truncates(&self) -> bool {
        matches!(self.statement, Some(DdlStatement::TruncateTable { .. }))
    }

    /// The partitions that the statement adds, truncates or drops.
    pub(crate) fn partitions(&self) -> Vec<&str> {
        let Some(DdlStatement::AlterTable(alter)) = &self.statement else {
            return Vec::new();
        };
        let mut all: Vec<&str> = Vec::new();
        for clause in &alter.clauses {
            match clause {
                AlterClause::AddPartitions { definitions, .. } => {
                    all.extend(definitions.iter().map(|definition| definition.name.as_str()));
                }
                AlterClause::DropPartitions { names, .. } => all.extend(names.iter().map(String::as_str)),
                AlterClause::TruncatePartitions(oms_schema::PartitionNames::Named(names)) => {
                    all.extend(names.iter().map(String::as_str));
                }
                _ => {}
            }
        }
        all
    }

    /// Whether another server that executes the statement gets the rows that this one shows afterwards. Not if a new value
    /// depends on more than its row, or if the statement is unknown.
    pub(crate) fn keeps_rows_comparable(&self) -> bool {
        match &self.statement {
            Some(DdlStatement::AlterTable(alter)) => alter.clauses.iter().all(clause_keeps_rows_comparable),
            Some(
                DdlStatement::TruncateTable { .. }
                | DdlStatement::CreateIndex { .. }
                | DdlStatement::DropIndex { .. }
                | DdlStatement::CreateTable(_)
                | DdlStatement::CreateTableLike(_)
                | DdlStatement::CreateView(_)
                | DdlStatement::DropView { .. },
            ) => true,
            _ => false,
        }
    }

    /// Whether the statement alters a table so that its rows stay comparable, except for the values of added columns.
    pub(crate) fn keeps_old_columns_comparable(&self) -> bool {
        let keeps_columns = |clause: &AlterClause| {
            matches!(clause, AlterClause::AddColumn { .. }) || clause_keeps_rows_comparable(clause)
        };
        matches!(&self.statement, Some(DdlStatement::AlterTable(alter)) if alter.clauses.iter().all(keeps_columns))
    }
}

/// Whether this is the statement by which OceanBase CE removes its own check for a NOT NULL that the rows violate. The user's statement
/// has then failed, and is not recorded.
fn drops_not_null_check(text: &str) -> bool {
    let name = text.rsplit_once(" DROP CHECK (`").map(|(_, name)| name);
    name.is_some_and(|name| name.contains("_OBNOTNULL_") && name.ends_with("`)"))
}

/// Parses a statement, and returns it with the default database that it needs. The server records the table's database, not
/// the session's.
fn parse_statement(text: &str, database: String, lower_case: bool) -> (String, Option<DdlStatement>) {
    let parse = |default: &str| {
        let mut context = StatementContext::new(Flavor::OceanBase, COMMENT_VERSION).in_database(default);
        context.lower_case_names = lower_case;
        DdlStatement::parse(text, &context).ok()
    };
    let Some(parsed) = parse(UNKNOWN_DATABASE) else {
        return (database, None);
    };

    let names = parsed.objects();
    let unqualified = names
        .iter()
        .filter(|name| name.database == UNKNOWN_DATABASE)
        .count();
    if unqualified == 0 {
        (String::new(), Some(parsed))
    } else if unqualified == names.len() {
        let parsed = parse(&database);
        (database, parsed)
    } else {
        // The other tables' database is unknown, so the statement is not parsed and stops replication.
        (String::new(), None)
    }
}

fn clause_keeps_rows_comparable(clause: &AlterClause) -> bool {
    match clause {
        AlterClause::AddColumn { spec, .. } => {
            let column = &spec.column;
            let has_fixed_default = match &column.default {
                Some(
                    DefaultValue::Null
                    | DefaultValue::Text(_)
                    | DefaultValue::Number(_)
                    | DefaultValue::Bits(_),
                ) => true,
                Some(DefaultValue::Now(_) | DefaultValue::Expression(_)) => false,
                // NULL, zero or the empty string. The implicit defaults of other types differ between servers.
                None => {
                    column.nullable
                        || matches!(
                            column.ty,
                            DataType::Integer { .. } | DataType::Decimal { .. } | DataType::VarChar(_)
                        )
                }
            };
            has_fixed_default && !column.auto_increment
        }

        AlterClause::DropColumn { .. }
        | AlterClause::ModifyColumn { .. }
        | AlterClause::ChangeColumn { .. }
        | AlterClause::RenameColumn { .. }
        | AlterClause::SetDefault { .. }
        | AlterClause::ColumnVisibility { .. }
        | AlterClause::AddIndex { .. }
        | AlterClause::AddForeignKey { .. }
        | AlterClause::AddCheck { .. }
        | AlterClause::DropIndex { .. }
        | AlterClause::DropForeignKey { .. }
        | AlterClause::DropCheck { .. }
        | AlterClause::DropConstraint { .. }
        | AlterClause::AlterCheck { .. }
        | AlterClause::RenameIndex { .. }
        | AlterClause::IndexVisibility { .. }
        | AlterClause::Option(_)
        | AlterClause::Force
        | AlterClause::Keys { .. }
        | AlterClause::Algorithm(_)
        | AlterClause::Lock(_)
        | AlterClause::Validation(_)
        | AlterClause::AddPartitions { .. }
        | AlterClause::DropPartitions { .. }
        | AlterClause::TruncatePartitions(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(scn: u64, table: u64, kind: i64, text: &str) -> DdlOperation {
        DdlOperation::new(
            ScnStatement { scn, place: 1 },
            "d".into(),
            table,
            kind,
            text.into(),
            true,
        )
    }

    #[test]
    fn default_databases_are_told_where_they_are_known() {
        let of = |text| operation(1, 7, 3, text);
        assert_eq!(of("ALTER TABLE t ADD a INT").database, "d");
        assert!(of("ALTER TABLE t ADD a INT").names(&TableName::new("d", "t")));
        // Sent from any database.
        assert_eq!(of("DROP TABLE `e`.`t`").database, "");
        assert!(of("DROP TABLE `e`.`t`").names(&TableName::new("e", "t")));
        // Which table it is like depends on the database it was sent from.
        let mixed = of("ALTER TABLE d.t RENAME TO u");
        assert_eq!(
            (mixed.database.as_str(), mixed.keeps_rows_comparable()),
            ("", false)
        );
    }

    #[test]
    fn what_the_server_takes_back_never_was() {
        let second = 1_000_000_000;
        let add = operation(second, 7, 3, "alter table t add unique u (a)");
        let index = operation(second, 9, CREATE_INDEX, "");
        let given = |all: &[DdlOperation], now| -> Option<Vec<String>> {
            lasting_statements(all, None, now).map(|all| all.iter().map(|o| o.text.clone()).collect())
        };
        let begun = [add.clone(), index.clone()];
        assert_eq!(given(&begun, 5 * second), None);
        // Not for ever.
        assert_eq!(given(&begun, 62 * second).unwrap().len(), 1);
        let made = [
            add.clone(),
            index.clone(),
            operation(2 * second, 9, ENABLE_INDEX, ""),
        ];
        assert_eq!(given(&made, 5 * second).unwrap().len(), 1);
        let back = [
            add,
            index,
            operation(2 * second, 9, DROP_INDEX, ""),
            operation(2 * second, 9, DROP_INDEX, "drop index u on t"),
        ];
        assert_eq!(given(&back, 5 * second).unwrap(), Vec::<String>::new());
        let check = operation(second, 7, 3, "alter table t add check (a > 5)");
        assert_eq!(given(std::slice::from_ref(&check), 2 * second), None);
        assert_eq!(given(std::slice::from_ref(&check), 4 * second).unwrap().len(), 1);
        let dropped = operation(
            2 * second,
            7,
            3,
            "ALTER TABLE `d`.`t` DROP CHECK (`t_OBCHECK_17`)",
        );
        assert_eq!(
            given(&[check, dropped], 5 * second).unwrap(),
            Vec::<String>::new()
        );
        // Another one than was added.
        let named = operation(second, 7, 3, "alter table t add constraint one check (a > 5)");
        let other = operation(2 * second, 7, 3, "ALTER TABLE `d`.`t` DROP CHECK (`other`)");
        assert_eq!(given(&[named, other], 5 * second).unwrap().len(), 2);
    }

    #[test]
    fn an_added_column_leaves_the_old_ones_comparable() {
        let keeps = |text| operation(1, 7, 3, text).keeps_old_columns_comparable();

        assert!(keeps(
            "ALTER TABLE t ADD c DATETIME DEFAULT CURRENT_TIMESTAMP, ADD INDEX (c)"
        ));
        assert!(keeps("ALTER TABLE t ADD c DATE NOT NULL"));
        assert!(!keeps("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u"));
        assert!(!keeps("ALTER TABLE t SOMETHING NEW"));
    }

    #[test]
    fn a_refused_not_null_is_no_statement() {
        let all = [operation(
            5,
            7,
            3,
            "ALTER TABLE `d`.`t` DROP CHECK (`t_OBNOTNULL_17`)",
        )];
        assert!(lasting_statements(&all, None, 9).unwrap().is_empty());

        // A user's statement may name anything.
        let all = [operation(
            5,
            7,
            3,
            "ALTER TABLE t COMMENT ' DROP CHECK (`t_OBNOTNULL_17`)'",
        )];
        assert_eq!(lasting_statements(&all, None, 9).unwrap().len(), 1);
    }

    #[test]
    fn only_what_is_behind_is_given() {
        let all = [
            operation(5, 7, 3, "ALTER TABLE t ADD a INT"),
            operation(6, 7, 3, "ALTER TABLE t ADD b INT"),
        ];
        let behind = lasting_statements(&all, Some(all[0].at), 9).unwrap();
        assert_eq!(behind, [&all[1]]);
    }
}
