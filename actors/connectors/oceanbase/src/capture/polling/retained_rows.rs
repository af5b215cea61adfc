//! Determines which of a table's earlier rows the destination retains after the DDL executed since. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::TableName;

use super::{
    ddl_history::DdlOperation,
    layout::{TableStorage, partitions, table_id},
};

/// The rows of a table that a destination retains if it was current at an earlier SCN and has executed the DDL since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RetainedRows {
    /// All rows that the source now shows for that SCN.
    Whole,
    /// Only the rows of these partitions. The others are empty.
    Partitions(Vec<String>),
    /// No row.
    Nothing,
    /// Rows that the source shows no more, or shows otherwise.
    Lost,
}

/// Judges by what the table was and is stored as, and by all operations in between.
///
/// Whatever makes it [`RetainedRows::Lost`] stays among the operations: judged again, later and from the same SCN,
/// it is lost again.
pub(super) fn retained_rows(
    table: &TableName,
    then: Option<&TableStorage>,
    now: &TableStorage,
    operations: &[DdlOperation],
) -> RetainedRows {
    let Some(number) = table_id(now) else {
        return RetainedRows::Lost;
    };
    let about = |o: &&DdlOperation| !o.text.is_empty() && (o.table == number || o.names(table));
    let about: Vec<&DdlOperation> = operations.iter().filter(about).collect();
    // A table that is made to take the place of another has a number of its own, which no statement created.
    if about.iter().any(|o| o.creates_table() && o.table == number) {
        return RetainedRows::Nothing;
    }
    let Some(then) = then.filter(|then| table_id(then) == Some(number)) else {
        return RetainedRows::Lost;
    };
    if !about.iter().all(|o| o.keeps_rows_alike()) {
        return RetainedRows::Lost;
    }
    if then == now {
        return RetainedRows::Whole;
    }
    if about.iter().any(|o| o.truncates()) {
        return RetainedRows::Nothing;
    }
    // Partitions that come and go by themselves take rows with them.
    let named: BTreeSet<&str> = about.iter().flat_map(|o| o.partitions()).collect();
    let differ = |one: &TableStorage, other: &TableStorage| -> Vec<String> {
        let changed = one
            .iter()
            .filter(|(part, numbers)| other.get(*part) != Some(*numbers));
        changed.map(|((name, _), _)| name.clone()).collect()
    };
    let (came, went) = (differ(now, then), differ(then, now));
    if came
        .iter()
        .chain(&went)
        .any(|name| !named.contains(name.as_str()))
    {
        return RetainedRows::Lost;
    }
    let kept: Vec<String> = partitions(now)
        .into_iter()
        .filter(|name| !came.contains(name))
        .collect();
    if kept.is_empty() {
        RetainedRows::Nothing
    } else {
        RetainedRows::Partitions(kept)
    }
}

/// Whether the operations of one commit have rebuilt or renamed a table, so that another server that executes them gets the same rows.
/// No snapshot shows the earlier ones, so a cycle cannot rely on that.
pub(super) fn is_rebuilt_or_renamed(
    table: &TableName,
    before: &BTreeMap<TableName, TableStorage>,
    now: &TableStorage,
    operations: &[DdlOperation],
) -> bool {
    let statements: Vec<&DdlOperation> = operations.iter().filter(|o| o.names(table)).collect();
    let is_rebuilt = before.contains_key(table) && statements.iter().all(|o| o.keeps_rows_alike());
    let is_renamed = before.values().any(|then| then == now) && statements.iter().all(|o| o.only_renames());
    !statements.is_empty() && (is_rebuilt || is_renamed)
}

#[cfg(test)]
mod tests {
    use oms_core::ScnStatement;

    use super::*;

    const CREATE: i64 = 4;
    const ALTER: i64 = 3;

    fn plain(numbers: &str) -> TableStorage {
        [((String::new(), "TABLE".to_owned()), numbers.to_owned())].into()
    }

    fn parted(parts: &[(&str, &str)]) -> TableStorage {
        let mut all = plain("7/0");
        for (name, numbers) in parts {
            all.insert(((*name).into(), "TABLE PARTITION".into()), (*numbers).into());
        }
        all
    }

    fn operation(kind: i64, text: &str) -> DdlOperation {
        let at = ScnStatement { scn: 5, place: 1 };
        DdlOperation::new(at, "d".into(), 7, kind, text.into(), true)
    }

    fn judged(then: Option<&TableStorage>, now: &TableStorage, statements: &[&str]) -> RetainedRows {
        let all: Vec<DdlOperation> = statements.iter().map(|text| operation(ALTER, text)).collect();
        retained_rows(&TableName::new("d", "t"), then, now, &all)
    }

    #[test]
    fn statements_that_change_columns_leave_the_rows() {
        let same = plain("7/8");
        for statement in [
            "ALTER TABLE t ADD c INT DEFAULT 5 FIRST",
            "ALTER TABLE d.t ADD c INT NOT NULL, DROP COLUMN x, RENAME COLUMN a TO b",
            "ALTER TABLE T MODIFY a BIGINT",
            "CREATE INDEX i ON t (a)",
            "drop index i on t",
        ] {
            assert_eq!(
                judged(Some(&same), &same, &[statement]),
                RetainedRows::Whole,
                "{statement}"
            );
        }
        for statement in [
            "ALTER TABLE t ADD c DATETIME DEFAULT CURRENT_TIMESTAMP",
            "ALTER TABLE t ADD c DATE NOT NULL",
            "ALTER TABLE t ADD c INT AUTO_INCREMENT UNIQUE",
            "RENAME TABLE u TO t",
            "ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u",
            "ALTER TABLE t SOMETHING NEW",
        ] {
            assert_eq!(
                judged(Some(&same), &same, &[statement]),
                RetainedRows::Lost,
                "{statement}"
            );
        }
    }

    #[test]
    fn tables_that_take_the_place_of_others_are_told_from_new_ones() {
        let now = plain("7/8");
        // Rebuilt: another number, and no statement that created it.
        assert_eq!(
            judged(Some(&plain("6/5")), &now, &["ALTER TABLE t MODIFY a VARCHAR(5)"]),
            RetainedRows::Lost
        );
        assert_eq!(judged(None, &now, &[]), RetainedRows::Lost);
        let made = [
            operation(CREATE, ""),
            operation(ALTER, "ALTER TABLE t ADD PRIMARY KEY (a)"),
        ];
        assert_eq!(
            retained_rows(&TableName::new("d", "t"), None, &now, &made),
            RetainedRows::Lost
        );
        let created = [operation(CREATE, "CREATE TABLE t (a INT)")];
        assert_eq!(
            retained_rows(&TableName::new("d", "t"), None, &now, &created),
            RetainedRows::Nothing
        );
        // Also in the place of one that was dropped.
        assert_eq!(
            retained_rows(&TableName::new("d", "t"), Some(&plain("6/5")), &now, &created),
            RetainedRows::Nothing
        );
    }

    #[test]
    fn emptied_storage_holds_nothing_of_before() {
        let (then, now) = (plain("7/8"), plain("7/9"));
        assert_eq!(
            judged(Some(&then), &now, &["TRUNCATE TABLE t"]),
            RetainedRows::Nothing
        );
        // By itself.
        assert_eq!(judged(Some(&then), &now, &[]), RetainedRows::Lost);
    }

    #[test]
    fn partitions_come_and_go_by_name() {
        let then = parted(&[("p0", "1/1"), ("p1", "2/2")]);
        let kept = |names: &[&str]| RetainedRows::Partitions(names.iter().map(|n| (*n).to_owned()).collect());
        let added = parted(&[("p0", "1/1"), ("p1", "2/2"), ("p2", "3/3")]);
        let add = "ALTER TABLE t ADD PARTITION (PARTITION p2 VALUES LESS THAN (30))";
        assert_eq!(judged(Some(&then), &added, &[add]), kept(&["p0", "p1"]));
        let dropped = parted(&[("p1", "2/2")]);
        assert_eq!(
            judged(Some(&then), &dropped, &["ALTER TABLE t DROP PARTITION p0"]),
            kept(&["p1"])
        );
        let emptied = parted(&[("p0", "1/1"), ("p1", "2/4")]);
        assert_eq!(
            judged(Some(&then), &emptied, &["ALTER TABLE t TRUNCATE PARTITION p1"]),
            kept(&["p0"])
        );
        let all = parted(&[("p0", "1/5"), ("p1", "2/6")]);
        assert_eq!(
            judged(Some(&then), &all, &["TRUNCATE TABLE t"]),
            RetainedRows::Nothing
        );
        // The server split one by itself, at the same time.
        let split = parted(&[("p0", "1/1"), ("p1a", "5/5"), ("p1b", "6/6"), ("p2", "3/3")]);
        assert_eq!(judged(Some(&then), &split, &[add]), RetainedRows::Lost);
    }
}
