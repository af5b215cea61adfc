//! Tests correction SQL for PostgreSQL as the destination.

use oms_testbed::{Postgres, ServerKind, ServerOptions};

use super::{PostgresFixture, spec};

const SCHEMA: &str = "
    CREATE TABLE users (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email varchar(20) UNIQUE, own text);
    CREATE TABLE wallets (id int PRIMARY KEY, owner int REFERENCES users ON DELETE CASCADE);
    CREATE TABLE visits (n int)";

/// A stray parent of a row that must stay, a unique value under another key, two exchanged ones, and a doubled row.
const DAMAGE: &str = "
    DELETE FROM users WHERE id = 4;
    INSERT INTO users OVERRIDING SYSTEM VALUE VALUES (9, 'stray'), (8, 'd');
    UPDATE wallets SET owner = 9 WHERE id = 1;
    UPDATE users SET email = NULL WHERE id = 2;
    UPDATE users SET email = 'b', own = 'kept' WHERE id = 3;
    UPDATE users SET email = 'c' WHERE id = 2;
    INSERT INTO visits VALUES (1)";

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_every_kind_are_corrected_at_postgres() {
    let bed = Box::pin(PostgresFixture::start_with(
        Postgres::USUAL,
        ServerKind::MariaDb,
        ServerOptions::source(),
        SCHEMA,
    ))
    .await;
    bed.run_as_superuser("ALTER ROLE oms SET session_replication_role = replica")
        .await;
    let setup = [
        "CREATE DATABASE shop",
        "USE shop",
        "CREATE TABLE users (id INT PRIMARY KEY, email VARCHAR(20) UNIQUE)",
        "CREATE TABLE wallets (id INT PRIMARY KEY, owner INT)",
        "CREATE TABLE visits (n INT)",
        "INSERT INTO users VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')",
        "INSERT INTO wallets VALUES (1, 1), (2, 2)",
        "INSERT INTO visits VALUES (1)",
    ];
    bed.destination
        .client()
        .await
        .unwrap()
        .run_all(&setup)
        .await
        .unwrap();
    let mut backwards =
        spec("databases: [{name: shop, rename_to: public}], steps: {full: true, verification: true}");
    std::mem::swap(&mut backwards.source, &mut backwards.destination);
    bed.node.launch(backwards).await.unwrap();
    bed.verified().await;

    bed.run(DAMAGE).await;
    assert!(!bed.project.verify(&bed.node).await.unwrap().consistent);
    bed.run_as_superuser(&bed.project.correction_sql(&bed.node).unwrap())
        .await;

    for (columns, table) in [("id, email", "users"), ("*", "wallets"), ("*", "visits")] {
        bed.assert_same(columns, table).await;
    }
    let own = bed.sql.query_one("SELECT own FROM users WHERE id = 3").await;
    assert_eq!(own.unwrap(), "kept");
}
