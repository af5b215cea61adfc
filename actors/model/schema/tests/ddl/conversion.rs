//! Snapshots of the conversion of each case of the DDL support matrix for each destination.

use std::fmt::Write;

use oms_schema::{Construct, DdlOutcome, Flavor, Loss};

use crate::cells;

fn table(flavor: Flavor) -> String {
    let traits = cells::destination(flavor);
    let mut text = String::new();
    let mut section = "";
    for (title, statements) in cells::CELLS {
        if *title != section {
            section = title;
            writeln!(text, "# {section}").unwrap();
        }
        let (converted, ..) = cells::convert(statements, &traits);
        writeln!(text, "{}", statements.join("; ")).unwrap();
        match &converted.outcome {
            DdlOutcome::Nothing(why) => writeln!(text, "  nothing: {why}"),
            DdlOutcome::Ignored(why) => writeln!(text, "  ignored: {why}"),
            DdlOutcome::Unsupported(refusal) => {
                writeln!(text, "  unsupported {}: {}", refusal.code, refusal.reason)
            }
            DdlOutcome::Converted => writeln!(text, "  converted"),
        }
        .unwrap();
        for step in &converted.steps {
            let again = if step.repeatable { " (repeatable)" } else { "" };
            writeln!(text, "  > {}{again}", step.sql.replace('\n', " ")).unwrap();
        }
        for note in converted.notes.iter().filter(|note| note.is_change()) {
            let lossy = if note.lossy { "lossy " } else { "" };
            writeln!(
                text,
                "  {lossy}note: {}: {}: {:?} -> {:?}",
                note.object, note.what, note.from, note.to
            )
            .unwrap();
        }
        // Steps that are not idempotent have postconditions.
        for step in &converted.steps {
            assert!(step.repeatable || !step.facts.is_empty(), "{}", step.sql);
        }
        if converted.outcome != DdlOutcome::Converted {
            assert!(converted.steps.is_empty(), "{}", statements.join("; "));
        }
    }
    text
}

#[test]
fn a_foreign_key_to_a_non_unique_key_is_left_out_where_it_is_refused() {
    const NON_UNIQUE: &str = "ALTER TABLE child ADD CONSTRAINT f FOREIGN KEY (x) REFERENCES q (b)";
    let mut traits = cells::destination(Flavor::OceanBase);
    assert!(!cells::convert(&[NON_UNIQUE], &traits).0.steps.is_empty());
    traits.supports.remove(Construct::NonUniqueReference);

    let (added, ..) = cells::convert(&[NON_UNIQUE], &traits);
    assert!(added.steps.is_empty(), "{added:#?}");
    assert_eq!(added.notes[0].loss, Some(Loss::ForeignKey));

    let (dropped, ..) = cells::convert(&[NON_UNIQUE, "ALTER TABLE child DROP FOREIGN KEY f"], &traits);
    assert!(matches!(dropped.outcome, DdlOutcome::Ignored(_)), "{dropped:#?}");

    let unique = "ALTER TABLE child ADD CONSTRAINT f FOREIGN KEY (x) REFERENCES q (a)";
    assert!(!cells::convert(&[unique], &traits).0.steps.is_empty());
}

#[test]
fn a_view_with_match_stops_where_there_are_no_full_text_indexes() {
    let mut traits = cells::destination(Flavor::OceanBase);
    traits.supports.remove(Construct::FullTextIndex);
    let outcome = |view| cells::convert(&[view], &traits).0.outcome;

    let searching = outcome("CREATE VIEW w AS SELECT id FROM t WHERE MATCH (e) AGAINST ('a')");
    assert!(
        matches!(&searching, DdlOutcome::Unsupported(refusal) if refusal.reason.contains("FULLTEXT")),
        "{searching:?}"
    );
    let quoting = outcome("CREATE VIEW w AS SELECT id FROM t WHERE e = 'MATCH (e) AGAINST (1)'");
    assert_eq!(quoting, DdlOutcome::Converted);
}

#[test]
fn oceanbase() {
    insta::assert_snapshot!(table(Flavor::OceanBase));
}

#[test]
fn mysql() {
    insta::assert_snapshot!(table(Flavor::MySql));
}

#[test]
fn mariadb() {
    insta::assert_snapshot!(table(Flavor::MariaDb));
}
