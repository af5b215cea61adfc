//! Adds the tables whose DDL is skipped when all tables are copied again.

use std::{collections::BTreeSet, sync::Arc};

use oms_connector::SchemaCheck;
use oms_core::{Failure, TableName};
use oms_meta::MetaCommand;
use oms_proto::meta::{QualifiedName, SelectedObject, SetFollowedTables};

use crate::{Context, Metadata};

/// Tables of one metadata command.
const TABLES_PER_COMMAND: usize = 500;

/// Finds the tables that DDL replication would have added: a restore brought them back, or their CREATE is in the lost log.
#[derive(Clone)]
pub(crate) struct MissedTables {
    pub(crate) check: Arc<dyn SchemaCheck>,
    /// The epoch under which the recopy stopped incr-sync, the owner of the table list. Its next owner fences this one.
    pub(crate) sync_epoch: u64,
}

impl MissedTables {
    /// Records them in the project and returns them. A table that the destination has is left out, because the recopy would empty
    /// it without the user's consent.
    pub(super) async fn add(
        &self,
        context: &Context,
        metadata: &Metadata,
        selection: &[SelectedObject],
    ) -> Result<Vec<SelectedObject>, Failure> {
        let found = self.check.compare().await?;
        let folded = |database: &str, table: &str| (database.to_lowercase(), table.to_lowercase());
        let destinations = selection.iter().filter_map(|o| o.destination.as_ref());
        let mut taken: BTreeSet<_> = destinations.map(|t| folded(&t.database, &t.table)).collect();
        let name = |t: TableName| {
            Some(QualifiedName {
                database: t.database,
                table: t.table,
            })
        };
        let mut added = Vec::new();
        for mapping in found.missing {
            if taken.insert(folded(&mapping.destination.database, &mapping.destination.table)) {
                context
                    .log
                    .info(format!("{} is added to the project", mapping.source));
                added.push(SelectedObject {
                    source: name(mapping.source),
                    destination: name(mapping.destination),
                    ..Default::default()
                });
            }
        }
        for mapping in found.unlisted {
            context.log.warn(format!(
                "{} is not copied, because the destination has {}; add it with `omsnode project objects add`",
                mapping.source, mapping.destination
            ));
        }
        for batch in added.chunks(TABLES_PER_COMMAND) {
            let command = SetFollowedTables {
                project: context.id.project().to_string(),
                epoch: self.sync_epoch,
                added: batch.to_vec(),
                gone: Vec::new(),
            };
            metadata.propose(MetaCommand::SetFollowedTables(command)).await?;
        }
        Ok(added)
    }
}
