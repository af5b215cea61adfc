//! Reports the results of a schema rehearsal (trial DDL at the destination) as a precheck item.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, codes, listed};
use oms_schema::Construct;

const KEY: PrecheckKey = PrecheckKey::DbRehearsal;

#[derive(Debug, Default)]
pub(super) struct RehearsalFindings {
    /// The names of what the destination has accepted.
    pub(super) accepted: Vec<String>,
    /// The constructs that it lacks, with its answer and the tables that use them, if any do yet.
    pub(super) lacking: BTreeMap<Construct, (String, BTreeSet<TableName>)>,
    /// The deferred parts that it refuses, each with its answer.
    pub(super) refused: Vec<String>,
    /// The column types of which it refuses or changes an extreme value, each with its columns.
    pub(super) unfit_types: Vec<String>,
    /// The defaults that fail or give another value, each with its columns.
    pub(super) unfit_defaults: Vec<String>,
    /// The constructs that were not tried, with the reasons.
    pub(super) unchecked: Vec<String>,
    /// The statement that gives the account the right to rehearse, if it lacks that.
    pub(super) grant: Option<String>,
}

impl RehearsalFindings {
    /// `None` if there was nothing to try.
    pub(super) fn item(&self) -> Option<PrecheckItem> {
        let (unused, used): (Vec<_>, Vec<_>) = self
            .lacking
            .iter()
            .partition(|(_, (_, tables))| tables.is_empty());
        let unused: Vec<String> = unused
            .into_iter()
            .map(|(construct, _)| format!("{} ({})", construct.name(), construct.conversion()))
            .collect();
        let for_later = (!unused.is_empty())
            .then(|| format!("not supported, should later DDL bring it: {}", unused.join(", ")));

        let has_unfit_values = !self.unfit_types.is_empty() || !self.unfit_defaults.is_empty();
        let status = if !self.refused.is_empty() || has_unfit_values {
            PrecheckStatus::Failed
        } else if !used.is_empty() {
            PrecheckStatus::Warning
        } else if !self.unchecked.is_empty() {
            PrecheckStatus::NotChecked
        } else {
            let accepted = (!self.accepted.is_empty())
                .then(|| format!("the destination accepts: {}", listed(&self.accepted)));
            let message = Vec::from_iter(accepted.into_iter().chain(for_later)).join(". ");
            return (!message.is_empty())
                .then(|| PrecheckItem::passed(KEY, PrecheckSide::Destination, message));
        };
        let causes = [
            (!self.refused.is_empty()).then_some(codes::schema::DEFERRED_OBJECT_REFUSED),
            (!self.unfit_types.is_empty()).then_some(codes::schema::EXTREME_VALUE_UNFIT),
        ];
        let code = causes.into_iter().flatten().next();
        let mut message = Vec::new();
        let mut action: Vec<String> = causes
            .iter()
            .flatten()
            .map(|code| code.action().to_owned())
            .collect();
        if !self.refused.is_empty() {
            message.push(format!(
                "would fail after the rows are copied: {}",
                listed(&self.refused)
            ));
        }
        if !self.unfit_types.is_empty() {
            message.push(format!(
                "extreme values do not fit: {}",
                listed(&self.unfit_types)
            ));
        }
        if !self.unfit_defaults.is_empty() {
            message.push(format!("defaults do not work: {}", listed(&self.unfit_defaults)));
            action.push(
                "Change these defaults at the source. If the application always gives these columns a value, add DB_REHEARSAL to \
                 `precheck.skip`: rows are copied with their values."
                    .to_owned(),
            );
        }
        for (construct, (answer, tables)) in &used {
            let tables: Vec<String> = tables.iter().map(ToString::to_string).collect();
            message.push(format!(
                "{} is not supported ({answer}) and is {}: {}",
                construct.name(),
                construct.conversion(),
                listed(&tables)
            ));
        }
        if !used.is_empty() {
            action.push(
                "See each change with `omsnode project preview --changes`. To keep these constructs, use a newer release."
                    .to_owned(),
            );
        }
        if !self.unchecked.is_empty() {
            let prefix = match status {
                PrecheckStatus::NotChecked => "",
                _ => "not checked: ",
            };
            message.push(format!("{prefix}{}", listed(&self.unchecked)));
            action.push(
                "What was not tried is assumed to work; otherwise the project stops at it, possibly after the rows are copied."
                    .to_owned(),
            );
        }
        message.extend(for_later);
        action.extend(
            self.grant
                .iter()
                .map(|grant| format!("Run at the destination:\n{grant}")),
        );
        Some(PrecheckItem {
            key: KEY,
            side: PrecheckSide::Destination,
            status,
            skippable: true,
            code,
            message: message.join(". "),
            action: action.join(" "),
            read_only: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_rehearsal_passes() {
        let status = |findings: &RehearsalFindings| findings.item().map(|item| item.status);
        let mut findings = RehearsalFindings::default();
        assert_eq!(status(&findings), None);
        findings.accepted.push("spatial index".to_owned());
        assert_eq!(status(&findings), Some(PrecheckStatus::Passed));
        findings.lacking.insert(Construct::Srid, Default::default());
        let item = findings.item().unwrap();
        assert!(
            item.status == PrecheckStatus::Passed && item.message.contains("SRID"),
            "{item:?}"
        );
        findings.unchecked.push("partitioning".to_owned());
        assert_eq!(status(&findings), Some(PrecheckStatus::NotChecked));
        let users = [TableName::new("d", "t")].into();
        findings.lacking.insert(Construct::Check, (String::new(), users));
        assert_eq!(status(&findings), Some(PrecheckStatus::Warning));
        findings.refused.push("key `k`".to_owned());
        let item = findings.item().unwrap();
        assert_eq!(item.status, PrecheckStatus::Failed);
        assert!(item.message.contains("not checked: partitioning"), "{item:?}");
    }

    #[test]
    fn unfit_types_and_defaults_fail() {
        let mut findings = RehearsalFindings::default();
        findings.unfit_defaults.push("int DEFAULT 1".to_owned());
        assert_eq!(findings.item().unwrap().status, PrecheckStatus::Failed);
        findings.unfit_types.push("time".to_owned());
        let item = findings.item().unwrap();
        assert_eq!(
            (item.status, item.code, item.skippable),
            (
                PrecheckStatus::Failed,
                Some(codes::schema::EXTREME_VALUE_UNFIT),
                true
            )
        );
    }
}
