//! The effect of a logged statement on table definitions. Pure.

use std::collections::BTreeSet;

use oms_connector::{SchemaChange, SchemaEffect, SourceFacts};
use oms_core::{ColumnType, LoggedDdl, TableName, TableSchema};
use oms_schema::{AlterClause, DdlStatement, Flavor, StatementContext, TableOption};

use super::{
    history_state::{only_announces, without_phase},
    kept_rows::purges_rows,
};

/// How many words tell a statement's kind, as in `CREATE OR REPLACE TABLE`.
const LEADING_WORDS: usize = 4;

/// A statement of the log.
#[derive(Clone, Debug)]
pub(crate) struct ParsedDdl {
    pub(crate) logged: LoggedDdl,
    pub(super) context: StatementContext,
    /// `None`: it cannot be parsed exactly, or only announces another.
    pub(super) statement: Option<DdlStatement>,
}

impl ParsedDdl {
    /// Without the source's settings nothing is parsed.
    pub(crate) fn new(logged: LoggedDdl, facts: Option<&SourceFacts>) -> Self {
        match facts {
            Some(facts) => {
                let context = facts.context(&logged.database, &logged.context);
                Self::in_context(logged, context)
            }
            None => Self {
                logged,
                context: StatementContext::new(Flavor::MySql, 0),
                statement: None,
            },
        }
    }

    pub(super) fn in_context(logged: LoggedDdl, context: StatementContext) -> Self {
        let statement = if logged.context.exact && !only_announces(&logged.statement) {
            DdlStatement::parse(without_phase(&logged.statement), &context).ok()
        } else {
            None
        };

        Self {
            logged,
            context,
            statement,
        }
    }

    /// The table that it creates, and whether it says IF NOT EXISTS.
    pub(crate) fn created(&self) -> Option<(&TableName, bool)> {
        match self.statement.as_ref()? {
            DdlStatement::CreateTable(c) if !c.temporary => Some((&c.table, c.if_not_exists)),
            DdlStatement::CreateTableLike(c) if !c.temporary => Some((&c.table, c.if_not_exists)),
            _ => None,
        }
    }

    /// Whether the statement is CREATE TABLE IF NOT EXISTS.
    pub(super) fn creates_if_not_exists(&self) -> bool {
        self.created().is_some_and(|(_, if_not_exists)| if_not_exists)
    }

    /// The tables and views that the statement names; none if it is not parsed.
    pub(super) fn named_objects(&self) -> Vec<&TableName> {
        match &self.statement {
            Some(statement) => statement.objects(),
            None => Vec::new(),
        }
    }

    /// Whether the statement creates a table whose name is not known.
    pub(super) fn is_unparsed_create(&self) -> bool {
        self.statement.is_none() && self.has_leading_word("CREATE") && self.has_leading_word("TABLE")
    }

    fn has_leading_word(&self, keyword: &str) -> bool {
        let mut leading = self.logged.statement.split_whitespace().take(LEADING_WORDS);
        leading.any(|word| word.eq_ignore_ascii_case(keyword))
    }

    /// Whether the statement may be about something in this database.
    pub(super) fn may_name_database(&self, name: &str) -> bool {
        self.logged.database.to_lowercase() == name.to_lowercase() || mentions(&self.logged.statement, name)
    }

    /// Whether an existing table may have another definition after it. Errs towards yes, and ignores case as some servers do.
    pub(crate) fn may_redefine(&self, table: &TableName) -> bool {
        let text = &self.logged.statement;
        match &self.statement {
            Some(DdlStatement::TruncateTable { .. }) => false,
            Some(_) if self.creates_if_not_exists() => false,
            Some(
                DdlStatement::DropDatabase { name, .. }
                | DdlStatement::CreateDatabase {
                    name,
                    or_replace: true,
                    ..
                },
            ) => same_name(name, &table.database),
            Some(statement) => statement.objects().iter().any(|name| {
                same_name(&name.table, &table.table) && same_name(&name.database, &table.database)
            }),
            None => {
                !only_announces(text)
                    && mentions(text, &table.table)
                    && self.may_name_database(&table.database)
            }
        }
    }

    /// Whether the statement may change the table's definition or rows, or create it.
    pub(crate) fn may_change(&self, table: &TableName) -> bool {
        self.may_redefine(table) || self.named_objects().contains(&table)
    }

    /// Whether the statement may be about one of these tables and views, a new one that `is_selected`, or another object in their
    /// databases. Errs towards yes.
    pub(crate) fn may_concern(
        &self,
        objects: &[TableName],
        is_selected: impl Fn(&TableName) -> bool,
    ) -> bool {
        let named = self.named_objects();
        if !named.is_empty() && named.iter().all(|name| !name.database.is_empty()) {
            return named.into_iter().any(is_selected)
                || objects.iter().any(|object| self.may_change(object));
        }

        // Without a default database, an unqualified name may be in any.
        let has_no_database = self.logged.database.is_empty();
        objects.iter().any(|object| {
            self.may_name_database(&object.database)
                || (has_no_database && mentions(&self.logged.statement, &object.table))
        })
    }

    /// If the statement creates, alters or drops a stored program: whether it drops it.
    pub(crate) fn drops_program(&self) -> Option<bool> {
        use oms_schema::OtherStatementKind as K;
        match self.statement.as_ref()? {
            DdlStatement::Other(other) if matches!(other.kind, K::Trigger | K::Routine | K::Event) => {
                Some(other.words.starts_with("DROP"))
            }
            _ => None,
        }
    }

    /// Whether the statement may be about this stored program, whose name would precede any parameters or body.
    pub(crate) fn may_name_program(&self, database: &str, name: &str) -> bool {
        let text = self.logged.statement.as_str();
        let head = match text.split_once('(') {
            Some((head, _)) => head,
            None => text,
        };
        self.may_name_database(database) && mentions(head, name)
    }

    /// Whether the statement drops a database.
    pub(crate) fn drops_database(&self) -> bool {
        matches!(self.statement, Some(DdlStatement::DropDatabase { .. }))
    }

    /// Whether a selected table ends with a name that is not selected, and no other takes its place.
    pub(crate) fn renames_out_of(&self, is_selected: impl Fn(&TableName) -> bool) -> bool {
        let mut renames: Vec<(&TableName, &TableName)> = Vec::new();
        match &self.statement {
            Some(DdlStatement::RenameTable { pairs, .. }) => {
                for (from, to) in pairs {
                    match renames.iter_mut().find(|(_, last)| *last == from) {
                        Some((_, last)) => *last = to,
                        None => renames.push((from, to)),
                    }
                }
            }
            Some(DdlStatement::AlterTable(alter)) => {
                for clause in &alter.clauses {
                    if let AlterClause::Rename { to } = clause {
                        renames.push((&alter.table, to));
                    }
                }
            }
            _ => {}
        }

        let is_replaced = |name: &TableName| renames.iter().any(|(_, to)| *to == name);
        renames
            .iter()
            .any(|(from, to)| is_selected(from) && !is_selected(to) && !is_replaced(from))
    }

    /// The tables and views that it changes, or `None` if that is unknown. Those that it does not name exactly are sought among
    /// the `known` tables.
    pub(super) fn changed_objects<'k>(
        &self,
        known: impl Iterator<Item = &'k TableName>,
    ) -> Option<BTreeSet<TableName>> {
        match &self.statement {
            Some(DdlStatement::Sequence { .. }) => None,
            Some(DdlStatement::DropDatabase { name, .. }) => {
                Some(known.filter(|table| table.database == *name).cloned().collect())
            }
            Some(statement) => Some(statement.objects().into_iter().cloned().collect()),
            None if only_alters(&self.logged.statement) => {
                Some(known.filter(|name| self.may_redefine(name)).cloned().collect())
            }
            None => self.unparsed_table().map(|name| [name].into()),
        }
    }

    /// The table of a CREATE TABLE of which only the definition cannot be parsed.
    fn unparsed_table(&self) -> Option<TableName> {
        /// Comments and quoted names may hold parentheses, too.
        const MAX_PARENTHESES_TRIED: usize = 8;

        if !self.logged.context.exact {
            return None;
        }

        // Replace the definition with one that can be parsed.
        let text = &self.logged.statement;
        for (at, _) in text.match_indices('(').take(MAX_PARENTHESES_TRIED) {
            let simplified = format!("{}(c INT)", &text[..at]);
            if let Ok(DdlStatement::CreateTable(create)) = DdlStatement::parse(&simplified, &self.context)
                && !create.temporary
            {
                return Some(create.table);
            }
        }
        None
    }

    /// Whether the statement drops tables.
    pub(crate) fn drops_tables(&self) -> bool {
        matches!(self.statement, Some(DdlStatement::DropTable { .. }))
    }

    /// Whether a table or view that it names may no longer exist after it.
    pub(crate) fn may_remove(&self) -> bool {
        use DdlStatement as S;
        match &self.statement {
            Some(
                S::DropTable { .. } | S::DropView { .. } | S::DropDatabase { .. } | S::RenameTable { .. },
            ) => true,
            Some(statement) => statement.objects().len() > 1,
            None => false,
        }
    }

    /// Whether it removes all rows of a table or of partitions, without logging them.
    pub(crate) fn truncates(&self) -> bool {
        match &self.statement {
            Some(DdlStatement::AlterTable(alter)) => alter.clauses.iter().any(purges_rows),
            statement => matches!(statement, Some(DdlStatement::TruncateTable { .. })),
        }
    }

    /// Whether a table's rows or a column's values may have another name after it.
    pub(crate) fn may_rename(&self) -> bool {
        match &self.statement {
            Some(statement @ DdlStatement::AlterTable(alter)) => {
                statement.objects().len() > 1 || alter.clauses.iter().any(renames_column)
            }
            Some(statement) => matches!(statement, DdlStatement::RenameTable { .. }),
            None => ["RENAME", "CHANGE", "EXCHANGE", "CONVERT"]
                .iter()
                .any(|word| mentions(&self.logged.statement, word)),
        }
    }

    /// The statement as a change of these objects.
    pub(crate) fn schema_change(
        &self,
        objects: BTreeSet<TableName>,
        are_views: bool,
        description: String,
    ) -> SchemaChange {
        let effect = if self.may_remove() {
            SchemaEffect::Removal
        } else {
            SchemaEffect::Definition
        };

        SchemaChange {
            backfills: false,
            objects,
            are_views,
            effect,
            may_rename: self.may_rename(),
            position: Some(self.logged.position.clone()),
            description,
        }
    }

    /// Derives a table's schema before the statement from the one after it; `None` unless the statement alone determines it.
    pub(super) fn undo(&self, mut table: TableSchema) -> Option<TableSchema> {
        let clauses = match self.statement.as_ref()? {
            DdlStatement::CreateIndex {
                index,
                or_replace: false,
                ..
            } if !index.is_unique() => return Some(table),
            DdlStatement::AlterTable(alter) if alter.table == table.name => &alter.clauses,
            _ => return None,
        };

        for clause in clauses {
            match clause {
                AlterClause::AddColumn {
                    spec,
                    if_not_exists: false,
                    ..
                } if spec.key.is_none() && spec.references.is_none() => {
                    table = without_column(table, &spec.column.name)?;
                }
                other if keeps_row_schema(other) => {}
                _ => return None,
            }
        }
        Some(table)
    }
}

/// Removes a column from a schema; `None` if it is missing or part of a key.
fn without_column(mut table: TableSchema, name: &str) -> Option<TableSchema> {
    let removed = table.column_index(name)?;
    table.columns.remove(removed);

    // Keys refer to columns by index.
    let parts = table.keys.iter_mut().flat_map(|key| &mut key.parts);
    for column in parts.filter_map(|part| part.column.as_mut()) {
        if *column == removed {
            return None;
        }
        if *column > removed {
            *column -= 1;
        }
    }
    Some(table)
}

/// Whether a clause leaves the columns and unique keys of a table as they are.
fn keeps_row_schema(clause: &AlterClause) -> bool {
    use AlterClause as C;
    match clause {
        C::AddIndex { index, .. } => !index.is_unique(),
        C::Option(TableOption::AutoIncrement(_) | TableOption::Comment(_) | TableOption::Storage(..))
        | C::SetDefault { .. }
        | C::AddCheck { .. }
        | C::DropCheck { .. }
        | C::IndexVisibility { .. }
        | C::Keys { .. }
        | C::Algorithm(_)
        | C::Lock(_)
        | C::AddPartitions { .. }
        | C::DropPartitions { .. }
        | C::TruncatePartitions(_)
        | C::ReorganizePartitions { .. }
        | C::PartitionMaintenance { .. } => true,
        _ => false,
    }
}

fn renames_column(clause: &AlterClause) -> bool {
    match clause {
        AlterClause::ChangeColumn { old, spec, .. } => *old != spec.column.name,
        AlterClause::RenameColumn { .. } => true,
        _ => false,
    }
}

fn same_name(one: &str, other: &str) -> bool {
    if one.is_ascii() && other.is_ascii() {
        return one.eq_ignore_ascii_case(other);
    }
    one.to_lowercase() == other.to_lowercase()
}

/// Whether a statement that cannot be parsed only alters tables that it names.
fn only_alters(statement: &str) -> bool {
    let text = statement.to_uppercase();
    let leading: Vec<&str> = text.split_whitespace().take(LEADING_WORDS).collect();

    let alters_table = leading.first() == Some(&"ALTER") && leading.contains(&"TABLE");
    let is_about_index = leading.contains(&"INDEX");
    let may_change_other_tables = ["RENAME", "EXCHANGE", "CONVERT PARTITION", "CONVERT TABLE"]
        .iter()
        .any(|word| text.contains(word));

    (alters_table || is_about_index) && !may_change_other_tables
}

/// Whether a statement may hold the identifier. Errs towards yes: a column of that name counts, too.
pub(super) fn mentions(statement: &str, name: &str) -> bool {
    let may_be_escaped = name.contains(['`', '"']);
    let may_be_garbled = !name.is_ascii() && statement.contains(char::REPLACEMENT_CHARACTER);
    if may_be_escaped || may_be_garbled {
        return true;
    }

    let text = statement.to_lowercase();
    let name = name.to_lowercase();
    if !name.chars().all(is_word_character) {
        return text.contains(&name);
    }

    // Digits before the name may be the version of a comment, as in `/*!50100name*/`.
    text.split(|c| !is_word_character(c))
        .filter_map(|word| word.strip_suffix(&name))
        .any(|prefix| prefix.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_word_character(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// A column whose stored values mean something else after a change: a query gives ENUM and SET as numbers, and text as bytes.
pub(super) fn recoded_column<'t>(before: &'t TableSchema, after: &TableSchema) -> Option<&'t str> {
    for old in &before.columns {
        let new = after
            .column_index(&old.name)
            .and_then(|index| after.columns.get(index));
        if new.is_some_and(|new| is_recoded(&old.ty, &new.ty)) {
            return Some(old.name.as_str());
        }
    }
    None
}

fn is_recoded(old: &ColumnType, new: &ColumnType) -> bool {
    use ColumnType::{Enum, Set};
    match (old, new) {
        (Enum { members: old, .. }, Enum { members: new, .. })
        | (Set { members: old, .. }, Set { members: new, .. }) => {
            old.iter().zip(new).any(|(old, new)| old != new)
        }
        (Enum { .. } | Set { .. }, _) => true,
        _ => match (encoding(old), encoding(new)) {
            (Some(old), Some(new)) => old != new,
            _ => false,
        },
    }
}

/// The character set of a text column. All variants of UTF-8 count as one.
fn encoding(ty: &ColumnType) -> Option<&str> {
    let charset = ty.charset()?;
    if charset.starts_with("utf8") {
        Some("utf8")
    } else {
        Some(charset)
    }
}

#[cfg(test)]
mod tests {
    use oms_core::DdlContext;

    use super::{
        super::tests::{at, database, schema},
        *,
    };

    fn parsed(statement: &str) -> ParsedDdl {
        let logged = LoggedDdl {
            database: "d".into(),
            statement: statement.into(),
            position: at(1),
            source_time_us: 0,
            context: DdlContext {
                exact: true,
                ..DdlContext::default()
            },
        };
        ParsedDdl::in_context(
            logged,
            StatementContext::new(Flavor::MariaDb, 101_106).in_database("d"),
        )
    }

    #[test]
    fn only_a_table_that_ends_outside_and_is_not_replaced_leaves_the_selection() {
        for (statement, expected) in [
            ("RENAME TABLE t TO old.t", true),
            ("ALTER TABLE t ADD n INT, RENAME TO old.t", true),
            ("RENAME TABLE t TO u, u TO old.u", true),
            ("RENAME TABLE t TO u", false),
            ("RENAME TABLE old.t TO t", false),
            ("RENAME TABLE t TO old.t, old.t TO u", false),
            ("RENAME TABLE t TO old.t, new.t TO t", false),
        ] {
            let leaves = parsed(statement).renames_out_of(|name| name.database == "d");
            assert_eq!(leaves, expected, "{statement}");
        }
    }

    #[test]
    fn removing_a_partitions_rows_counts_as_truncation() {
        for (statement, expected) in [
            ("TRUNCATE t", true),
            ("ALTER TABLE t TRUNCATE PARTITION p0", true),
            ("ALTER TABLE t DROP PARTITION p0", true),
            ("ALTER TABLE t ADD c INT", false),
        ] {
            assert_eq!(parsed(statement).truncates(), expected, "{statement}");
        }
    }

    #[test]
    fn ddl_without_a_default_database_concerns_only_what_it_may_name() {
        let objects = [TableName::new("shop", "orders")];

        for (statement, expected) in [
            ("CREATE TABLE other.orders (id INT)", false),
            ("CREATE TABLE other.shop (id INT)", false),
            ("DROP TABLE shop.excluded", false),
            ("CREATE DATABASE other", false),
            ("ALTER TABLE shop.orders ADD n INT", true),
            ("ALTER TABLE orders ADD n INT", true),
            ("RENAME TABLE other.t TO shop.selected", true),
            ("DROP DATABASE shop", true),
            ("DROP TRIGGER shop.audit", true),
        ] {
            let logged = LoggedDdl {
                database: String::new(),
                ..parsed(statement).logged
            };
            let parsed = ParsedDdl::in_context(logged, StatementContext::new(Flavor::MySql, 80_000));

            let concerns = parsed.may_concern(&objects, |name| name.table == "selected");
            assert_eq!(concerns, expected, "{statement}");
        }
    }

    fn table_after(statements: &[&str]) -> TableSchema {
        let create = ["CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9), e ENUM('a','b'))"];
        let name = TableName::new("d", "t");
        schema(
            database("d", &[&create, statements].concat())
                .table(&name)
                .unwrap(),
            &name,
        )
        .unwrap()
    }

    #[test]
    fn a_name_is_found_however_it_is_written() {
        assert!(mentions("alter table `d`.`Orders` add x int", "orders"));
        assert!(mentions("RENAME TABLE a TO b,orders TO c", "ORDERS"));
        assert!(mentions("ALTER TABLE `a``b` FORCE", "a`b"));
        assert!(mentions("ALTER TABLE /*!50100t*/ FORCE", "t"));
        assert!(!mentions("ALTER TABLE orders_2024 ADD x INT", "orders"));
    }

    #[test]
    fn statements_that_may_redefine_a_table() {
        for (statement, wanted) in [
            ("ALTER TABLE D.T ADD x INT", true),
            ("RENAME TABLE u TO t", true),
            ("DROP DATABASE d", true),
            ("ALTER TABLE t NO SUCH CLAUSE", true),
            ("ALTER TABLE u NO SUCH CLAUSE", false),
            ("ALTER TABLE u ADD t INT", false),
            ("CREATE TABLE IF NOT EXISTS t (x INT)", false),
            ("TRUNCATE t", false),
            ("START ALTER 3 ALTER TABLE t ADD x INT", false),
        ] {
            assert_eq!(
                parsed(statement).may_redefine(&TableName::new("d", "t")),
                wanted,
                "{statement}"
            );
        }
    }

    #[test]
    fn statements_that_may_get_past_a_filter() {
        for (statement, wanted) in [
            ("ALTER TABLE t RENAME COLUMN v TO w", true),
            ("ALTER TABLE t CHANGE v w TEXT", true),
            ("ALTER TABLE t RENAME TO u", true),
            ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u", true),
            ("RENAME TABLE t TO u", true),
            ("ALTER TABLE t NO SUCH CLAUSE, CHANGE v w TEXT", true),
            ("ALTER TABLE t NO SUCH CLAUSE", false),
            ("ALTER TABLE t CHANGE v v TEXT, ADD w INT", false),
            ("DROP TABLE t, u", false),
        ] {
            assert_eq!(parsed(statement).may_rename(), wanted, "{statement}");
        }
    }

    #[test]
    fn tables_that_come_beside_those_of_the_project() {
        let created = |statement| {
            parsed(statement)
                .created()
                .map(|(name, maybe)| (name.clone(), maybe))
        };
        assert_eq!(
            created("CREATE TABLE IF NOT EXISTS `x`.`new` (a int)"),
            Some((TableName::new("x", "new"), true))
        );
        assert_eq!(
            created("create or replace table new like t"),
            Some((TableName::new("d", "new"), false))
        );
        assert_eq!(created("CREATE TEMPORARY TABLE new (a int)"), None);
        assert!(parsed("CREATE TABLE new (a NO_SUCH_TYPE)").is_unparsed_create());
        assert!(!parsed("ALTER TABLE t NO SUCH CLAUSE").is_unparsed_create());
    }

    #[test]
    fn changed_objects_of_statements_that_do_not_name_them_exactly() {
        let known = [("d", "t"), ("d", "u"), ("e", "t")].map(|(d, t)| TableName::new(d, t));
        for (statement, wanted) in [
            ("DROP DATABASE d", Some("d.t d.u")),
            ("DROP DATABASE empty", Some("")),
            ("ALTER TABLE u NO SUCH CLAUSE", Some("d.u")),
            (
                "CREATE TABLE e.`n(1)` (a NO_SUCH_TYPE REFERENCES t (id))",
                Some("e.n(1)"),
            ),
            ("ALTER TABLE u NO SUCH CLAUSE, RENAME TO v", None),
        ] {
            let found = parsed(statement).changed_objects(known.iter()).map(|names| {
                let names = names
                    .iter()
                    .map(|name| format!("{}.{}", name.database, name.table));
                names.collect::<Vec<_>>().join(" ")
            });
            assert_eq!(found.as_deref(), wanted, "{statement}");
        }
    }

    #[test]
    fn only_exact_inverses_are_used() {
        for (statement, known) in [
            (
                "ALTER TABLE t ADD x INT FIRST, ADD y INT AFTER v, ADD KEY (x)",
                true,
            ),
            ("CREATE INDEX k ON t (v)", true),
            ("CREATE UNIQUE INDEX k ON t (v)", false),
            ("ALTER TABLE t ADD IF NOT EXISTS v INT", false),
            ("ALTER TABLE t ADD x INT, MODIFY v VARCHAR(9) FIRST", false),
            ("ALTER TABLE t DROP v", false),
        ] {
            let before = parsed(statement).undo(table_after(&[statement]));
            assert_eq!(before, known.then(|| table_after(&[])), "{statement}");
        }
    }

    #[test]
    fn changes_that_a_running_import_would_misread() {
        for (statement, wanted) in [
            ("ALTER TABLE t MODIFY e ENUM('b','a')", Some("e")),
            ("ALTER TABLE t MODIFY e TEXT", Some("e")),
            ("ALTER TABLE t MODIFY v VARCHAR(9) CHARSET latin1", Some("v")),
            (
                "ALTER TABLE t MODIFY e ENUM('a','b','c') FIRST, MODIFY v TEXT",
                None,
            ),
        ] {
            assert_eq!(
                recoded_column(&table_after(&[]), &table_after(&[statement])),
                wanted,
                "{statement}"
            );
        }
    }
}
