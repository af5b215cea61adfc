//! Identifies the tables that are being added to the project. Their errors fail their addition, and leave the other
//! tables alone.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName};
use oms_meta::copied_addition;

use super::TableStates;

impl TableStates {
    /// The tables and views of the addition that is under way.
    pub(crate) fn being_added(&self) -> Result<BTreeSet<TableName>, Failure> {
        self.settings.with_project(|project| {
            let objects = copied_addition(project).into_iter().flat_map(|c| &c.objects);
            objects.map(|o| TableName::new(&o.database, &o.table)).collect()
        })
    }

    /// Whether the user has retried the addition after `OMS-IMPORT-0001`, and so accepted the rows that its tables hold.
    pub(super) fn accepts_rows(&self) -> Result<bool, Failure> {
        let state = self.settings.metadata.state()?;
        let project = state.project(self.settings.project.as_str());
        let addition = project.and_then(copied_addition);
        let sub = addition.and_then(|change| state.project(&change.sub_project));
        Ok(sub.is_some_and(|sub| sub.existing_rows_accepted))
    }
}
