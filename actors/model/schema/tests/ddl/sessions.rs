//! Tests that converted DDL keeps the meaning that it had under its session's settings, and leaves the same rows.

use oms_schema::{
    ConvertedDdl, DdlOutcome, DdlRequest, DdlStatement, Flavor, SchemaTracker, StatementContext, convert_ddl,
};

use crate::cells;

const STRICT: u64 = 1 << 21;
const PIPES_AS_CONCAT: u64 = 1 << 1;
const ORACLE: u64 = 1 << 9 | PIPES_AS_CONCAT;

/// Statements of one source, converted one after the other.
struct DdlSessionFixture {
    tracker: SchemaTracker,
    context: StatementContext,
    destination: Flavor,
}

impl DdlSessionFixture {
    fn new(source: Flavor, destination: Flavor, tables: &[&str]) -> Self {
        let mut tracker = cells::tracker_of(source);
        for sql in tables {
            cells::follow(&mut tracker, sql, source);
        }
        Self {
            tracker,
            context: cells::context_of(source),
            destination,
        }
    }

    fn with_mode(mut self, bits: u64) -> Self {
        self.context = self.context.with_sql_mode(bits);
        self
    }

    /// At UTC+8, where `2000-01-01` is known.
    fn in_zone(mut self) -> Self {
        self.context.time_zone = Some("+08:00".into());
        self.context.offset_s = Some(8 * 3600);
        self.context.instants = [("2000-01-01".to_owned(), 946_656_000_000_000)].into();
        self
    }

    fn convert(&mut self, sql: &str) -> ConvertedDdl {
        let statement = DdlStatement::parse(sql, &self.context).unwrap();
        let before = self.tracker.clone();
        self.tracker.apply(&statement, &self.context).unwrap();
        convert_ddl(&DdlRequest {
            statement: &statement,
            context: &self.context,
            before: &before,
            after: &self.tracker,
            source: &cells::source_of(self.context.flavor),
            destination: &cells::destination(self.destination),
            options: &cells::options(),
            selection: &cells::SelectAll,
        })
    }

    /// The steps without quotes and the usual character set.
    fn steps(&mut self, sql: &str) -> Vec<String> {
        let converted = self.convert(sql);
        assert_eq!(converted.outcome, DdlOutcome::Converted, "{sql}");
        let plain = |sql: &str| {
            let sql = sql
                .replace('`', "")
                .replace("dest.", "")
                .replace(" CHARACTER SET utf8mb4", "");
            sql.replace(" COLLATE utf8mb4_general_ci", "")
        };
        converted.steps.iter().map(|step| plain(&step.sql)).collect()
    }

    fn refusal(&mut self, sql: &str) -> String {
        match self.convert(sql).outcome {
            DdlOutcome::Unsupported(refusal) => refusal.reason,
            other => panic!("{sql}: {other:?}"),
        }
    }
}

#[test]
fn expressions_keep_their_meaning_without_their_mode() {
    let oracle = "if(coalesce(a, b) is null, null, concat_ws('', a, b))";
    for (mode, written, meant) in [
        (0, "a || b", "a || b"),
        (PIPES_AS_CONCAT, "a||'-'||b", "concat(a, '-', b)"),
        (
            PIPES_AS_CONCAT,
            "1 + upper(a || b) || (b)",
            "1 + concat(upper(concat(a, b)), (b))",
        ),
        (
            PIPES_AS_CONCAT,
            "a || _latin1'x' collate latin1_bin = b",
            "concat(a, _latin1'x' collate latin1_bin) = b",
        ),
        (
            PIPES_AS_CONCAT,
            "case when a then b || a end || b",
            "concat(case when a then concat(b, a) end, b)",
        ),
        (ORACLE, "a || b", oracle),
        (ORACLE, "concat(a, b)", oracle),
        (ORACLE, "length(a)", "char_length(a)"),
        (
            1 << 29,
            "not a between 1 and 2 or b is not null",
            "! a between 1 and 2 or b is not null",
        ),
    ] {
        let context = cells::context_of(Flavor::MariaDb).with_sql_mode(mode);
        let sql = format!("ALTER TABLE t ADD x int AS ({written})");
        let read = DdlStatement::parse(&sql, &context).unwrap().to_string();
        assert!(read.contains(&format!("AS ({meant})")), "{read}");
    }
    for (mode, written) in [(ORACLE, "a || b * 2"), (PIPES_AS_CONCAT, "-a || b")] {
        let context = cells::context_of(Flavor::MariaDb).with_sql_mode(mode);
        let sql = format!("ALTER TABLE t ADD x int AS ({written})");
        assert!(DdlStatement::parse(&sql, &context).is_err(), "{written}");
    }
}

#[test]
fn oracle_mode_has_types_of_its_own() {
    let mut session =
        DdlSessionFixture::new(Flavor::MariaDb, Flavor::MariaDb, &[]).with_mode(ORACLE | STRICT);
    for (written, meant) in [
        ("DATE", "datetime"),
        ("mariadb_schema.date", "date"),
        ("NUMBER", "double"),
        ("NUMBER(5,2)", "decimal(5,2)"),
        ("VARCHAR2(9)", "varchar(9)"),
        ("RAW(4)", "varbinary(4)"),
        ("CLOB", "longtext"),
        ("BLOB", "longblob"),
    ] {
        let steps = session.steps(&format!("ALTER TABLE t ADD x {written}"));
        assert_eq!(
            steps,
            [format!("ALTER TABLE t ADD COLUMN x {meant} DEFAULT NULL")]
        );
        session.convert("ALTER TABLE t DROP x");
    }
}

#[test]
fn only_the_first_timestamp_of_the_table_gets_the_current_time() {
    let mut session = DdlSessionFixture::new(
        Flavor::MariaDb,
        Flavor::MariaDb,
        &["CREATE TABLE w (id int PRIMARY KEY)"],
    );
    session.context.explicit_timestamps = false;
    assert_eq!(
        session.steps("ALTER TABLE w ADD a timestamp"),
        [
            "ALTER TABLE w ADD COLUMN a timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP"
        ]
    );
    assert_eq!(
        session.steps("ALTER TABLE w ADD b timestamp"),
        ["ALTER TABLE w ADD COLUMN b timestamp NOT NULL DEFAULT '0000-00-00 00:00:00'"]
    );
}

#[test]
fn written_times_are_kept_in_utc() {
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::MySql, &[]).in_zone();
    assert_eq!(
        session.steps("ALTER TABLE t ADD at timestamp NOT NULL DEFAULT '2000-01-01'"),
        ["ALTER TABLE t ADD COLUMN at timestamp NOT NULL DEFAULT '1999-12-31 16:00:00'"]
    );
    let create = "CREATE TABLE w (c int) PARTITION BY RANGE (c) (PARTITION p VALUES LESS THAN (UNIX_TIMESTAMP('2000-01-01')))";
    assert!(session.steps(create).concat().contains("LESS THAN (946656000)"));
    let computed = "ALTER TABLE w ADD PARTITION (PARTITION q VALUES LESS THAN (UNIX_TIMESTAMP('2000-01-01' + INTERVAL 1 DAY)))";
    assert!(session.refusal(computed).contains("time zone +08:00"));
    assert!(
        session
            .refusal("ALTER TABLE t ADD u timestamp DEFAULT '2001-01-01'")
            .contains("time zone +08:00")
    );
}

#[test]
fn a_conversion_of_times_runs_in_the_zone_of_the_source() {
    let change = "ALTER TABLE t MODIFY d timestamp NULL DEFAULT '2000-01-01'";
    let session = || DdlSessionFixture::new(Flavor::MySql, Flavor::MySql, &[]).in_zone();
    let steps = session().convert(change).steps;
    assert_eq!(steps.len(), 1);
    assert!(
        steps[0].sql.ends_with("DEFAULT '2000-01-01 00:00:00'"),
        "{steps:?}"
    );
    assert!(
        steps[0]
            .session
            .to_sql(Flavor::MySql)
            .ends_with("time_zone = '+08:00'")
    );
    // The zone had daylight saving time once.
    let mut once = session();
    once.context.offset_since = Some(1993);
    assert!(
        once.convert(change).steps[0]
            .guard
            .as_ref()
            .unwrap()
            .contains("before 1993")
    );
    let mut seasonal = session();
    seasonal.context.offset_s = None;
    assert!(seasonal.refusal(change).contains("no known fixed offset"));
}

#[test]
fn nulls_become_what_the_source_made_of_them() {
    let table = "CREATE TABLE w (id int PRIMARY KEY, a int, at timestamp NULL, u datetime ON UPDATE CURRENT_TIMESTAMP)";
    let session = |mode| DdlSessionFixture::new(Flavor::MySql, Flavor::OceanBase, &[table]).with_mode(mode);
    assert_eq!(
        session(STRICT).steps("ALTER TABLE w MODIFY a int NOT NULL").len(),
        1
    );
    assert_eq!(
        session(0).steps("ALTER TABLE w CHANGE a b varchar(9) NOT NULL"),
        [
            "ALTER TABLE w MODIFY COLUMN a varchar(9)",
            "UPDATE w SET a = '', u = u WHERE a IS NULL",
            "ALTER TABLE w RENAME COLUMN a TO b",
            "ALTER TABLE w MODIFY COLUMN b varchar(9) NOT NULL",
        ]
    );
    assert_eq!(
        session(STRICT).steps("ALTER TABLE w MODIFY at timestamp NOT NULL")[0],
        "UPDATE w SET at = '2023-11-14 22:13:20', u = u WHERE at IS NULL"
    );
}

#[test]
fn values_are_cut_only_where_both_servers_cut_alike() {
    let is_cut = |source, mode, sql| {
        let converted = DdlSessionFixture::new(source, Flavor::OceanBase, &[])
            .with_mode(mode)
            .convert(sql);
        converted.steps.last().unwrap().session.non_strict
    };
    assert!(is_cut(Flavor::MariaDb, 0, "ALTER TABLE t MODIFY b varchar(3)"));
    assert!(!is_cut(
        Flavor::MariaDb,
        STRICT,
        "ALTER TABLE t MODIFY b varchar(3)"
    ));
    assert!(is_cut(Flavor::MySql, 0, "ALTER TABLE t MODIFY b int"));
    assert!(!is_cut(Flavor::MariaDb, 0, "ALTER TABLE t MODIFY b int"));
    // The destination keeps utf8mb4, and with it the characters that became `?`.
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::OceanBase, &[]).with_mode(0);
    let steps = session
        .convert("ALTER TABLE t MODIFY b varchar(20) CHARACTER SET latin1")
        .steps;
    assert!(steps[0].guard.is_some(), "{steps:?}");
}

#[test]
fn a_default_that_is_left_out_still_fills_the_rows() {
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::OceanBase, &[]);
    assert_eq!(
        session.steps("ALTER TABLE t ADD j json NOT NULL DEFAULT (JSON_ARRAY())"),
        [
            "ALTER TABLE t ADD COLUMN j json NOT NULL",
            "UPDATE t SET j = (JSON_ARRAY())"
        ]
    );
    assert!(
        session.convert("ALTER TABLE t ADD x text DEFAULT (now())").steps[0]
            .guard
            .is_some()
    );
    assert!(
        session
            .refusal("ALTER TABLE t ADD y text DEFAULT (uuid())")
            .contains("uuid()")
    );
}

#[test]
fn rows_are_numbered_only_in_a_known_order() {
    let first = |table, increment| {
        let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::OceanBase, &[table]);
        session.context.auto_increment = increment;
        session
            .steps("ALTER TABLE w ADD n int AUTO_INCREMENT UNIQUE")
            .remove(0)
    };
    let (guard, keyed) = ("SELECT 1 FROM w LIMIT 1", "CREATE TABLE w (a int PRIMARY KEY)");
    assert_eq!(first(keyed, None), "ALTER TABLE w ADD COLUMN n int NOT NULL");
    assert_eq!(first(keyed, Some((2, 1))), guard);
    assert_eq!(first("CREATE TABLE w (a int)", None), guard);
    assert_eq!(
        first(
            "CREATE TABLE w (a char(9) CHARACTER SET latin1 PRIMARY KEY)",
            None
        ),
        guard
    );
}

#[test]
fn oceanbase_changes_a_column_without_what_depends_on_it() {
    let table = "CREATE TABLE w (id int PRIMARY KEY, s varchar(500), KEY ks (s(191)), KEY kt (s(9)), CONSTRAINT cs CHECK (s <> ''))";
    assert_eq!(
        DdlSessionFixture::new(Flavor::MySql, Flavor::OceanBase, &[table])
            .steps("ALTER TABLE w MODIFY s varchar(64)"),
        [
            "ALTER TABLE w DROP CONSTRAINT cs",
            "ALTER TABLE w DROP INDEX ks",
            "ALTER TABLE w DROP INDEX kt",
            "ALTER TABLE w MODIFY COLUMN s varchar(64) DEFAULT NULL",
            "ALTER TABLE w ADD KEY ks (s)",
            "ALTER TABLE w ADD KEY kt (s(9))",
            "ALTER TABLE w ADD CONSTRAINT cs CHECK (s <> '')",
        ]
    );
}

#[test]
fn a_foreign_key_returns_when_both_sides_have_changed() {
    let tables = [
        "CREATE TABLE up (s char(9) PRIMARY KEY, x char(9))",
        "CREATE TABLE down (s char(9) PRIMARY KEY, CONSTRAINT f FOREIGN KEY (s) REFERENCES up (s))",
    ];
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::OceanBase, &tables);
    let first = session.convert("ALTER TABLE down MODIFY s char(9) COLLATE utf8mb4_bin");
    assert!(first.steps[0].sql.ends_with("DROP FOREIGN KEY `f`") && first.steps.len() == 2);
    assert!(
        first
            .notes
            .iter()
            .any(|note| note.lossy && note.object.contains("`f`"))
    );
    assert_eq!(
        session.steps("ALTER TABLE up CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin"),
        [
            "ALTER TABLE down DROP FOREIGN KEY f",
            "ALTER TABLE up MODIFY COLUMN s char(9) COLLATE utf8mb4_bin NOT NULL, MODIFY COLUMN x char(9) COLLATE utf8mb4_bin DEFAULT NULL",
            "ALTER TABLE down ADD CONSTRAINT f FOREIGN KEY (s) REFERENCES up (s)",
            "ALTER TABLE up DEFAULT CHARACTER SET=utf8mb4 COLLATE=utf8mb4_bin",
        ]
    );
}

#[test]
fn a_default_arrives_as_the_source_stores_it() {
    let table = ["CREATE TABLE n (id int PRIMARY KEY)"];
    for (source, written, stored) in [
        (
            Flavor::MySql,
            "datetime DEFAULT '2037-12-31 23:59:59.5'",
            "'2038-01-01 00:00:00'",
        ),
        (
            Flavor::MariaDb,
            "datetime DEFAULT '2037-12-31 23:59:59.5'",
            "'2037-12-31 23:59:59'",
        ),
        (Flavor::MySql, "time(2) DEFAULT '-12:34:56.789'", "'-12:34:56.79'"),
        (
            Flavor::MariaDb,
            "time(2) DEFAULT '-12:34:56.789'",
            "'-12:34:56.78'",
        ),
        (Flavor::MySql, "text DEFAULT ''", "NULL"),
        (Flavor::MariaDb, "text DEFAULT ''", "''"),
    ] {
        let mut session = DdlSessionFixture::new(source, Flavor::MariaDb, &table).with_mode(0);
        let steps = session.steps(&format!("ALTER TABLE n ADD c {written}"));
        assert!(
            steps[0].ends_with(&format!("DEFAULT {stored}")),
            "{source:?} {written}: {steps:?}"
        );
    }
}

#[test]
fn texts_of_a_binary_table_are_bytes() {
    let table = ["CREATE TABLE n (id int PRIMARY KEY) DEFAULT CHARSET = binary"];
    let steps = DdlSessionFixture::new(Flavor::MariaDb, Flavor::OceanBase, &table)
        .steps("ALTER TABLE n ADD c varchar(9)");
    assert!(steps[0].contains("c varbinary(9)"), "{steps:?}");
}

#[test]
fn numbers_that_become_times_without_strict_mode_stop_between_families() {
    let table = ["CREATE TABLE n (id int PRIMARY KEY, c int)"];
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::MariaDb, &table).with_mode(0);
    let steps = session.steps("ALTER TABLE n MODIFY c date");
    assert_eq!(steps[0], "SELECT 1 FROM n WHERE c <> 0 LIMIT 1");
}

#[test]
fn a_padded_char_that_becomes_a_varchar_stops_if_there_are_rows() {
    const PAD_CHAR_TO_FULL_LENGTH: u64 = 1 << 31;
    let table = ["CREATE TABLE n (id int PRIMARY KEY, c char(8))"];
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::MySql, &table)
        .with_mode(STRICT | PAD_CHAR_TO_FULL_LENGTH);
    let steps = session.steps("ALTER TABLE n MODIFY c varchar(30)");
    assert_eq!(steps[0], "SELECT 1 FROM n LIMIT 1");
}

#[test]
fn nulls_that_mariadb_may_have_filled_with_the_former_default_stop_the_statement() {
    let table = ["CREATE TABLE t (id INT PRIMARY KEY, a INT DEFAULT 2, b INT DEFAULT 0)"];
    let mut session = DdlSessionFixture::new(Flavor::MariaDb, Flavor::MariaDb, &table).with_mode(0);
    let fills = |steps: Vec<String>| steps.iter().any(|sql| sql.starts_with("UPDATE"));
    let steps = session.steps("ALTER TABLE t MODIFY a INT NOT NULL");
    assert!(
        steps[0].starts_with("SELECT") && steps[0].contains("a IS NULL"),
        "{steps:?}"
    );
    assert!(!fills(steps));
    assert!(fills(session.steps("ALTER TABLE t MODIFY b INT NOT NULL")));
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::MariaDb, &table).with_mode(0);
    assert!(fills(session.steps("ALTER TABLE t MODIFY a INT NOT NULL")));
}

#[test]
fn columns_change_with_a_statement_as_they_do_at_the_source() {
    let stamp = "CREATE TABLE t (id INT PRIMARY KEY, a TIMESTAMP NOT NULL)";
    let follows_clock = |source, statement: &str| {
        let mut session = DdlSessionFixture::new(source, Flavor::MySql, &[stamp]);
        session.context.explicit_timestamps = false;
        let steps = session.steps(statement).join("; ");
        (
            steps.contains("DEFAULT CURRENT_TIMESTAMP"),
            steps.contains("ON UPDATE"),
        )
    };
    assert_eq!(
        follows_clock(Flavor::MariaDb, "ALTER TABLE t ADD b INT"),
        (true, true)
    );
    assert_eq!(
        follows_clock(Flavor::MariaDb, "ALTER TABLE t COMMENT 'x'"),
        (false, false)
    );
    assert_eq!(
        follows_clock(Flavor::MySql, "ALTER TABLE t COMMENT 'x'"),
        (false, true)
    );
    assert_eq!(
        follows_clock(Flavor::MySql, "ALTER TABLE t RENAME TO u"),
        (false, false)
    );

    let both = ["CREATE TABLE t (id INT PRIMARY KEY, a DATETIME DEFAULT NOW() ON UPDATE NOW())"];
    let steps = DdlSessionFixture::new(Flavor::MariaDb, Flavor::MySql, &both)
        .steps("ALTER TABLE t ALTER a SET DEFAULT '2001-01-01 00:00:00'");
    assert_eq!(
        steps,
        ["ALTER TABLE t MODIFY COLUMN a datetime DEFAULT '2001-01-01 00:00:00'"]
    );

    let text = ["CREATE TABLE t (id INT PRIMARY KEY, a TEXT) CHARSET utf8mb4"];
    let convert = "ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4, CHANGE a b TINYTEXT";
    let shrinks = |source| {
        DdlSessionFixture::new(source, Flavor::MySql, &text)
            .steps(convert)
            .join("; ")
            .contains("tinytext")
    };
    assert!(shrinks(Flavor::MariaDb) && !shrinks(Flavor::MySql));
}

#[test]
fn a_conversion_that_damages_members_is_not_followed() {
    let table = ["CREATE TABLE t (id INT PRIMARY KEY, a ENUM('é')) CHARSET latin1"];
    let DdlSessionFixture {
        mut tracker, context, ..
    } = DdlSessionFixture::new(Flavor::MariaDb, Flavor::MySql, &table);
    let mut follow = |sql: &str| tracker.apply(&DdlStatement::parse(sql, &context).unwrap(), &context);
    let error = follow("ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4").unwrap_err();
    assert!(error.to_string().contains("members of column \"a\""), "{error}");
    follow("ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4, MODIFY a ENUM('é')").unwrap();
}

#[test]
fn times_that_would_get_another_day_stop_the_statement() {
    let table = ["CREATE TABLE t (id INT PRIMARY KEY, a TIME)"];
    let steps =
        DdlSessionFixture::new(Flavor::MySql, Flavor::MySql, &table).steps("ALTER TABLE t MODIFY a DATETIME");
    assert!(
        steps[0].starts_with("SELECT") && steps[0].contains("a IS NOT NULL"),
        "{steps:?}"
    );
}

#[test]
fn a_foreign_key_that_the_engine_forgets_is_only_an_index() {
    let tables = [
        "CREATE TABLE p (id INT PRIMARY KEY)",
        "CREATE TABLE t (id INT PRIMARY KEY, up INT) ENGINE=MyISAM",
    ];
    let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::MySql, &tables);
    let key = "CONSTRAINT f FOREIGN KEY (up) REFERENCES p (id) ON DELETE CASCADE";
    assert_eq!(
        session.steps(&format!("ALTER TABLE t ADD {key}")),
        ["ALTER TABLE t ADD KEY f (up)"]
    );
    let steps = session.steps(&format!(
        "CREATE TABLE u (id INT PRIMARY KEY, up INT, {key}) ENGINE=MEMORY"
    ));
    assert!(!steps.join("; ").contains("FOREIGN KEY"), "{steps:?}");
    let steps = session.steps(&format!("ALTER TABLE t ENGINE=InnoDB, ADD {key}"));
    assert!(steps.join("; ").contains("FOREIGN KEY"), "{steps:?}");
}

#[test]
fn existing_rows_that_the_destination_would_compute_differently_stop() {
    let table =
        ["CREATE TABLE x (id int PRIMARY KEY, l varchar(9) CHARSET latin1, g varchar(9) CHARSET gbk)"];
    for (column, is_guarded) in [
        ("int AS (length(l)) STORED", false),
        ("int DEFAULT (length(l))", false),
        ("int AS (char_length(g)) STORED", false),
        ("int AS (length(concat(l, id))) STORED", true),
        ("int AS (length(g)) STORED", true),
        ("int AS (l = 'a') STORED", true),
    ] {
        let mut session = DdlSessionFixture::new(Flavor::MySql, Flavor::OceanBase, &table);
        let steps = session.convert(&format!("ALTER TABLE x ADD n {column}")).steps;
        assert_eq!(steps[0].guard.is_some(), is_guarded, "{column}");
        assert_eq!(
            steps.iter().any(|step| step.sql.contains("REPLACE(")),
            column.contains("(length(l))"),
            "{column}"
        );
    }
}
