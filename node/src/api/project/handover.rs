//! Readies a destination for applications that move to it without a switchover.

use oms_actors::{ProjectEnds, SwitchoverDatabases};
use oms_core::{Failure, codes};
use oms_plan::spec_of;
use oms_proto::v1::{Handover, ProjectState, SwitchoverState};

use super::{ProjectApi, find, public, refuse_link};

impl ProjectApi {
    pub(super) async fn handover(&self, name: &str) -> Result<Handover, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, name)?;
        let project = public(record)?;
        let refusal = |why: &str| Err(Failure::new(codes::api::WRONG_STATE, why));

        refuse_link(&state, record)?;
        if project
            .switchovers
            .iter()
            .any(|switchover| switchover.state() != SwitchoverState::Canceled)
        {
            return refusal("the project has a switchover, which raises the counters itself");
        }
        if matches!(
            project.state(),
            ProjectState::Init | ProjectState::Releasing | ProjectState::Released
        ) {
            return refusal("the project has not been started, or is released");
        }
        if spec_of(record).publishes() {
            return Ok(Handover::default());
        }

        ProjectEnds::open(&*self.0.wiring, &state, record)?
            .refuse_moved_address()
            .await?;

        // ALTER TABLE would stop a project that passes the destination's changes on.
        let mut databases = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
        let is_passed_on = state
            .projects()
            .filter(|other| other.source_id == record.destination_id)
            .filter_map(|other| other.public.as_ref())
            .any(|other| !matches!(other.state(), ProjectState::Finished | ProjectState::Released));
        if is_passed_on {
            databases.note_destination_reader();
        }

        let objects = databases.server_objects()?;
        objects.hand_over().await
    }
}
