//! Detects changes of the selected views under `incremental.ddl: follow`.

use std::collections::BTreeMap;

use oms_core::{CapturedTables, Failure, TableName};
use oms_plan::server_id as checksum;
use serde::{Deserialize, Serialize};

use super::{follow::schemas, published::PublicationRecord};
use crate::{
    catalog::{self, RelationKind},
    connection::Session,
};

/// Persistent, in the publication's comment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WatchedView {
    pub(super) name: TableName,
    /// The checksum of the view's definition; `None` once it is gone.
    pub(super) checksum: Option<u32>,
    /// `None`: it is as at the first comparison.
    pub(super) changed_at: Option<u64>,
}

/// The checksums of the selected views.
pub(super) async fn definitions(
    session: &Session,
    selected: &CapturedTables,
) -> Result<BTreeMap<TableName, u32>, Failure> {
    let mut views = catalog::relations_in(session, &schemas(session, selected).await?).await?;
    views.retain(|r| r.kind == RelationKind::View && !r.of_extension && selected.has(&r.name));
    let oids: Vec<u32> = views.iter().map(|view| view.oid).collect();
    let query = "SELECT oid, pg_get_viewdef(oid) FROM pg_class WHERE oid = ANY ($1::oid[])";
    let mut texts = BTreeMap::new();
    for row in session.rows(query, &[&oids]).await? {
        texts.insert(
            session.get::<u32>(&row, 0)?,
            session.get::<Option<&str>>(&row, 1)?.map(checksum),
        );
    }
    Ok(views
        .into_iter()
        .filter_map(|view| Some((view.name, (*texts.get(&view.oid)?)?)))
        .collect())
}

/// Records the views that have changed at this LSN, and forgets dropped ones that the destination has passed.
pub(super) fn update(
    record: &mut PublicationRecord,
    mut present: BTreeMap<TableName, u32>,
    at: u64,
    applied: Option<u64>,
) {
    let changed_at = record.views.is_some().then_some(at);
    let views = record.views.get_or_insert_default();
    views.retain(|view| view.checksum.is_some() || applied <= view.changed_at);
    for view in views.iter_mut() {
        let checksum = present.remove(&view.name);
        if checksum != view.checksum {
            (view.checksum, view.changed_at) = (checksum, changed_at);
        }
    }
    views.extend(present.into_iter().map(|(name, checksum)| WatchedView {
        name,
        checksum: Some(checksum),
        changed_at,
    }));
}
