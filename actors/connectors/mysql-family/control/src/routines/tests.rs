//! Tests the rendering of triggers, stored routines and events for the destination.

use super::*;

fn target() -> RoutineTarget {
    let set = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect();
    let moved = |from, to| (TableName::new("shop", from), TableName::new("store", to));
    RoutineTarget {
        renames: NameMapping {
            databases: [("shop".to_owned(), "store".to_owned())].into(),
            tables: [
                moved("shop", "shop"),
                moved("orders", "sales"),
                moved("album", "Album"),
            ]
            .into(),
            lower_case: false,
        },
        charsets: set(&["utf8mb4"]),
        collations: set(&["utf8mb4_general_ci", "utf8mb4_bin"]),
        lacks_auto_create_user: true,
        ..RoutineTarget::default()
    }
}

fn program(kind: &str, statement: &str) -> ProgramDefinition {
    ProgramDefinition {
        kind: kind.into(),
        database: "shop".into(),
        name: "p".into(),
        table: if kind == "trigger" { "orders" } else { "" }.into(),
        statement: statement.into(),
        sql_mode: "STRICT_ALL_TABLES,NO_AUTO_CREATE_USER".into(),
        collation: "utf8mb4_bin".into(),
        ..ProgramDefinition::default()
    }
}

fn created(kind: &str, statement: &str) -> Result<String, String> {
    render(&program(kind, statement), &target()).map(|r| r.statement(None))
}

#[test]
fn a_trigger_gets_the_names_of_the_destination_and_its_own_session() {
    let trigger = program(
        "trigger",
        "CREATE DEFINER = trigger@% trigger shop.p before insert on `shop`.orders for each row precedes q \
         set new.n = (select shop.n /* shop.orders */ from shop.shop join album where 'shop.orders' = shop.f(1))",
    );
    let rendered = render(&trigger, &target()).unwrap();
    assert_eq!(
        rendered.statement(Some("app@%")),
        "CREATE DEFINER = 'app'@'%' TRIGGER `p` BEFORE INSERT ON `sales` FOR EACH ROW \
         set new.n = (select shop.n /* shop.orders */ from `store`.shop join Album where 'shop.orders' = `store`.f(1))"
    );
    assert_eq!(
        rendered.session,
        [
            "USE `store`",
            "SET SESSION sql_mode = 'STRICT_ALL_TABLES'",
            "SET SESSION collation_connection = 'utf8mb4_bin'"
        ]
    );
}

#[test]
fn an_event_is_created_disabled() {
    let statement = "CREATE DEFINER=`a`@`b` EVENT `p` ON SCHEDULE EVERY 1 HOUR ON COMPLETION NOT PRESERVE ENABLE \
                     COMMENT 'do' DO DELETE FROM orders WHERE orders.n = 1";
    assert_eq!(
        created("event", statement).unwrap(),
        "CREATE EVENT `p` ON SCHEDULE EVERY 1 HOUR ON COMPLETION NOT PRESERVE DISABLE COMMENT 'do' \
         DO DELETE FROM `sales` WHERE `sales`.n = 1"
    );
}

#[test]
fn unknown_character_sets_are_replaced_and_that_is_said() {
    let function = program(
        "function",
        "CREATE FUNCTION `p`(a CHAR(1) CHARACTER SET gbk) RETURNS text CHARSET latin1 COLLATE latin1_bin RETURN 'é\\''",
    );
    let rendered = render(&function, &target()).unwrap();
    assert_eq!(
        rendered.statement(None),
        "CREATE FUNCTION `p`(a CHAR(1) CHARACTER SET utf8mb4) RETURNS text CHARSET utf8mb4 COLLATE utf8mb4_bin RETURN 'é\\''"
    );
    assert_eq!(rendered.notes.len(), 3, "{:?}", rendered.notes);
}

#[test]
fn quotes_are_read_by_the_sql_mode() {
    let procedure = ProgramDefinition {
        sql_mode: "ANSI_QUOTES,NO_BACKSLASH_ESCAPES".into(),
        ..program(
            "procedure",
            r#"CREATE DEFINER="a"@"b" PROCEDURE "p"() SELECT '\' FROM "orders""#,
        )
    };
    let rendered = render(&procedure, &target()).unwrap();
    assert_eq!(
        rendered.statement(None),
        r"CREATE PROCEDURE `p`() SELECT '\' FROM `sales`"
    );
}

#[test]
fn what_cannot_be_rewritten_safely_is_left_to_the_user() {
    for (body, named) in [
        ("SELECT 1 FROM album, orders", "`orders`"),
        ("PREPARE s FROM 'SELECT * FROM orders'", "`orders`"),
    ] {
        let why = created("procedure", &format!("CREATE PROCEDURE p() {body}")).unwrap_err();
        assert!(why.contains(named), "{why}");
    }
    let mut target = target();
    target
        .changed_columns
        .push((TableName::new("shop", "orders"), "n".into()));
    target.absent.push(TableName::new("audit", ""));
    let trigger = program(
        "trigger",
        "CREATE TRIGGER p AFTER DELETE ON orders FOR EACH ROW INSERT INTO audit.log VALUES (OLD.N)",
    );
    assert!(render(&trigger, &target).unwrap_err().contains("`n`"));
    assert_eq!(absent_name(&trigger, &target).as_deref(), Some("`audit`.`log`"));
    for broken in [
        "",
        "CREATE",
        "CREATE TRIGGER",
        "CREATE TRIGGER p 'é\\",
        "CREATE TRIGGER p FOR EACH ROW",
    ] {
        assert!(created("trigger", broken).is_err(), "{broken}");
    }
}

#[test]
fn programs_are_the_same_whatever_servers_add_to_their_headers() {
    let ours = program(
        "procedure",
        "CREATE PROCEDURE p(k DECIMAL(5,2)) DELETE FROM orders WHERE s = 'a'",
    );
    let rendered = render(&ours, &target()).unwrap();
    let there = |body: &str| {
        let header = "CREATE DEFINER = `r`@`%` PROCEDURE `p`(k decimal(5,2))\n MODIFIES SQL DATA COMMENT 'c'";
        is_same(
            &ours,
            &rendered,
            &program("procedure", &format!("{header} {body}")),
        )
    };
    assert!(there("delete from sales where s = 'a'"));
    assert!(!there("delete from sales where s = 'A'"));
}

#[test]
fn a_trigger_is_guarded_once() {
    let trigger = program(
        "trigger",
        "CREATE TRIGGER p BEFORE INSERT ON orders FOR EACH ROW SET NEW.n = 1; -- one",
    );
    let once = guarded(&trigger).unwrap();
    assert_eq!(
        render(&once, &RoutineTarget::default()).unwrap().statement(None),
        "CREATE TRIGGER `p` BEFORE INSERT ON `orders` FOR EACH ROW IF @omsnode_writes IS NULL THEN SET NEW.n = 1; END IF"
    );
    assert_eq!(guarded(&once), Some(once));
}
