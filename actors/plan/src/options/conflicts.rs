//! The conflict resolution rule for rows that were changed at both the source and the destination.

use oms_core::ConflictRule;
use oms_meta::has_step;
use oms_proto::v1::{ConflictOptions, ConflictWinner, PartialRows, ProjectSpec, StepKind};

/// The rule of a spec that was checked.
pub fn conflict_rule(options: &ConflictOptions) -> ConflictRule {
    match options.winner() {
        ConflictWinner::Source => ConflictRule::Source,
        ConflictWinner::Destination => ConflictRule::Destination,
        ConflictWinner::Newest => ConflictRule::Newest {
            column: options.column.clone(),
            source_wins_ties: options.ties() != ConflictWinner::Destination,
        },
        ConflictWinner::Stop | ConflictWinner::Unspecified => ConflictRule::Stop,
    }
}

/// Checks a rule and what does not go together with any.
pub(crate) fn check_conflicts(spec: &ProjectSpec, rule: &ConflictOptions, problems: &mut Vec<String>) {
    let mut problem = |words: &str| problems.push(format!("conflicts{words}"));
    match ConflictWinner::try_from(rule.winner) {
        Err(_) | Ok(ConflictWinner::Unspecified) => problem(".winner: source, destination, newest or stop"),
        Ok(ConflictWinner::Newest) => {
            if rule.column.is_empty() {
                problem(".column: `newest` needs the name of the column that decides");
            }
            let ties = ConflictWinner::try_from(rule.ties);
            if matches!(ties, Err(_) | Ok(ConflictWinner::Stop | ConflictWinner::Newest)) {
                problem(".ties: source or destination");
            }
        }
        Ok(_) if !rule.column.is_empty() || rule.ties != 0 => {
            problem(": `column` and `ties` have a meaning with `newest` only");
        }
        Ok(_) => {}
    }
    if spec.publishes() {
        problem(": messages meet no other changes");
        return;
    }
    if !has_step(spec, StepKind::IncrTransfer) {
        problem(": has no effect without the step `incremental`");
    }
    let incremental = spec.incremental.unwrap_or_default();
    let tables = || spec.databases.iter().flat_map(|d| &d.tables);
    if incremental.dml.is_some() || tables().any(|t| t.dml.is_some()) {
        problem(": not with a DML filter (`dml`): rows differ then without a conflict");
    }
    if incremental.partial_rows() == PartialRows::Apply {
        problem(": not with `incremental.partial_rows: apply`: whole rows are compared");
    }
    if spec.merge_tables {
        problem(": not with `merge_tables`");
    }
    let renamed = |t: &oms_proto::v1::TableSelection| {
        t.rename_columns
            .iter()
            .any(|r| r.from.eq_ignore_ascii_case(&rule.column))
    };
    if !rule.column.is_empty() && tables().any(renamed) {
        problem(".column: must have the same name at both ends");
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{DmlSelection, IncrementalOptions};

    use super::*;

    fn told(rule: ConflictOptions, spec: ProjectSpec) -> Vec<String> {
        let mut problems = Vec::new();
        check_conflicts(&spec, &rule, &mut problems);
        problems
    }

    #[test]
    fn what_cannot_be_decided_is_refused() {
        let newest = ConflictOptions {
            winner: ConflictWinner::Newest as i32,
            column: "at".into(),
            ..Default::default()
        };
        assert!(told(newest.clone(), ProjectSpec::default()).is_empty());
        let rule = |winner: ConflictWinner, column: &str, ties: ConflictWinner| ConflictOptions {
            winner: winner as i32,
            column: column.into(),
            ties: ties as i32,
        };
        use ConflictWinner as W;
        for (wrong, named) in [
            (rule(W::Unspecified, "", W::Unspecified), ".winner"),
            (rule(W::Newest, "", W::Unspecified), ".column"),
            (rule(W::Newest, "at", W::Stop), ".ties"),
            (rule(W::Source, "at", W::Unspecified), "newest"),
        ] {
            let problems = told(wrong, ProjectSpec::default());
            assert!(problems.len() == 1 && problems[0].contains(named), "{problems:?}");
        }
        let spec = ProjectSpec {
            merge_tables: true,
            incremental: Some(IncrementalOptions {
                dml: Some(DmlSelection::default()),
                partial_rows: PartialRows::Apply as i32,
                ..Default::default()
            }),
            ..Default::default()
        };
        assert_eq!(told(newest, spec).len(), 3);
    }
}
