//! Lives that name no option. Their tables also have the values that wrong defaults would change or misjudge.

use anyhow::Context;
use oms_proto::v1::{ProjectSpec, TableSelection};
use rand::{RngExt, rngs::StdRng};

use super::{
    DdlMode, LifeCyclePlan, Operation, Route, destination::Destination, operation::allows_manual_ddl,
    project::LifeCycleRun,
};
use crate::differential::types::pick;

/// A FLOAT and a DOUBLE whose values use all their digits.
pub(super) const FLOAT_COLUMN: &str = "weight";
pub(super) const DOUBLE_COLUMN: &str = "ratio";
/// The column that filters read. Its values differ in letter case, accents and padding, or are NULL.
pub(super) const FILTER_COLUMN: &str = "region";

/// The definitions of these columns at MySQL and PostgreSQL.
pub(super) const COLUMNS: &str = "weight FLOAT(24), ratio DOUBLE PRECISION, region VARCHAR(8)";

const FILTERS: [Option<&str>; 4] = [
    Some("region = 'eu'"),
    Some("region NOT IN ('eu')"),
    Some("region LIKE 'e%' OR region IS NULL"),
    None,
];

/// Whether the column is one of [`COLUMNS`], which no DDL changes.
pub(super) fn is_own_column(name: &str) -> bool {
    [FLOAT_COLUMN, DOUBLE_COLUMN, FILTER_COLUMN].contains(&name)
}

/// A literal for one of [`COLUMNS`].
pub(super) fn literal(random: &mut StdRng, column: &str) -> Option<String> {
    let regions = ["'eu'", "'EU'", "'éu'", "'eu '", "'us'", "NULL"];
    match column {
        FLOAT_COLUMN => Some(format!("{:e}", random.random_range(1e5_f32..2e7))),
        DOUBLE_COLUMN => Some(format!("{:e}", random.random_range(0.1_f64..1e3))),
        FILTER_COLUMN => Some(pick(random, &regions).to_owned()),
        _ => None,
    }
}

/// The one spelling of a value of the two floating-point columns, with all its digits. `None` for any other value.
pub(super) fn exact_number(column: &str, value: &str) -> anyhow::Result<Option<String>> {
    let context = || format!("{column} is {value:?}");
    Ok(match column {
        _ if value == "NULL" => None,
        FLOAT_COLUMN => Some(value.parse::<f32>().with_context(context)?.to_string()),
        DOUBLE_COLUMN => Some(value.parse::<f64>().with_context(context)?.to_string()),
        _ => None,
    })
}

impl LifeCyclePlan {
    /// The plan with no option named. DDL then stops the project, so it becomes a write where the test cannot apply it by hand.
    #[must_use]
    pub fn with_defaults(mut self, route: Route) -> Self {
        use Operation::*;

        if !allows_manual_ddl(route, false) {
            for operation in &mut self.operations {
                if matches!(
                    operation,
                    Alter | MoveColumn | ChangeTables | ChangeKeysAndDefaults
                ) {
                    *operation = Write;
                }
            }
        }
        Self {
            has_defaults: true,
            ddl: DdlMode::Stop,
            has_transactions: route.is_from_oceanbase(),
            ..self
        }
    }

    /// The row filter of both tables. The rules of a switchover and of an archive compare whole tables, so those lives have none.
    pub(super) fn filter(&self) -> Option<&'static str> {
        use Operation::*;

        let compares_whole_tables = self.has_any(&[
            Archive,
            LockDuringCopy,
            SwitchOver,
            SwitchOverWithReverse,
            SwitchOverAndBack,
            SwitchOverAndLeave,
        ]);
        let drawn = FILTERS[(self.seed / 2 % 4) as usize];
        drawn.filter(|_| self.has_defaults && !compares_whole_tables)
    }
}

impl LifeCycleRun<'_> {
    /// Completes the selection of a spec that has no options.
    pub(super) async fn select_rows(&self, mut spec: ProjectSpec) -> anyhow::Result<ProjectSpec> {
        let database = spec.databases.first_mut().context("the spec selects nothing")?;

        // Lives share a broker, and the default names of topics have the database's.
        if let Destination::Kafka(topics) = &*self.destination {
            database.rename_to = topics.prefix.clone();
        }

        if let Some(filter) = self.judge.filter {
            let tables = self.source_tables().await?.into_iter();
            let filtered = tables.map(|table| TableSelection {
                name: table.name,
                filter: filter.to_owned(),
                ..Default::default()
            });
            database.tables = filtered.collect();
        }
        Ok(spec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_float_has_one_spelling_that_its_rounded_text_has_not() {
        let float = |text| exact_number(FLOAT_COLUMN, text).unwrap();

        assert_eq!(float("123456.78"), float("123456.78125"));
        assert_ne!(float("123456.78"), float("123456.8"));
    }

    #[test]
    fn half_of_the_seeds_name_no_option_and_some_of_these_filter() {
        let plans: Vec<_> = (0..100).map(LifeCyclePlan::random).collect();

        assert_eq!(plans.iter().filter(|plan| plan.has_defaults).count(), 50);
        assert!(plans.iter().filter(|plan| plan.filter().is_some()).count() >= 10);
    }
}
