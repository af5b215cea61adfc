//! PostgreSQL logs no DDL, so only the switchover sees that keys, checks and defaults have changed.

use oms_proto::v1::SwitchoverState;

use super::{PostgresFixture, reverse::omsnode};

const SCHEMA: &str = "
    CREATE TABLE customer (id int PRIMARY KEY, code int, rank int DEFAULT 1 CONSTRAINT ranked CHECK (rank > 0));
    CREATE TABLE invoice (id int PRIMARY KEY, customer int REFERENCES customer ON DELETE CASCADE);
    CREATE UNIQUE INDEX one_open ON invoice (customer) WHERE hashint4(id) > 100;
    CREATE TABLE doc (id int PRIMARY KEY, tenant text);
    CREATE VIEW newest AS SELECT id FROM customer ORDER BY hashint4(id) DESC LIMIT 1;
    CREATE VIEW ported AS SELECT id FROM customer ORDER BY hashint4(id) LIMIT 1;
    CREATE VIEW untouched AS SELECT id FROM customer ORDER BY hashint4(id) LIMIT 1;
    CREATE VIEW shifted AS SELECT id FROM customer;
    CREATE VIEW hashed AS SELECT id FROM customer;
    CREATE TABLE line (id int PRIMARY KEY, invoice int CONSTRAINT of_invoice REFERENCES invoice DEFERRABLE INITIALLY DEFERRED,
        doc int CONSTRAINT of_doc REFERENCES doc DEFERRABLE);
    INSERT INTO customer VALUES (1, 1);
    INSERT INTO invoice VALUES (1, 1);";

const CHANGES: &str = "
    ALTER TABLE invoice DROP CONSTRAINT invoice_customer_fkey, ADD FOREIGN KEY (customer) REFERENCES customer ON DELETE SET NULL;
    ALTER TABLE customer ALTER rank SET DEFAULT 5, DROP CONSTRAINT ranked, ADD UNIQUE (code);
    CREATE OR REPLACE VIEW shifted AS SELECT id FROM customer WHERE id > 1;
    CREATE OR REPLACE VIEW hashed AS SELECT id FROM customer WHERE hashint4(id) > 1;
    CREATE OR REPLACE VIEW ported AS SELECT id FROM customer ORDER BY hashint4(id) LIMIT 2;
    CREATE POLICY own ON doc USING (true);
    CREATE RULE kept AS ON DELETE TO doc DO INSTEAD NOTHING;
    ALTER TABLE doc ENABLE ROW LEVEL SECURITY;";

#[tokio::test(flavor = "multi_thread")]
async fn changed_constraints_are_applied_and_losses_are_named() {
    let bed = Box::pin(PostgresFixture::usual(SCHEMA)).await;
    let all = format!(
        "GRANT ALL PRIVILEGES ON *.* TO '{}'@'%'",
        bed.destination.oms_user()
    );
    bed.at_destination(&all).await;
    bed.migrate("incremental: {ddl: columns}").await;
    for view in ["ported", "untouched"] {
        bed.at_destination(&format!("CREATE VIEW shop.{view} AS SELECT 7 AS id"))
            .await;
    }
    bed.run(CHANGES).await;
    bed.at_destination("ALTER TABLE shop.invoice ADD CONSTRAINT mine CHECK (id < 1000)")
        .await;

    omsnode(
        &bed.node,
        0,
        "project switchover start test --no-reverse test --max-lag 60 --watch --timeout 3m",
    );
    let held = bed
        .project
        .get(&bed.node)
        .await
        .unwrap()
        .switchovers
        .pop()
        .unwrap();
    let mut open: Vec<&str> = held
        .items
        .iter()
        .filter(|i| i.needs_user())
        .map(|i| i.name.as_str())
        .collect();
    open.sort_unstable();
    let lost = [
        "deferred-foreign-keys",
        "policy/public.doc.own",
        "row-security/public.doc",
        "rule/public.doc.kept",
        "unique/public.invoice.one_open",
        "view/public.hashed",
        "view/public.newest",
        "view/public.ported",
    ];
    assert!(held.awaits_items && open == lost, "{held:#?}");
    let grouped = held.items.iter().find(|i| i.name == lost[0]).unwrap();
    for key in ["line.of_invoice", "line.of_doc"] {
        assert!(grouped.error.contains(key), "{grouped:#?}");
    }
    let views = "SELECT (SELECT COUNT(*) FROM shop.shifted), id FROM shop.ported";
    assert_eq!(bed.at_destination(views).await, [["0", "7"]]);

    assert_eq!(
        bed.at_destination("SELECT DEFAULT(c.rank) FROM shop.customer c")
            .await,
        [["5"]]
    );

    // A script that knows nothing of these items confirms, and is not held up afterwards.
    bed.run("ALTER TABLE customer ADD CONSTRAINT late CHECK (code < 50), ALTER rank SET DEFAULT 6, ADD UNIQUE (rank)")
        .await;
    omsnode(&bed.node, 0, "project switchover confirm test writes-stopped");
    omsnode(&bed.node, 0, "project switchover show test --watch --timeout 3m");
    let done = bed
        .project
        .get(&bed.node)
        .await
        .unwrap()
        .switchovers
        .pop()
        .unwrap();
    assert_eq!(done.state(), SwitchoverState::Done, "{done:#?}");

    let mut there = bed.destination.client().await.unwrap();
    let accepted = [
        "INSERT INTO shop.customer (id, code) VALUES (2, 2)",
        "INSERT INTO shop.customer VALUES (3, 3, -1)",
        "DELETE FROM shop.customer WHERE id = 1",
    ];
    there.run_all(&accepted).await.unwrap();
    let found = "SELECT c.rank, i.customer IS NULL FROM shop.customer c, shop.invoice i WHERE c.id = 2";
    assert_eq!(bed.at_destination(found).await, [["6", "1"]]);
    for refused in [
        "INSERT INTO shop.customer VALUES (4, 2, 4)",
        "INSERT INTO shop.customer VALUES (4, 50, 4)",
        "INSERT INTO shop.customer VALUES (4, 4, 6)",
        "INSERT INTO shop.invoice VALUES (1000, NULL)",
    ] {
        assert!(there.query_drop(refused).await.is_err(), "{refused}: {done:#?}");
    }
}
