//! Converts CHECK constraints and foreign keys for the destination.

use super::{
    NOT_NULL_CHECK_PREFIX, expression, loss::Loss, report::ConversionReport, table::ConversionContext,
};
use crate::{CheckDefinition, Flavor, ForeignKeyDefinition, ReferenceAction, TableName, syntax};

/// `None` if it is left out.
pub(super) fn check(
    work: &ConversionContext<'_>,
    check: &CheckDefinition,
    report: &mut ConversionReport,
) -> Option<CheckDefinition> {
    let supports = &work.destination.supports;
    let label = match &check.name {
        Some(name) => format!("check {}", syntax::identifier(name)),
        None => "check".to_owned(),
    };
    // The old database of a reverse project has the NOT NULL itself.
    if !work.options.switches_over
        && check
            .name
            .as_ref()
            .is_some_and(|name| name.starts_with(NOT_NULL_CHECK_PREFIX))
        && work.destination.flavor != Flavor::OceanBase
    {
        report.dropped(&label, "omsnode's check for NOT NULL", &check.expression);
        return None;
    }
    let mut new = check.clone();
    if !check.enforced && !supports.unenforced_checks {
        report.dropped(&label, "a check that is not enforced", &check.expression);
        return None;
    }
    if !supports.checks {
        report.loses(
            Loss::Check,
            &label,
            "check; the destination enforces none",
            &check.expression,
            "",
        );
        return None;
    }
    match expression::adapt(&check.expression, work.destination) {
        Some(adapted) => new.expression = adapted,
        None => {
            report.loses(
                Loss::Check,
                &label,
                "a text in a character set the destination lacks",
                &check.expression,
                "",
            );
            return None;
        }
    }
    let is_generated_name = check.name.as_deref().is_some_and(is_generated_check_name);
    if work.source.flavor == Flavor::MariaDb && is_generated_name && !supports.check_names_per_table {
        // The server's own name, which every table has; the destination makes one up again.
        new.name = None;
    }
    Some(new)
}

/// Whether MariaDB made up the name of a check.
pub(crate) fn is_generated_check_name(name: &str) -> bool {
    name.strip_prefix("CONSTRAINT_")
        .is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()))
}

/// `None` if it is left out. The referenced table has its destination name in the result.
pub(super) fn foreign_key(
    work: &ConversionContext<'_>,
    key: &ForeignKeyDefinition,
    report: &mut ConversionReport,
) -> Option<ForeignKeyDefinition> {
    let label = format!("foreign key {}", syntax::identifier(&key.name));
    let uses_default = [key.on_delete, key.on_update].contains(&Some(ReferenceAction::SetDefault));
    if uses_default && !work.destination.supports.foreign_key_set_default {
        report.loses(
            Loss::ForeignKey,
            &label,
            "foreign key with SET DEFAULT",
            crate::definition::foreign_key_clause(key),
            "",
        );
        return None;
    }
    let database = key.database.as_deref().unwrap_or(work.database);
    let parent = work.options.renames.table(&TableName::new(database, &key.table));
    let mut new = key.clone();
    new.database = Some(parent.database);
    new.table = parent.table;
    Some(new)
}
