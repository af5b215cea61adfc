//! An assessment finds the values and losses of a PostgreSQL source before a project exists.

use oms_proto::v1::{
    AssessProjectRequest,
    FindingSeverity::{Blocker, Warning},
};
use oms_testbed::ServerKind;

use super::{PostgresFixture, spec};
use crate::usage::assess::expect;

#[tokio::test(flavor = "multi_thread")]
async fn values_that_will_not_fit_are_found_in_every_chunk() {
    let statements = "
    CREATE TABLE amounts (id int PRIMARY KEY, amount numeric, day date);
    INSERT INTO amounts SELECT i, i, '2020-01-01' FROM generate_series(1, 4500) i;
    UPDATE amounts SET amount = 'NaN' WHERE id IN (1, 2000, 2001, 4500);
    CREATE TABLE names (name text PRIMARY KEY, gone int); INSERT INTO names VALUES (repeat('x', 900), 1), ('short', 1);
    CREATE UNIQUE INDEX some_names ON names (gone) WHERE hashint4(gone) > 1;
    CREATE FUNCTION one() RETURNS int LANGUAGE sql AS 'SELECT 1';
    CREATE TABLE keyless (day date); INSERT INTO keyless VALUES ('infinity')";
    let bed = PostgresFixture::start(16, ServerKind::MariaDb, statements).await;
    let mut request = AssessProjectRequest {
        spec: Some(spec("")),
        ..Default::default()
    };
    let mut client = bed.node.projects().await.unwrap();
    let report = client.assess_project(request.clone()).await.unwrap().into_inner();
    for (part, rows) in [
        ("`amounts`, column `amount`", "rows: 4"),
        ("`names`, column `name`", "rows: 1"),
        ("`keyless`, column `day`", "rows: 1"),
    ] {
        let finding = expect(&report, Blocker, "VALUES", part);
        let subject = finding.subjects.iter().find(|s| s.name.contains(part)).unwrap();
        assert_eq!(
            (finding.code.as_str(), subject.detail.as_str()),
            ("OMS-PRECHECK-0003", rows)
        );
    }
    expect(&report, Warning, "OBJECTS", "some_names");
    expect(&report, Warning, "SWITCHOVER", "function/public.one");
    expect(&report, Warning, "SOURCE_CHANGES", "pg_drop_replication_slot");
    let made = "SELECT (SELECT count(*) FROM pg_replication_slots) + (SELECT count(*) FROM pg_publication)";
    assert_eq!(bed.sql.query_one(made).await.unwrap(), "0");

    request.replay = true;
    let refused = client.assess_project(request).await.unwrap_err();
    assert_eq!(oms_proto::error_of(&refused).code, "OMS-API-0018");
}
