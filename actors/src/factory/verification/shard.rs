//! Builds a verification's shard, and the coordinator's access to its shards.

use std::sync::Arc;

use oms_core::{Failure, TableName};
use oms_plan::{merged, server_charsets, spec_of, table_transforms, transformed};
use oms_proto::meta::ProjectRecord;
use oms_verify::{ReadFingerprint, SourceAndSink};

use super::{AssignedComponent, VerificationInputs};
use crate::{
    components::full_verification::shard::{VerificationShardAccess, VerificationShardService},
    shards::ShardService,
};

impl AssignedComponent<'_> {
    pub(in crate::factory) fn verification_shard(&self) -> Result<Arc<dyn ShardService>, Failure> {
        let sides = self.verification_sides()?;
        let server = sides.source.as_source()?.source(sides.options.clone())?;
        let (source, _) = transformed(server, self.project);
        let sink = sides.destination.sink()?;
        Ok(Arc::new(VerificationShardService::new(
            SourceAndSink { source, sink },
            server_charsets(),
            sides.fingerprint(self.project),
        )))
    }
}

impl VerificationInputs {
    pub(super) fn shard_access(&self, project: &ProjectRecord) -> Option<VerificationShardAccess> {
        Some(VerificationShardAccess {
            shards: self.node_shards.clone()?,
            fingerprint: self.fingerprint(project),
        })
    }

    /// The coordinator and a shard are built at different times. A failover or a change of the selection may lie between them.
    fn fingerprint(&self, project: &ProjectRecord) -> ReadFingerprint {
        let servers = [&self.source, &self.destination].map(|side| {
            let connection = side.record.connection.as_ref();
            connection.map(|c| (c.host.clone(), c.port, c.standby_host.clone(), c.database.clone()))
        });
        let servers = format!("{servers:?} {} {:?}", self.options.standby, self.options.hbase);
        let transforms = table_transforms(&spec_of(project), &project.selection);
        let groups = merged(project);
        Arc::new(move |table: &TableName| {
            let members = groups.members(table).unwrap_or(std::slice::from_ref(table));
            let chosen: Vec<_> = members.iter().map(|name| (name, transforms.of(name))).collect();
            format!("{servers} {chosen:?}")
        })
    }
}
