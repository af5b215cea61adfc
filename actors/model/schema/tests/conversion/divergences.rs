//! Tests the conversion of generated columns that the destination would compute differently.

use oms_schema::{ConvertOptions, TableDefinition, convert_table};

use crate::conversion::{
    case::{MY, TAIL, converted},
    support,
};

const COLUMNS: &str = "`n` int, `d` decimal(9,3), `f` float, `at` datetime(3), `j` json, `plain` varchar(9), \
    `latin` varchar(9) CHARACTER SET latin1, `modern` varchar(9) COLLATE utf8mb4_0900_ai_ci, `owner` varchar(9) CHARACTER SET latin1";
const KEY: &str = "CONSTRAINT `k` FOREIGN KEY (`owner`) REFERENCES `p` (`name`) ON DELETE SET NULL";

#[test]
fn only_divergent_columns_take_the_values_of_the_source() {
    for (ty, expression, is_copied) in [
        ("char(32)", "md5(concat(latin, n))", true),
        ("varbinary(9)", "latin", true),
        ("int", "modern = 'ss'", true),
        ("varchar(9)", "lower(modern)", true),
        ("decimal(8,2)", "j->'$.p'", true),
        ("double", "cast(json_extract(j,'$.p') as decimal(8,2)) * n", true),
        ("varchar(30)", "concat(f)", true),
        ("date", "at", true),
        ("char(32)", "md5(modern)", false),
        ("int", "char_length(latin)", false),
        ("varchar(9)", "if(n = 0, modern, NULL)", false),
        ("varchar(9)", "lower(plain)", false),
        ("decimal(8,2)", "json_unquote(json_extract(j,'$.p'))", false),
        ("decimal(8,2)", "d * n / 100", false),
        ("date", "cast(at as date)", false),
        // The foreign key changes it without a logged row.
        ("int", "length(owner)", false),
    ] {
        let body = format!("{COLUMNS}, `g` {ty} GENERATED ALWAYS AS ({expression}) VIRTUAL, {KEY}{TAIL}");
        let result = converted(MY, "seekdb", &body, &ConvertOptions::default());
        let table = result.definition.unwrap();
        assert_eq!(
            table.column("g").unwrap().generated.is_none(),
            is_copied,
            "{expression}"
        );
        let triggers = result
            .zone_dependent
            .iter()
            .filter(|s| s.sql.starts_with("CREATE TRIGGER"));
        assert_eq!(triggers.count(), 2 * usize::from(is_copied), "{expression}");
    }
}

#[test]
fn a_divergent_column_that_stays_generated_is_reported() {
    let text =
        format!("CREATE TABLE `t` ({COLUMNS}, `g` char(32) GENERATED ALWAYS AS (md5(latin)) STORED{TAIL}");
    let table = TableDefinition::parse(&text).unwrap();
    let destination = support::destination_traits("seekdb");
    for keep_generated in [true, false] {
        let mut source = support::source_traits("mysql-9.7", MY);
        if !keep_generated {
            // As MariaDB 11.
            source.logged_generated.clear();
        }
        let options = ConvertOptions {
            keep_generated,
            ..ConvertOptions::default()
        };
        let result = convert_table(&table, "d", &source, &destination, &options);
        assert!(
            result
                .notes
                .iter()
                .any(|note| note.lossy && note.object == "column `g`")
        );
        assert!(result.zone_dependent.is_empty());
        assert!(
            result
                .definition
                .unwrap()
                .column("g")
                .unwrap()
                .generated
                .is_some()
        );
    }
}
