//! The lists of statement shapes in `shapes/`: accepted by OceanBase CE 4.2.1, optional, and untried.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::{Path, PathBuf},
};

use super::recorder::RecordedShapes;

fn path(list: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/oceanbase/shapes/{list}.txt"))
}

/// The comments of a list, and its shapes.
fn read(list: &str) -> (Vec<String>, BTreeSet<String>) {
    let text = fs::read_to_string(path(list)).unwrap();
    let lines = text.lines().filter(|line| !line.is_empty()).map(str::to_owned);
    let (comments, shapes): (Vec<_>, Vec<_>) = lines.partition(|line| line.starts_with('#'));
    (comments, shapes.into_iter().collect())
}

fn rewrite(list: &str, change: impl FnOnce(&mut BTreeSet<String>)) {
    let (comments, mut shapes) = read(list);
    change(&mut shapes);

    let text: String = comments
        .into_iter()
        .chain(shapes)
        .map(|line| line + "\n")
        .collect();
    fs::write(path(list), text).unwrap();
}

/// Adds shapes that CE 4.2.1 has accepted. They are no longer untried.
pub(super) fn record(accepted: &RecordedShapes) {
    // Tests record at the same time.
    let lock = File::open(path("optional")).unwrap();
    lock.lock().unwrap();

    rewrite("accepted", |shapes| shapes.extend(accepted.keys().cloned()));
    rewrite("untried", |shapes| {
        shapes.retain(|shape| !accepted.contains_key(shape))
    });
}

/// Whether a shape is a listed one, or that without some of its later words. Which clauses a query has depends on timing.
fn is_part_of(shape: &str, listed: &str) -> bool {
    let mut words = shape.split(' ');
    let mut listed = listed.split(' ');
    words.next() == listed.next() && words.all(|word| listed.any(|known| known == word))
}

/// The shapes that are in no list, each with an example.
fn unlisted(sent: &RecordedShapes) -> Vec<String> {
    let listed: BTreeSet<String> = ["accepted", "optional", "untried"]
        .into_iter()
        .flat_map(|list| read(list).1)
        .collect();

    let unlisted = sent
        .iter()
        .filter(|(shape, _)| !listed.iter().any(|known| is_part_of(shape, known)));
    unlisted
        .map(|(shape, example)| format!("{shape}\n    in {example:?}"))
        .collect()
}

/// Fails unless all shapes are listed.
pub(super) fn assert_listed(sent: &RecordedShapes) {
    assert!(sent.len() > 20, "the recorder has missed statements: {sent:#?}");

    let unlisted = unlisted(sent);
    assert!(
        unlisted.is_empty(),
        "OceanBase CE has not accepted these statement shapes. Run `deploy/test --oceanbase TENANT --record` at CE 4.2.1, or add them to {}:\n{}",
        path("untried").display(),
        unlisted.join("\n")
    );
}

#[test]
fn the_statements_that_ce_refuses_are_not_listed() {
    for refused in [
        "SELECT STRAIGHT_JOIN r.content FROM `f` f JOIN `r` r ON r.component=f.component AND r.list_name='x' WHERE f.lane=0 AND f.epoch=1",
        "SELECT n.`a` FROM `t` AS OF SNAPSHOT 9 n LEFT JOIN `t` AS OF SNAPSHOT 3 o ON n.`a` = o.`a` WHERE n.ora_rowscn > 3",
        "DROP USER IF EXISTS 'a'@'%'",
        "SHOW CREATE USER 'a'@'%'",
    ] {
        let sent = super::shape::shapes(refused)
            .into_iter()
            .map(|shape| (shape, String::new()));
        assert_eq!(unlisted(&sent.collect()).len(), 1, "{refused}");
    }
}
