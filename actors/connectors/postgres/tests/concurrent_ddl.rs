//! Tests that a table which is dropped while its definition is read gives neither a lasting error nor a partial definition.

use oms_core::{TableName, codes};
use oms_testbed::Postgres;

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_dropped_while_it_is_read_is_read_again() {
    let server = Postgres::start(Postgres::USUAL, &[]).await.unwrap();
    let (deployment, observer) = (server.client().await.unwrap(), server.superuser().await.unwrap());
    let names = [TableName::new("public", "t")];
    let options = crate::options("p_0123456789abcdef0123456789abcdef", names.clone());
    let source = crate::source(&server.connection(), server.password(), options);
    // The first waits for its lock in the query of the indexes, which then fails. The second waits in that of the columns, and then
    // has no indexes.
    for columns in ["id int PRIMARY KEY", "id int PRIMARY KEY, n int DEFAULT 1"] {
        deployment
            .execute(&format!("CREATE TABLE t ({columns})"))
            .await
            .unwrap();
        deployment.execute("BEGIN; DROP TABLE t").await.unwrap();
        let committing = async {
            crate::until(&observer, "SELECT count(*) > 0 FROM pg_locks WHERE NOT granted").await;
            deployment.execute("COMMIT").await.unwrap();
        };
        let (loaded, ()) = tokio::join!(source.load_tables(&names), committing);
        let failure = loaded.unwrap_err();
        assert!(failure.is_transient(), "{columns}: {failure}");
        let again = source.load_tables(&names).await.unwrap_err();
        assert_eq!(again.code(), codes::src::TABLE_MISSING);
    }
}
