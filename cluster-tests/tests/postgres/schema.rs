//! Tests the conversion of PostgreSQL definitions, and that every loss is reported.

use oms_proto::v1::{ConversionSeverity, ObjectState};
use oms_testbed::{Postgres, ServerKind};

use super::PostgresFixture;
use crate::wording::{KEY_TYPE, SEQUENCE_DEFAULT, VALUES_IN_UTC};

const SCHEMA: &str = r#"
    CREATE TYPE state AS ENUM ('new', 'paid');
    CREATE DOMAIN year AS int CHECK (VALUE >= 1901 AND VALUE <= 2155);
    CREATE TABLE customers (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email text NOT NULL UNIQUE, name varchar(40) DEFAULT 'it''s \',
        born year, active boolean NOT NULL DEFAULT true, since timestamptz DEFAULT now(), seen timestamp(3) DEFAULT CURRENT_TIMESTAMP,
        day date DEFAULT CURRENT_DATE, token uuid DEFAULT gen_random_uuid(), tags text[] DEFAULT '{}', luck float8 DEFAULT pg_backend_pid(),
        credit numeric(6, 2) DEFAULT -1.5 CHECK (credit > -100), code text CHECK (code ~ '^\w'));
    ALTER TABLE customers REPLICA IDENTITY FULL;
    COMMENT ON TABLE customers IS 'who buys';
    CREATE UNIQUE INDEX one_name ON customers (lower(name));
    CREATE INDEX of_active ON customers (code) WHERE active;
    CREATE INDEX by_tag ON customers USING gin (tags);
    CREATE TABLE orders (
        id serial PRIMARY KEY, customer int REFERENCES customers ON DELETE CASCADE, email text REFERENCES customers (email),
        state state NOT NULL DEFAULT 'new', kind varchar(5) CHECK (kind IN ('a', 'b')), n int, price numeric(6, 2), number serial,
        total numeric(12, 2) GENERATED ALWAYS AS (n * price) STORED,
        words tsvector GENERATED ALWAYS AS (to_tsvector('simple', kind)) STORED);
    CREATE TABLE wide (a varchar(9000), b varchar(9000), c varchar(100000), k1 text, k2 bytea, k3 uuid, k4 state, PRIMARY KEY (k1, k2, k3, k4));
    CREATE TABLE folded (k citext PRIMARY KEY);
    CREATE TABLE visits (n int);
    ALTER TABLE visits REPLICA IDENTITY FULL;
    INSERT INTO visits SELECT n / 3 FROM generate_series(1, 3000) n;
    CREATE TABLE logins (
        id int PRIMARY KEY, mail citext UNIQUE, name text, gone date, team int, seat int, place int UNIQUE DEFERRABLE,
        ends timestamptz NOT NULL DEFAULT now() + interval '3 days', net numeric(6, 2), tax numeric(6, 2) GENERATED ALWAYS AS (net * 0.19) STORED);
    ALTER TABLE logins REPLICA IDENTITY FULL;
    CREATE UNIQUE INDEX live ON logins (name) WHERE gone IS NULL;
    CREATE UNIQUE INDEX seated ON logins (team, seat) NULLS NOT DISTINCT WHERE gone IS NULL;
    CREATE INDEX by_team ON logins (team, coalesce(seat, 0));
    CREATE INDEX by_place ON logins (place, coalesce(seat, 0));
    INSERT INTO logins (id, mail, name, team, place) VALUES (1, 'Jose@x', 'n', 1, 1), (2, 'José@x', 'm', 2, 2);
    CREATE VIEW spent AS SELECT c.name || '!' AS who, sum(o.price) AS spent, count(*) FROM customers c
        LEFT JOIN orders o ON o.customer = c.id WHERE c.active AND o.state = 'new' GROUP BY c.name;
    CREATE VIEW ranked AS SELECT rank() OVER (ORDER BY state) FROM orders;
    CREATE MATERIALIZED VIEW kept AS SELECT id FROM orders;
    CREATE VIEW oldest AS SELECT id, born, id / 2 AS half, rank() OVER (ORDER BY id DESC) - 2 AS place FROM customers ORDER BY born, id LIMIT 1;
    CREATE VIEW mailed AS WITH paying AS (SELECT customer FROM orders WHERE kind IN ('a', 'b'))
        SELECT o.half, o.place, string_agg(c.email || c.id, ', ' ORDER BY c.id) AS mails FROM oldest o, customers c
        WHERE o.id IN (SELECT customer FROM paying) GROUP BY 1, 2 ORDER BY count(*) DESC;
    CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER touched BEFORE UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION touch();
    INSERT INTO customers (email, name) VALUES ('a@x', 'Ann'), ('A@x', 'Bob'), ('gone', 'Cy');
    INSERT INTO orders (customer, email, kind, n, price) VALUES (1, 'a@x', 'a', 3, 1.25), (3, NULL, 'b', 1, 2);
    INSERT INTO wide SELECT 'a', 'b', 'c', n, n::text::bytea, md5(n::text)::uuid, 'paid' FROM generate_series(1, 3000) n;
    INSERT INTO folded SELECT CASE WHEN n % 2 = 0 THEN upper(md5(n::text)) ELSE md5(n::text) END FROM generate_series(1, 3000) n"#;

async fn translates(release: u32, destination: ServerKind) {
    let bed = PostgresFixture::start(release, destination, "").await;
    bed.run_as_superuser("CREATE EXTENSION citext").await;
    bed.run(SCHEMA).await;
    bed.migrate("full: {chunk_rows: 100}").await;
    bed.run(
        "UPDATE orders SET n = 4, kind = 'b'; DELETE FROM customers WHERE id = 3; UPDATE wide SET a = 'x' WHERE k1 = '7'; \
         UPDATE logins SET place = 3 - place, net = 9.99",
    )
    .await;
    bed.verify().await;
    for (columns, table) in [
        ("id, email", "customers"),
        ("id, customer, total, words", "orders"),
        ("*", "spent"),
        ("a, k1, k3, k4", "wide"),
        ("*", "folded"),
        ("*", "visits"),
        ("*", "mailed"),
    ] {
        bed.assert_same(columns, table).await;
    }

    let ranges =
        "SELECT COUNT(*) FROM omsnode_meta.receipt_v1 WHERE source_table = 'visits' AND row_total > 0";
    let mut there = bed.destination.client().await.unwrap();
    assert!(there.query_count(ranges).await.unwrap() > 3);

    let objects = bed.project.objects(&bed.node).await.unwrap();
    let lost = |c: &&oms_proto::v1::Conversion| {
        matches!(
            c.severity(),
            ConversionSeverity::Lossy | ConversionSeverity::NotMoved
        )
    };
    let losses: Vec<String> = objects
        .iter()
        .flat_map(|o| {
            o.conversions
                .iter()
                .filter(lost)
                .map(move |c| format!("{} {}: {}", o.table, c.part, c.what))
        })
        .collect();
    for told in [
        format!("customers column `email`: {KEY_TYPE}").as_str(),
        format!("customers column `since`: {VALUES_IN_UTC}").as_str(),
        "customers column `luck`: default",
        "customers column `tags`: type",
        "customers constraint `customers_code_check`",
        "customers key `by_tag`",
        format!("orders column `number`: {SEQUENCE_DEFAULT}").as_str(),
        "orders column `words`: generated",
        "orders trigger `touched`",
        "ranked view",
        "kept view: materialized",
    ] {
        assert!(
            losses.iter().any(|loss| loss.starts_with(told)),
            "{told} is not in {losses:#?}"
        );
    }
    assert!(
        objects
            .iter()
            .any(|o| o.table == "ranked" && o.state() == ObjectState::Skipped)
    );

    let mut client = bed.destination.client().await.unwrap();
    client.query_drop("SET time_zone = '+05:00'").await.unwrap();
    client
        .query_drop("INSERT INTO shop.customers (email) VALUES ('new')")
        .await
        .unwrap();
    let query = "SELECT id > 2, name, active, credit, ABS(TIMESTAMPDIFF(MINUTE, since, UTC_TIMESTAMP())) < 30, LENGTH(token), seen IS NOT NULL, day IS NOT NULL FROM shop.customers WHERE email = 'new'";
    assert_eq!(
        client.query_strings(query).await.unwrap(),
        [["1", "it's \\", "1", "-1.50", "1", "36", "1", "1"]]
    );
    for refused in [
        "customers (email) VALUES ('a@x')",
        "customers (email, name, born) VALUES ('b', 'b', 1800)",
        "customers (email, name, credit) VALUES ('c', 'c', -100)",
        "customers (email, name) VALUES ('d', 'ANN')",
        "logins (id, mail, team) VALUES (3, 'JOSE@x', 3)",
        "logins (id, name, team) VALUES (3, 'n', 3)",
        "logins (id, team) VALUES (3, 1)",
        "orders (number, kind) VALUES (1, 'c')",
        "orders (number, customer) VALUES (1, 99)",
        "orders (number, email) VALUES (1, 'nobody')",
    ] {
        assert!(
            client
                .query_drop(&format!("INSERT INTO shop.{refused}"))
                .await
                .is_err(),
            "{refused}"
        );
    }
    client
        .query_drop("INSERT INTO shop.orders (number, customer, email, kind) VALUES (1, 1, 'a@x', 'b')")
        .await
        .unwrap();
    client
        .query_drop(
            "INSERT INTO shop.logins (id, mail, name, team, gone) VALUES (3, 'Ann@x', 'n', 1, '2020-01-01')",
        )
        .await
        .unwrap();
    let query = "SELECT TIMESTAMPDIFF(HOUR, UTC_TIMESTAMP(), ends) BETWEEN 71 AND 72 FROM shop.logins WHERE mail = 'ann@x'";
    assert_eq!(client.query_strings(query).await.unwrap(), [["1"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn for_mariadb() {
    translates(Postgres::USUAL, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn for_mysql_long() {
    translates(Postgres::USUAL, ServerKind::Mysql84).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn for_oceanbase() {
    translates(Postgres::USUAL, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_18_long() {
    translates(18, ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn constraints_that_rows_may_violate_are_left_out_and_reported_long() {
    let schema = "
        CREATE TABLE shops (id int PRIMARY KEY);
        CREATE TABLE sales (id int PRIMARY KEY, shop int, seller int, n int, note text);
        INSERT INTO sales VALUES (1, 7, 7, -1, NULL);
        ALTER TABLE sales ADD CONSTRAINT a FOREIGN KEY (shop) REFERENCES shops ON DELETE CASCADE NOT ENFORCED,
            ADD CONSTRAINT b FOREIGN KEY (seller) REFERENCES shops NOT VALID, ADD CONSTRAINT c CHECK (n > 0) NOT ENFORCED,
            ADD CONSTRAINT d CHECK (n > 1) NOT VALID, ADD CONSTRAINT e NOT NULL note NOT VALID";
    let bed = PostgresFixture::start(18, ServerKind::MariaDb, schema).await;
    bed.migrate("").await;
    bed.run("ALTER TABLE sales ADD CONSTRAINT f NOT NULL n NOT VALID")
        .await;
    bed.verify().await;

    let objects = bed.project.objects(&bed.node).await.unwrap();
    assert!(
        objects.iter().all(|object| object.part.is_empty()),
        "{objects:#?}"
    );
    let conversions = objects.iter().flat_map(|object| &object.conversions);
    let mut left_out: Vec<&str> = conversions
        .filter(|conversion| conversion.severity() == ConversionSeverity::NotMoved)
        .map(|conversion| conversion.part.as_str())
        .collect();
    left_out.sort_unstable();
    assert_eq!(
        left_out,
        [
            "constraint `c`",
            "constraint `d`",
            "constraint `e`",
            "foreign key `a`",
            "foreign key `b`"
        ]
    );
}
