//! DDL support matrix: the cases for each type as a key part, and for changing or dropping a column of it.

/// As in [`super::CELLS`].
pub(crate) const CELLS: &[(&str, &[&str])] = &[
    (
        "keys over each type",
        &[
            "CREATE TABLE n (id int PRIMARY KEY, a tinyint, b smallint, c mediumint, d int, e bigint, f bool, g decimal(9,2), h double, i float, j bit(9), KEY (a), KEY (b), KEY (c), KEY (d), KEY (e), KEY (f), KEY (g), KEY (h), KEY (i), KEY (j))",
        ],
    ),
    (
        "keys over each type",
        &[
            "CREATE TABLE n (id int PRIMARY KEY, a char(9), b nchar(9), c varchar(9), d binary(9), e varbinary(9), f year, g date, h time(3), i timestamp(3) NULL, j datetime, k enum('x','y'), l set('x','y'), UNIQUE KEY (a), UNIQUE KEY (b), UNIQUE KEY (c), UNIQUE KEY (d), UNIQUE KEY (e), UNIQUE KEY (f), UNIQUE KEY (g), UNIQUE KEY (h), UNIQUE KEY (i), UNIQUE KEY (j), UNIQUE KEY (k), UNIQUE KEY (l))",
        ],
    ),
    (
        "keys over each type",
        &[
            "CREATE TABLE n (a tinyint, b bigint unsigned, c decimal(9,2), d char(9), e varchar(9), f varbinary(9), g date, h datetime(6), i enum('x','y'), j bit(9), PRIMARY KEY (a, b, c, d, e, f, g, h, i, j))",
        ],
    ),
    (
        "keys over each type",
        &[
            "CREATE TABLE n (id int PRIMARY KEY, a tinyblob, b blob, c mediumblob, d longblob, e tinytext, f text, g mediumtext, h longtext, KEY (a(9)), KEY (b(9)), KEY (c(9)), KEY (d(9)), KEY (e(9)), KEY (f(9)), KEY (g(9)), UNIQUE KEY (h(9)))",
        ],
    ),
    (
        "keys over each type",
        &[
            "CREATE TABLE n (id int PRIMARY KEY, a char(9), b varchar(9), c tinytext, d text, e mediumtext, f longtext, FULLTEXT KEY (a), FULLTEXT KEY (b), FULLTEXT KEY (c), FULLTEXT KEY (d), FULLTEXT KEY (e), FULLTEXT KEY (f))",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a tinyint, b smallint, c mediumint, d int, e boolean, f decimal(5,2), g varchar(10), h varbinary(10), i tinyblob, j tinytext)",
            "ALTER TABLE w MODIFY a int, MODIFY b int, MODIFY c bigint, MODIFY d bigint, MODIFY e int, MODIFY f numeric(9,2), MODIFY g text, MODIFY h blob, MODIFY i blob, MODIFY j text",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a float)",
            "ALTER TABLE w MODIFY a double",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a int)",
            "ALTER TABLE w MODIFY a varchar(20)",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a int)",
            "ALTER TABLE w MODIFY a int unsigned",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a bigint)",
            "ALTER TABLE w MODIFY a smallint",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a char(5))",
            "ALTER TABLE w MODIFY a varchar(5)",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a binary(5))",
            "ALTER TABLE w MODIFY a varbinary(5)",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a longtext)",
            "ALTER TABLE w MODIFY a varchar(100)",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a date)",
            "ALTER TABLE w MODIFY a datetime",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a datetime)",
            "ALTER TABLE w MODIFY a timestamp NULL",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a enum('x','y'))",
            "ALTER TABLE w MODIFY a varchar(5)",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a json)",
            "ALTER TABLE w MODIFY a longtext",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a varchar(20), u timestamp NULL ON UPDATE CURRENT_TIMESTAMP, KEY ka (a))",
            "ALTER TABLE w DROP KEY ka, CHANGE a b json NOT NULL",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a json, g int AS (json_length(a)))",
            "ALTER TABLE w MODIFY a longtext",
        ],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a int, UNIQUE KEY ua (a))",
            "ALTER TABLE w MODIFY a varchar(20)",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a int(5), b decimal(5,2), c bit(3), d char(5), e varchar(5), f varbinary(5), g time, h timestamp NULL, i datetime, j enum('x'), k set('x'))",
            "ALTER TABLE w MODIFY a int(9), MODIFY b decimal(9,3), MODIFY c bit(9), MODIFY d char(9), MODIFY e varchar(9), MODIFY f varbinary(9), MODIFY g time(3), MODIFY h timestamp(3) NULL, MODIFY i datetime(3), MODIFY j enum('x','y'), MODIFY k set('x','y')",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, b decimal(5,2), d char(5), e varchar(5), f varbinary(5), i datetime, j enum('x'), KEY (b), KEY (d), UNIQUE KEY (e), KEY (f), KEY (i), KEY (j))",
            "ALTER TABLE w MODIFY b decimal(9,2), MODIFY d char(9), MODIFY e varchar(9), MODIFY f varbinary(9), MODIFY i datetime(3), MODIFY j enum('x','y')",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a decimal(9,3))",
            "ALTER TABLE w MODIFY a decimal(5,2)",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a char(9))",
            "ALTER TABLE w MODIFY a char(5)",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a binary(5))",
            "ALTER TABLE w MODIFY a binary(9)",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a varbinary(9))",
            "ALTER TABLE w MODIFY a varbinary(5)",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a datetime(3))",
            "ALTER TABLE w MODIFY a datetime",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a enum('x','y','z'))",
            "ALTER TABLE w MODIFY a enum('x','z')",
        ],
    ),
    (
        "options that are left out",
        &["CREATE TABLE n (id int PRIMARY KEY) CONNECTION='x' INSERT_METHOD=LAST"],
    ),
    (
        "keys over each type",
        &["CREATE TABLE n (id int PRIMARY KEY, x int, CONSTRAINT fq FOREIGN KEY (x) REFERENCES q (b))"],
    ),
    (
        "partitions by expressions",
        &[
            "CREATE TABLE n (a date NOT NULL, b int NOT NULL) PARTITION BY RANGE (to_days(a)) SUBPARTITION BY KEY (b) SUBPARTITIONS 2 (PARTITION p0 VALUES LESS THAN (737791), PARTITION p1 VALUES LESS THAN MAXVALUE)",
        ],
    ),
    (
        "partitions by expressions",
        &[
            "CREATE TABLE n (a int NOT NULL, b date NOT NULL) PARTITION BY LIST (a) SUBPARTITION BY HASH (year(b)) SUBPARTITIONS 2 (PARTITION p0 VALUES IN (1, 2), PARTITION p1 VALUES IN (3, 4, 5))",
        ],
    ),
    (
        "partitions by expressions",
        &["CREATE TABLE n (a int NOT NULL, b date NOT NULL) PARTITION BY HASH (year(b)) PARTITIONS 3"],
    ),
    (
        "change a type",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a tinyint, b boolean, KEY (a), KEY (b))",
            "ALTER TABLE w MODIFY a boolean, MODIFY b tinyint",
        ],
    ),
    (
        "change a length",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, a bit(9), b int(9), c float(9,3), d set('x','y'))",
            "ALTER TABLE w MODIFY a bit(3), MODIFY b int(5), MODIFY c float(9,2), MODIFY d set('x','y','z')",
        ],
    ),
    ("change NULL", &["ALTER TABLE t MODIFY a int NULL COMMENT 'x'"]),
    (
        "change NULL",
        &["ALTER TABLE t MODIFY d datetime NOT NULL COMMENT 'x'"],
    ),
    (
        "drop a column of a key",
        &["ALTER TABLE child DROP FOREIGN KEY fk1, DROP COLUMN x"],
    ),
    ("names and visibility", &["ALTER TABLE t RENAME AS t2"]),
    (
        "names and visibility",
        &[
            "ALTER TABLE t ALTER COLUMN a SET INVISIBLE",
            "ALTER TABLE t ALTER COLUMN a SET VISIBLE",
        ],
    ),
    (
        "names and visibility",
        &["CREATE INDEX kc ON t (c) KEY_BLOCK_SIZE=4 INVISIBLE"],
    ),
    (
        "names and visibility",
        &["CREATE FULLTEXT INDEX ft ON t (e) WITH PARSER ngram"],
    ),
    ("change NULL", &["ALTER TABLE t MODIFY a int NOT NULL"]),
    (
        "change NULL",
        &[
            "ALTER TABLE t ADD KEY kc (c)",
            "ALTER TABLE t MODIFY c int NULL COMMENT 'x'",
        ],
    ),
    ("change NULL", &["ALTER TABLE t MODIFY a int CHECK (a < c)"]),
    (
        "drop a column of a key",
        &["ALTER TABLE t ADD FULLTEXT ft (e)", "ALTER TABLE t DROP e"],
    ),
    (
        "drop a column of a key",
        &["ALTER TABLE t ADD KEY kac (a, c)", "ALTER TABLE t DROP a"],
    ),
    (
        "options that are left out",
        &[
            "CREATE TABLE n (id int PRIMARY KEY) AVG_ROW_LENGTH=9 CHECKSUM=1 DELAY_KEY_WRITE=1 MIN_ROWS=1 PACK_KEYS=1 STATS_AUTO_RECALC=1 STATS_SAMPLE_PAGES=9 AUTOEXTEND_SIZE=4M ENGINE_ATTRIBUTE='{}' SECONDARY_ENGINE_ATTRIBUTE='{}' TABLESPACE innodb_file_per_table DATA DIRECTORY='/tmp' INDEX DIRECTORY='/tmp' PASSWORD='x'",
        ],
    ),
    (
        "options that are left out",
        &[
            "CREATE TABLE n (id int KEY COLUMN_FORMAT FIXED STORAGE DISK ENGINE_ATTRIBUTE '{}' SECONDARY_ENGINE_ATTRIBUTE '{}', a int VISIBLE, x int, KEY ka (a) KEY_BLOCK_SIZE=4 ENGINE_ATTRIBUTE '{}', FOREIGN KEY (x) REFERENCES p (x) MATCH FULL ON DELETE NO ACTION ON UPDATE RESTRICT)",
        ],
    ),
    (
        "options that are left out",
        &[
            "CREATE TABLE n (a int NOT NULL) PARTITION BY LIST (a) (PARTITION p0 VALUES IN (1) ENGINE=InnoDB DATA DIRECTORY='/tmp' INDEX DIRECTORY='/tmp' MIN_ROWS=1 MAX_ROWS=9 TABLESPACE=innodb_file_per_table)",
        ],
    ),
    ("options that are left out", &["CREATE TABLE n (LIKE t)"]),
    ("options that are left out", &["DROP TABLE IF EXISTS t CASCADE"]),
    ("options that are left out", &["TRUNCATE t"]),
    (
        "options that are left out",
        &["DROP INDEX ka ON t ALGORITHM=INPLACE LOCK=NONE"],
    ),
    (
        "options that are left out",
        &["ALTER TABLE t WITHOUT VALIDATION, ENABLE KEYS"],
    ),
    (
        "spatial and computed keys",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, g point NOT NULL)",
            "ALTER TABLE w ADD SPATIAL INDEX sg (g)",
        ],
    ),
    (
        "spatial and computed keys",
        &[
            "CREATE TABLE w (id int PRIMARY KEY, g point NOT NULL)",
            "CREATE SPATIAL INDEX sg ON w (g)",
        ],
    ),
    ("spatial and computed keys", &["CREATE INDEX kf ON t ((a + 1))"]),
    ("spatial and computed keys", &["CREATE INDEX kb ON t (b(5))"]),
    ("maintenance of partitions", &["ALTER TABLE r CHECK PARTITION p0"]),
    (
        "maintenance of partitions",
        &["ALTER TABLE r OPTIMIZE PARTITION p0"],
    ),
    (
        "maintenance of partitions",
        &["ALTER TABLE r REPAIR PARTITION p0"],
    ),
    (
        "maintenance of partitions",
        &["ALTER TABLE r IMPORT PARTITION p0 TABLESPACE"],
    ),
    ("programs and accounts", &["ALTER VIEW v AS SELECT 1"]),
    (
        "programs and accounts",
        &["CREATE FUNCTION f() RETURNS int RETURN 1"],
    ),
    ("programs and accounts", &["DROP PROCEDURE IF EXISTS f"]),
    ("programs and accounts", &["ALTER EVENT e DISABLE"]),
    ("programs and accounts", &["DROP TRIGGER x"]),
    ("programs and accounts", &["CREATE ROLE r1"]),
    (
        "programs and accounts",
        &["CREATE SERVER s FOREIGN DATA WRAPPER mysql OPTIONS (HOST 'h')"],
    ),
    ("programs and accounts", &["DROP TABLESPACE ts"]),
    ("programs and accounts", &["CREATE PROCEDURE f() BEGIN END"]),
    ("programs and accounts", &["ALTER PROCEDURE f COMMENT 'x'"]),
    ("programs and accounts", &["ALTER FUNCTION f COMMENT 'x'"]),
    ("programs and accounts", &["DROP FUNCTION IF EXISTS f"]),
    (
        "programs and accounts",
        &["CREATE EVENT e ON SCHEDULE EVERY 1 DAY DO DELETE FROM t"],
    ),
    ("programs and accounts", &["DROP EVENT IF EXISTS e"]),
    ("programs and accounts", &["ALTER USER u ACCOUNT LOCK"]),
    ("programs and accounts", &["DROP USER IF EXISTS u"]),
    ("programs and accounts", &["DROP ROLE IF EXISTS r1"]),
    ("programs and accounts", &["ALTER SERVER s OPTIONS (HOST 'i')"]),
    ("programs and accounts", &["DROP SERVER IF EXISTS s"]),
    (
        "programs and accounts",
        &["CREATE TABLESPACE ts ADD DATAFILE 'ts.ibd'"],
    ),
    ("programs and accounts", &["ALTER TABLESPACE ts RENAME TO ts2"]),
    // In `s` the columns `secret` and `note` do not move, `total` becomes `amount`, and a filter reads `state`.
    (
        "rows and columns are chosen",
        &["ALTER TABLE s ADD n int AFTER total, ADD INDEX kn (n, total)"],
    ),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s MODIFY total bigint, MODIFY secret bigint"],
    ),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s ADD CONSTRAINT ck CHECK (total > 0)"],
    ),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s ADD CONSTRAINT ck CHECK (secret > total)"],
    ),
    ("rows and columns are chosen", &["ALTER TABLE s DROP secret"]),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s MODIFY state varchar(30)"],
    ),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s MODIFY state varchar(5)"],
    ),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s DROP state, ADD state varchar(10) DEFAULT 'x'"],
    ),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s CHANGE total sum int"],
    ),
    (
        "rows and columns are chosen",
        &["ALTER TABLE s RENAME COLUMN k TO kk"],
    ),
    ("rows and columns are chosen", &["ALTER TABLE s ADD amount int"]),
    ("rows and columns are chosen", &["RENAME TABLE s TO s2"]),
    (
        "rows and columns are chosen",
        &[
            "CREATE TABLE _s_ghc (id bigint AUTO_INCREMENT PRIMARY KEY)",
            "CREATE TABLE _s_gho LIKE s",
            "ALTER TABLE _s_gho ADD n int, DROP note",
            "RENAME TABLE s TO _s_del, _s_gho TO s",
        ],
    ),
];
