//! Opens a project's source and destination so that no connection to one can reach the other.
//! See `node/docs/design/server-identity.md`.

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_connector::{DataSource, SelectionChange};
use oms_core::{Failure, IdentityCheck, TableName, codes};
use oms_meta::{MetaState, emergency_switchover};
use oms_plan::{all_mappings, spec_of};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ObjectChange, ObjectChangeKind, ObjectChangeState, ProjectState},
};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::MetadataStore;

/// How long the other end may take to identify itself. Capture and apply go on while it is down.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(3);

/// A project's data sources. Their connections fail with `OMS-SRC-0042` while both addresses lead to one database.
pub struct ProjectEnds {
    /// Read from.
    pub source: DataSource,
    /// Written to.
    pub destination: DataSource,
}

impl ProjectEnds {
    /// Connects to nothing.
    ///
    /// # Errors
    /// When a data source cannot be opened.
    pub fn open(
        metadata: &dyn MetadataStore,
        state: &MetaState,
        record: &ProjectRecord,
    ) -> Result<Self, Failure> {
        let Self { source, destination } = Self::unchecked(metadata, state, record)?;
        if destination.as_queue().is_ok() || !must_differ(record) {
            return Ok(Self { source, destination });
        }
        let [from, to] = [&source, &destination].map(|data_source| {
            Arc::new(End {
                data_source: data_source.clone(),
                identity: Mutex::default(),
            })
        });
        let check = |own: &Arc<End>, other: &Arc<End>| {
            Arc::new(DistinctEnds {
                own: own.clone(),
                other: other.clone(),
            })
        };
        Ok(Self {
            source: source.with_identity_check(check(&from, &to)),
            destination: destination.with_identity_check(check(&to, &from)),
        })
    }

    pub(crate) fn unchecked(
        metadata: &dyn MetadataStore,
        state: &MetaState,
        record: &ProjectRecord,
    ) -> Result<Self, Failure> {
        let spec = spec_of(record);
        Ok(Self {
            source: metadata.data_source(state, &record.source_id)?.for_project(&spec),
            destination: metadata
                .data_source(state, &record.destination_id)?
                .for_project(&spec),
        })
    }

    /// Makes the check now, for a command whose effect would outlast the refusal of a later connection.
    ///
    /// # Errors
    /// Only `OMS-SRC-0042`.
    pub async fn refuse_moved_address(&self) -> Result<(), Failure> {
        self.source.refresh();
        self.destination.refresh();
        match timeout(2 * IDENTITY_TIMEOUT, self.destination.identity()).await {
            Ok(Err(failure)) if failure.code() == codes::src::ADDRESS_MOVED => Err(failure),
            _ => Ok(()),
        }
    }
}

/// Whether the project would harm a database that is both its ends.
fn must_differ(record: &ProjectRecord) -> bool {
    // A release removes only omsnode's own state.
    let is_released = record
        .public
        .as_ref()
        .is_some_and(|p| p.state() == ProjectState::Releasing);
    // A dead source has no address to correct. The destination's checkpoint then shows that it is the right server.
    let is_cut_over =
        emergency_switchover(record).is_some() && !record.destination.as_ref().is_some_and(|d| d.accepted);
    let folded = |name: &TableName| (name.database.to_lowercase(), name.table.to_lowercase());
    let tables = all_mappings(record);
    let read: BTreeSet<_> = tables.iter().map(|table| folded(&table.source)).collect();
    !is_released
        && !is_cut_over
        && tables
            .iter()
            .any(|table| read.contains(&folded(&table.destination)))
}

/// A data source without the check, and the identity that it last reported.
struct End {
    data_source: DataSource,
    identity: Mutex<Option<String>>,
}

impl End {
    fn has(&self, identity: &str) -> bool {
        self.identity.lock().as_deref() == Some(identity)
    }
}

impl fmt::Debug for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let record = &self.data_source.record;
        let connection = record.connection.clone().unwrap_or_default();
        write!(f, "{:?} ({}:{})", record.name, connection.host, connection.port)
    }
}

/// Admits any server at one end but that of the other.
#[derive(Debug)]
struct DistinctEnds {
    own: Arc<End>,
    other: Arc<End>,
}

#[async_trait]
impl IdentityCheck for DistinctEnds {
    async fn admit(&self, identity: &str) -> Result<(), Failure> {
        let Self { own, other } = self;
        if own.has(identity) && !other.has(identity) {
            return Ok(());
        }
        // An end that does not answer is compared when a connection to it opens.
        if let Ok(Ok(now)) = timeout(IDENTITY_TIMEOUT, other.data_source.identity()).await {
            *other.identity.lock() = now;
        }
        *own.identity.lock() = Some(identity.to_owned());
        if other.has(identity) {
            let detail = format!(
                "an address has moved: the data sources {own:?} and {other:?} lead to the same server"
            );
            return Err(Failure::new(codes::src::ADDRESS_MOVED, detail));
        }
        Ok(())
    }
}

/// The tables that were added to the project and removed from it. An addition that was aborted during its copy is both.
pub(crate) fn selection_changes(project: &ProjectRecord) -> Vec<SelectionChange> {
    let changes = project.public.iter().flat_map(|project| &project.changes);
    let change = |change: &ObjectChange, is_undone: bool| {
        let tables = change.objects.iter().filter(|object| !object.view);
        SelectionChange {
            number: change.number.saturating_mul(2).saturating_add(is_undone.into()),
            adds: change.kind() == ObjectChangeKind::Add && !is_undone,
            tables: tables.map(|o| TableName::new(&o.database, &o.table)).collect(),
        }
    };
    let mut all = Vec::new();
    for made in changes.filter(|c| c.selected || c.state() == ObjectChangeState::Succeeded) {
        all.push(change(made, false));
        if made.state() == ObjectChangeState::Aborted {
            all.push(change(made, true));
        }
    }
    all
}
