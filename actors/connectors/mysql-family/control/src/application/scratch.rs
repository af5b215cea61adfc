//! Redirects an application's statements to scratch tables, which stand in for the tables that the destination lacks.

use oms_connector::Workload;
use oms_core::{Failure, TableName};
use oms_plan::Findings;
use oms_sql::{Dialect, quote_identifier};

use super::{STATEMENTS, table_names};
use crate::{
    rehearsal::ScratchCopies, route::MysqlFamilyRoute, schema::plan_schema, schema_check::SchemaSource,
    traits::RefusalHandling,
};

/// Plans the scratch tables when a statement first needs one.
pub(super) struct ScratchSchema<'a> {
    route: &'a MysqlFamilyRoute,
    workload: &'a Workload<'a>,
    copies: Option<Result<ScratchCopies, Failure>>,
}

impl<'a> ScratchSchema<'a> {
    pub(super) fn new(route: &'a MysqlFamilyRoute, workload: &'a Workload<'a>) -> Self {
        Self {
            route,
            workload,
            copies: None,
        }
    }

    /// `None` if the destination allows no scratch tables, which [`Self::close`] reports.
    pub(super) async fn copies(&mut self) -> Option<&mut ScratchCopies> {
        if self.copies.is_none() {
            let source = SchemaSource::Family(self.route.source.endpoint.clone());
            let (destination, workload) = (&self.route.destination.endpoint, self.workload);
            let opening = async {
                let (plan, _) = plan_schema(
                    &source,
                    destination,
                    workload.spec,
                    workload.selection,
                    RefusalHandling::Applied,
                )
                .await?;
                ScratchCopies::open(destination, plan).await
            };
            self.copies = Some(Box::pin(opening).await);
        }
        self.copies.as_mut()?.as_mut().ok()
    }

    /// Creates the copies of a statement's tables, and gives its text for a session in their database. `None`: it has no such table.
    pub(super) async fn redirect(
        &mut self,
        database: &str,
        text: &str,
        dialect: Dialect,
    ) -> Result<Option<String>, Failure> {
        let Some(copies) = self.copies().await else {
            return Ok(None);
        };
        let mut tables = Vec::new();
        let redirected = table_names::replace(text, dialect, |qualifier, table| {
            let table = TableName::new(qualifier.unwrap_or(database), table);
            let copy = quote_identifier(&copies.name_of(&table)?.table);
            tables.push(table);
            Some(copy)
        });
        for table in &tables {
            // If it is refused, the statement finds no table and is reported as not checked.
            copies.create(table).await?.ok();
        }
        Ok((!tables.is_empty()).then_some(redirected))
    }

    /// Puts the tables' names in place of those of their copies.
    pub(super) fn restore_names(&self, message: String) -> String {
        match &self.copies {
            Some(Ok(copies)) => copies.restore_names(&message),
            _ => message,
        }
    }

    pub(super) async fn close(self, findings: &mut Findings) {
        let ended = match self.copies {
            Some(Ok(copies)) => copies.remove().await,
            Some(Err(failure)) => Err(failure),
            None => Ok(()),
        };
        if let Err(failure) = ended {
            findings.failed(STATEMENTS, "statements on scratch tables", &failure);
        }
    }
}
