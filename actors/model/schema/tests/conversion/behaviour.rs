//! Tests the conversion of defaults and keys that the destination keeps in another form.

use oms_core::TableName;
use oms_schema::{ConvertOptions, ConvertedObject, DEFERRABLE_KEY};

use crate::conversion::case::{MY, TAIL, converted};

fn for_oceanbase(body: &str, switches_over: bool) -> ConvertedObject {
    let options = ConvertOptions {
        keeps_behaviour: true,
        switches_over,
        ..ConvertOptions::default()
    };
    converted(MY, "seekdb", &format!("{body}{TAIL}"), &options)
}

#[test]
fn triggers_keep_large_defaults_from_the_switchover_on() {
    let body = "`a` text NOT NULL DEFAULT ('x'), `j` json DEFAULT (json_array()), `r` text DEFAULT (format_bytes(1))";
    let result = for_oceanbase(body, true);
    let later: Vec<&str> = result.zone_dependent.iter().map(|s| s.sql.as_str()).collect();
    let later = later.join("\n");
    for part in [
        "CHECK (`a` IS NOT NULL)",
        "IF NEW.`a` IS NULL THEN SET NEW.`a` = 'x'; END IF; IF NEW.`j` IS NULL THEN SET NEW.`j` = json_array(); END IF; END",
    ] {
        assert!(later.contains(part), "{part}: {later}");
    }
    for absent in ["UPDATE", "MODIFY", "CHECK (`j`"] {
        assert!(!later.contains(absent), "{later}");
    }
    assert!(!result.statements[0].sql.contains("NOT NULL"));
    let lossy = result.notes.iter().filter(|note| note.lossy);
    let lossy: Vec<(&str, bool)> = lossy
        .map(|note| (note.object.as_str(), note.to.is_empty()))
        .collect();
    assert_eq!(lossy, [("column `j`", false), ("column `r`", true)]);
    assert!(for_oceanbase(body, false).zone_dependent.is_empty());
}

/// The converted types, if the longest value of the unlimited columns has so many bytes.
fn native_types(types: &[&str], longest: Option<u64>) -> String {
    let columns: Vec<String> = (0..)
        .zip(types)
        .map(|(n, ty)| format!("`c{n}` {ty} NOT NULL DEFAULT ('x')"))
        .collect();
    let options = ConvertOptions {
        native_defaults: true,
        longest_values: longest
            .map(|bytes| (TableName::new("d", "t"), bytes))
            .into_iter()
            .collect(),
        ..ConvertOptions::default()
    };
    let table = converted(MY, "seekdb", &format!("{}{TAIL}", columns.join(", ")), &options)
        .definition
        .unwrap();
    assert!(
        table
            .columns
            .iter()
            .all(|c| !c.nullable && c.default.is_some() != c.ty.is_large())
    );
    table
        .columns
        .iter()
        .map(|c| c.ty.to_string())
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn a_type_that_holds_all_values_keeps_the_default_while_the_row_has_room() {
    assert_eq!(
        native_types(&["tinytext", "text", "blob", "mediumtext", "json"], None),
        "varchar(255) varchar(65535) varbinary(65535) mediumtext json"
    );
    assert_eq!(
        native_types(&["text"; 5], None),
        "varchar(65535) ".repeat(4) + "text"
    );
}

#[test]
fn unlimited_text_gets_a_length_only_far_above_its_measured_values() {
    assert_eq!(native_types(&["longtext"], Some(65_536)), "varchar(262144)");
    assert_eq!(native_types(&["longtext"], Some(65_537)), "longtext");
    assert_eq!(native_types(&["longtext"], None), "longtext");
    assert_eq!(
        native_types(&["longtext"; 2], Some(0)),
        "varchar(131072) varchar(131072)"
    );
    assert!(!native_types(&["longtext"; 17], Some(0)).contains("varchar"));
}

#[test]
fn a_column_of_the_primary_key_stays_not_null() {
    let result = for_oceanbase("`a` text NOT NULL DEFAULT ('x'), PRIMARY KEY (`a`(9))", true);
    assert!(result.zone_dependent.is_empty());
    assert!(!result.definition.unwrap().columns[0].nullable);
}

#[test]
fn no_expression_is_twice_in_a_create_table() {
    let body = "`a` int, `b` int, KEY `k` ((`a` + 1)), UNIQUE KEY `u` (`a`,(`a` + 1)), UNIQUE KEY `v` (`b`,(`a` + 1))";
    let statements = for_oceanbase(body, true).statements;
    assert_eq!(statements.len(), 2, "{statements:?}");
    assert!(
        statements[0].sql.contains("`v` (`b`,(coalesce("),
        "{statements:?}"
    );
    assert!(statements[1].sql.contains(" ADD KEY `k` "), "{statements:?}");
}

#[test]
fn a_deferrable_key_waits_for_the_switchover() {
    let result = for_oceanbase(
        &format!("`a` int, UNIQUE KEY `u` (`a`) COMMENT '{DEFERRABLE_KEY}'"),
        true,
    );
    assert!(!result.statements[0].sql.contains("UNIQUE"));
    assert!(result.zone_dependent[0].sql.contains(" ADD UNIQUE KEY `u` "));
}
