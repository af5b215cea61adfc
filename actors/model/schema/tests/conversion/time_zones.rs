//! Tests the conversion of expressions that depend on the session's time zone.

use oms_schema::{ConvertOptions, TableDefinition};

use crate::conversion::case::{MY, TAIL, converted, sql};

const COLUMNS: &str = "`id` int NOT NULL, `a` timestamp NULL, `b` timestamp NULL, `d` datetime, \
                       `v` date GENERATED ALWAYS AS (cast(`a` as date)) VIRTUAL";

#[test]
fn only_what_converts_an_instant_depends_on_the_zone() {
    for (expression, depends) in [
        ("hour(`a`)", true),
        ("(`a` > '2020-01-01')", true),
        ("(`a` > `d`)", true),
        ("(`a` < `b` + interval 1 day)", true),
        ("(`v` is null)", true),
        ("from_unixtime(`id`)", true),
        ("unix_timestamp(`d`)", true),
        ("hour(`d`)", false),
        ("if((`a` is null),1,NULL)", false),
        ("isnull(`a`)", false),
        ("unix_timestamp(`a`)", false),
        ("((`a` <= `b`) and (`id` > 0))", false),
        ("concat('`a`',`id`)", false),
    ] {
        let text =
            format!("CREATE TABLE `t` ({COLUMNS}, `g` int GENERATED ALWAYS AS ({expression}) STORED{TAIL}");
        let table = TableDefinition::parse(&text).unwrap();
        assert_eq!(
            table.zone_dependent_columns().len(),
            usize::from(depends),
            "{expression}"
        );
    }
}

#[test]
fn the_destination_evaluates_nothing_of_it_before_the_switchover() {
    let body = format!(
        "{COLUMNS}, `y` int GENERATED ALWAYS AS (year(`v`)) STORED, PRIMARY KEY (`id`), KEY `by_y` (`y`), \
         UNIQUE KEY `daily` (`v`), CONSTRAINT `late` CHECK (hour(`a`) > 8), CONSTRAINT `ordered` CHECK (`a` < `b`){TAIL}"
    );
    let result = converted(MY, "mysql-9.7", &body, &ConvertOptions::default());
    let table = sql(&result);
    assert!(
        table.contains("`y` int,") && table.contains("by_y") && table.contains("ordered"),
        "{table}"
    );
    assert!(!table.contains("daily") && !table.contains("late"), "{table}");
    let later: Vec<&str> = result.zone_dependent.iter().map(|s| s.sql.as_str()).collect();
    let set = "ON `d`.`t` FOR EACH ROW SET NEW.`y` = year(cast((cast(NEW.`a` as date)) as date))";
    assert_eq!(
        later,
        [
            "ALTER TABLE `d`.`t` ADD UNIQUE KEY `daily` (`v`)",
            "ALTER TABLE `d`.`t` ADD CONSTRAINT `late` CHECK (hour(`a`) > 8)",
            &format!("CREATE TRIGGER `d`.`t_generated_insert` BEFORE INSERT {set}"),
            &format!("CREATE TRIGGER `d`.`t_generated_update` BEFORE UPDATE {set}"),
        ]
    );
}

#[test]
fn oceanbase_defines_an_indexed_virtual_column_again() {
    let body = format!("{COLUMNS}, KEY `daily` (`v`){TAIL}");
    let result = converted(MY, "seekdb", &body, &ConvertOptions::default());
    let later: Vec<&str> = result.zone_dependent.iter().map(|s| s.sql.as_str()).collect();
    assert_eq!(
        later,
        [
            "ALTER TABLE `d`.`t` DROP COLUMN `v`",
            "ALTER TABLE `d`.`t` ADD COLUMN `v` date GENERATED ALWAYS AS (cast(`a` as date)) VIRTUAL AFTER `d`",
            "ALTER TABLE `d`.`t` ADD KEY `daily` (`v`)",
        ]
    );
    let plain = converted(
        MY,
        "seekdb",
        &format!("{COLUMNS}{TAIL}"),
        &ConvertOptions::default(),
    );
    assert!(plain.notes.iter().any(|n| n.lossy && n.to == "UTC"));
}
