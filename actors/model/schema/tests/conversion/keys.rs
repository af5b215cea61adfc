//! Tests the conversion of keys and indexes that a destination refuses or treats differently, and when they are created.

use oms_schema::{CharsetRules, ConversionOutcome, ConvertOptions, ForeignKeyPolicy, IndexPolicy};

use crate::conversion::case::{MA, MY, TAIL, check, converted, sql};

#[test]
fn keys_are_rewritten() {
    check(&[
        (
            MY,
            "seekdb",
            "`a` int NOT NULL, PRIMARY KEY (`a`) USING BTREE",
            "PRIMARY KEY (`a`))",
            "BTREE",
            None,
        ),
        (
            MY,
            "seekdb",
            "`a` int, KEY `k` (`a`) KEY_BLOCK_SIZE=4",
            "KEY `k` (`a`))",
            "BLOCK",
            Some(false),
        ),
        (
            MY,
            "seekdb",
            "`a` varchar(9) NOT NULL, PRIMARY KEY (`a`(3))",
            "UNIQUE KEY `primary_unique` (`a`(3))",
            "PRIMARY KEY",
            Some(false),
        ),
        (
            MY,
            "seekdb",
            "`a` int NOT NULL, PRIMARY KEY (`a` DESC)",
            "PRIMARY KEY (`a`)",
            "DESC",
            Some(false),
        ),
        (
            MY,
            "mysql-9.7",
            "`a` int NOT NULL, PRIMARY KEY (`a` DESC)",
            "PRIMARY KEY (`a` DESC)",
            "ASC",
            None,
        ),
        (
            MY,
            "seekdb",
            "`a` int, KEY `k` (`a`) USING HASH",
            "KEY `k` (`a`))",
            "HASH",
            Some(false),
        ),
        (
            MY,
            "seekdb",
            "`a` int GENERATED ALWAYS AS (1) STORED NOT NULL, PRIMARY KEY (`a`)",
            "UNIQUE KEY `primary_unique` (`a`)",
            "PRIMARY",
            Some(false),
        ),
        (
            MA,
            "seekdb",
            "`g` point, SPATIAL KEY `s` (`g`)",
            "`g` point)",
            "SPATIAL",
            Some(true),
        ),
        (
            MA,
            "mysql-9.7",
            "`a` text, UNIQUE KEY `u` (`a`) USING HASH",
            "`a` text)",
            "UNIQUE",
            Some(true),
        ),
        (
            MA,
            "mariadb-10.11",
            "`a` text, UNIQUE KEY `u` (`a`) USING HASH",
            "UNIQUE KEY `u` (`a`)",
            "PRIMARY",
            None,
        ),
        (
            MA,
            "mysql-9.7",
            "`a` int, KEY `k` (`a`) IGNORED",
            "KEY `k` (`a`) INVISIBLE",
            "IGNORED",
            None,
        ),
        (
            MY,
            "mariadb-10.11",
            "`a` int, KEY `k` (`a`) /*!80000 INVISIBLE */",
            "KEY `k` (`a`) IGNORED",
            "INVISIBLE",
            None,
        ),
        (
            MY,
            "mariadb-10.11",
            "`my_row_id` bigint unsigned NOT NULL AUTO_INCREMENT /*!80023 INVISIBLE */, PRIMARY KEY (`my_row_id`)",
            "NOT NULL INVISIBLE AUTO_INCREMENT",
            "!",
            None,
        ),
        (
            MY,
            "mariadb-10.11",
            "`a` int, KEY `f` (((`a` + 1)))",
            "`a` int)",
            "KEY",
            Some(true),
        ),
        (
            MY,
            "seekdb",
            "`a` int, KEY `f` (((`a` + 1)))",
            "KEY `f` ((`a` + 1))",
            "(((",
            None,
        ),
        (
            MY,
            "mariadb-10.11",
            "`j` int, KEY `m` ((cast(`j` as unsigned array)))",
            "`j` int)",
            "KEY",
            Some(true),
        ),
        (
            MY,
            "mariadb-10.11",
            "`t` text, FULLTEXT KEY `f` (`t`) /*!50100 WITH PARSER `ngram` */",
            "FULLTEXT KEY `f` (`t`)",
            "ngram",
            Some(true),
        ),
        (
            MY,
            "seekdb",
            "`t` text, FULLTEXT KEY `f` (`t`) /*!50100 WITH PARSER `ngram` */",
            "WITH PARSER `ngram`",
            "!",
            None,
        ),
        (
            MY,
            "seekdb",
            "`a` int, `b` int, CONSTRAINT `f` FOREIGN KEY (`a`) REFERENCES `e`.`p` (`x`) ON DELETE CASCADE ON UPDATE SET NULL",
            "ALTER TABLE `d`.`t` ADD CONSTRAINT `f` FOREIGN KEY (`a`) REFERENCES `e`.`p` (`x`) ON DELETE CASCADE ON UPDATE SET NULL",
            "NO ACTION",
            None,
        ),
        (
            MY,
            "seekdb",
            "`a` int, CONSTRAINT `f` FOREIGN KEY (`a`) REFERENCES `p` (`x`) ON DELETE SET DEFAULT",
            "`a` int)",
            "FOREIGN",
            Some(true),
        ),
        (
            MY,
            "seekdb",
            "`a` varchar(9) COLLATE utf8mb4_0900_ai_ci NOT NULL, PRIMARY KEY (`a`)",
            "`a` varchar(9) NOT NULL",
            "0900",
            Some(true),
        ),
    ]);
}

#[test]
fn options_decide_what_waits() {
    let body = format!(
        "`a` int NOT NULL AUTO_INCREMENT, `b` int, `c` int, `d` int, KEY `ka` (`a`), KEY `kb` (`b`), KEY `kc` (`c`,`d`), \
         UNIQUE KEY `ud` (`d`), CONSTRAINT `f` FOREIGN KEY (`b`) REFERENCES `p` (`x`){TAIL}"
    );
    let with = |indexes, foreign_keys| {
        let options = ConvertOptions {
            indexes,
            foreign_keys,
            ..ConvertOptions::default()
        };
        let result = converted(MY, "mysql-9.7", &body, &options);
        let names = |list: &[oms_schema::DestinationStatement]| {
            list.iter().map(|s| s.object.part.clone()).collect::<Vec<_>>()
        };
        (
            names(&result.deferred),
            names(&result.foreign_keys),
            result.outcome,
        )
    };
    let of = |list: &[&str]| list.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>();
    use ForeignKeyPolicy::{AfterData, AfterTables, Omit};
    assert_eq!(
        with(IndexPolicy::WithTable, AfterTables),
        (of(&[]), of(&["f"]), ConversionOutcome::Compatible)
    );
    assert_eq!(
        with(IndexPolicy::AfterData, AfterTables),
        (of(&["kc"]), of(&["f"]), ConversionOutcome::Compatible)
    );
    assert_eq!(
        with(IndexPolicy::AfterData, AfterData),
        (of(&["kb", "kc"]), of(&["f"]), ConversionOutcome::Compatible)
    );
    assert_eq!(
        with(IndexPolicy::AfterData, Omit),
        (of(&["kb", "kc"]), of(&[]), ConversionOutcome::Converted)
    );
}

#[test]
fn the_index_of_a_cascading_key_is_postponed_only_in_older_projects() {
    let body = format!(
        "`b` int, `c` int, KEY `kb` (`b`), KEY `kc` (`c`), CONSTRAINT `f` FOREIGN KEY (`b`) REFERENCES `p` (`x`) ON DELETE CASCADE, \
         CONSTRAINT `g` FOREIGN KEY (`c`) REFERENCES `p` (`x`){TAIL}"
    );
    for foreign_keys in [ForeignKeyPolicy::Omit, ForeignKeyPolicy::AtSwitchover] {
        for (keeps_behaviour, expected) in [(true, "kc"), (false, "kb kc")] {
            let options = ConvertOptions {
                indexes: IndexPolicy::AfterData,
                foreign_keys,
                keeps_behaviour,
                ..ConvertOptions::default()
            };
            let result = converted(MY, "mysql-9.7", &body, &options);
            let names: Vec<&str> = result.deferred.iter().map(|s| s.object.part.as_str()).collect();
            assert_eq!(names.join(" "), expected);
        }
    }
}

#[test]
fn keys_that_grow_too_long_are_shortened_or_refused() {
    let options = ConvertOptions {
        charsets: CharsetRules {
            charsets: vec![("latin1".into(), "utf8mb4".into())],
            collations: Vec::new(),
        },
        ..ConvertOptions::default()
    };
    let body = |key: &str| {
        format!(
            "`a` varchar(1500) CHARACTER SET latin1 NOT NULL, `n` int, {key}) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 \
             COLLATE=utf8mb4_general_ci"
        )
    };
    let plain = converted(MY, "mysql-9.7", &body("KEY `k` (`a`,`n`)"), &options);
    let text = sql(&plain);
    assert!(text.contains("KEY `k` (`a`(766),`n`)"), "{text}");
    assert!(
        plain.notes.iter().any(|n| n.what == "length of the key"),
        "{:?}",
        plain.notes
    );
    let unique = converted(MY, "mysql-9.7", &body("UNIQUE KEY `u` (`a`)"), &options);
    assert!(
        matches!(&unique.outcome, ConversionOutcome::NotSupported(r) if r.reason.contains("has up to 6000 bytes")),
        "{:?}",
        unique.outcome
    );
    // OceanBase takes longer ones, and MariaDB makes a hash of what is unique.
    for (destination, key) in [
        ("seekdb", "UNIQUE KEY `u` (`a`)"),
        ("mariadb-10.11", "UNIQUE KEY `u` (`a`)"),
    ] {
        let fits = converted(MY, destination, &body(key), &options);
        assert!(
            !matches!(fits.outcome, ConversionOutcome::NotSupported(_)),
            "{destination}: {:?}",
            fits.outcome
        );
    }
}
