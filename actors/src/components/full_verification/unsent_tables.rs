//! The schema check of a project to a queue, which stores no table schemas.

use async_trait::async_trait;
use oms_connector::{DataSource, SchemaCheck, SchemaFindings};
use oms_core::{Failure, TableName, TableNameMapping};
use oms_proto::meta::ProjectRecord;

use crate::definitions::new_tables::new_tables;

/// Finds the tables that the selection covers and the project does not send.
pub(crate) struct UnsentTables {
    pub(crate) source: DataSource,
    pub(crate) project: ProjectRecord,
}

#[async_trait]
impl SchemaCheck for UnsentTables {
    async fn compare(&self) -> Result<SchemaFindings, Failure> {
        let mut findings = SchemaFindings::default();
        for name in new_tables(&self.source, &self.project).await? {
            let source = TableName::new(name.database, name.table);
            findings.missing.push(TableNameMapping {
                destination: source.clone(),
                source,
            });
        }
        Ok(findings)
    }
}
