//! Detects a failover and points the data source's address at the new primary.

use std::time::Duration;

use oms_connector::Address;
use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState};
use oms_proto::{meta::UpdateDataSource, v1::ProjectState};

use crate::Metadata;

/// Keeps the address of a data source with failover hosts at its primary. The address is changed as a user would change it, so
/// all components on all nodes agree on the server.
#[derive(Clone)]
pub struct PrimaryWatch {
    /// The metadata.
    pub metadata: Metadata,
    /// The data source's id.
    pub data_source: String,
}

impl PrimaryWatch {
    /// The interval between polls.
    pub const PAUSE: Duration = Duration::from_secs(2);

    /// Looks at the servers once, and changes the address if the primary has been replaced.
    ///
    /// # Errors
    /// `OMS-SRC-0029` when it has been, `OMS-SRC-0030` when several servers are writable.
    pub async fn look(&self) -> Result<(), Failure> {
        // Without the metadata nothing can be decided; a node that lacks them for long stops its components.
        let Ok(state) = self.metadata.state() else {
            return Ok(());
        };
        let source = self.metadata.data_source(&state, &self.data_source)?;
        let Some(primary) = source.as_source()?.new_primary().await? else {
            return Ok(());
        };
        let outcome = match self.follow(&state, &primary).await {
            Ok(()) => "the data source follows".to_owned(),
            Err(failure) => format!("the data source has not followed: {}", failure.detail()),
        };
        let message = format!("{primary} is the primary of {:?}; {outcome}", source.record.name);
        Err(Failure::new(codes::src::PRIMARY_MOVED, message))
    }

    /// Looks again and again, until there is something to say.
    pub(crate) async fn until_replaced(&self) -> Failure {
        loop {
            tokio::time::sleep(Self::PAUSE).await;
            if let Err(failure) = self.look().await {
                return failure;
            }
        }
    }

    async fn follow(&self, state: &MetaState, primary: &Address) -> Result<(), Failure> {
        // A replica may lack the last rows that were written, which nobody would write again.
        let writers = state.projects().filter(|p| p.destination_id == self.data_source);
        let mut writers = writers.filter_map(|p| p.public.as_ref());
        if writers.any(|p| p.state() != ProjectState::Released) {
            return Err(Failure::new(
                codes::api::IN_USE,
                "it is the destination of a project",
            ));
        }
        let missing = || Failure::new(codes::api::NOT_FOUND, "it does not exist");
        let mut record = state.data_source(&self.data_source).ok_or_else(missing)?.clone();
        let public = record.public.as_mut().ok_or_else(missing)?;
        public.connection = Some(primary.promoted(public.connection.as_ref().ok_or_else(missing)?)?);
        let (name, expected_version) = (public.name.clone(), public.version);
        let update = UpdateDataSource {
            record: Some(record),
            expected_version,
        };
        self.metadata
            .propose(MetaCommand::UpdateDataSource(update))
            .await?;
        tracing::warn!(data_source = name, "the primary has been replaced by {primary}");
        Ok(())
    }
}
