//! The sessions of applications, which a tenant shows only with PROCESS.

use oms_proto::v1::{DdlSynchronization, ProjectRequest};

use super::bed::{MARIADB, OCEANBASE, SuiteBed};
use crate::ddl::table_states::until;

#[tokio::test(flavor = "multi_thread")]
async fn sessions_that_cannot_be_seen_are_not_taken_for_none() {
    let bed = Box::pin(SuiteBed::start("source", &["shop"])).await;
    let mut application = bed.create_shop(OCEANBASE).await;
    let table = "CREATE TABLE t (id INT PRIMARY KEY)";
    application.query_drop(table).await.unwrap();
    bed.migrate(OCEANBASE, MARIADB, DdlSynchronization::Stop).await;

    let list = async || {
        let request = ProjectRequest {
            project: bed.project().name,
        };
        let mut projects = bed.node.projects().await.unwrap();
        projects.list_writer_sessions(request).await.unwrap().into_inner()
    };
    let unseen = list().await;
    assert!(unseen.hidden.contains("GRANT PROCESS"), "{unseen:?}");

    let grant = format!("GRANT PROCESS ON *.* TO {}", bed.tenant.name("oms"));
    application.query_drop(&grant).await.unwrap();
    // The node notices new grants within a second. Its older sessions still lack them.
    until("the sessions are listed", async || {
        let listed = list().await;
        assert_eq!(listed.hidden.is_empty(), !listed.clients.is_empty(), "{listed:?}");
        listed.hidden.is_empty()
    })
    .await;

    bed.finish();
}
