//! Plans and starts a switchover, and records the user's decisions about it.

use oms_actors::{SwitchoverDatabases, reverse_missing, sub_step, untracked_plan};
use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState, planned_switchover, switchover_missing};
use oms_plan::{Operation, can_be_prepared, deferred, spec_of};
use oms_proto::{
    Feature,
    meta::{DecideSwitchover, ProjectRecord, StartSwitchover, WantedWayBack},
    v1::{
        ChangeVerification, DecideSwitchoverRequest, Project, StartSwitchoverRequest, StepKind,
        SwitchStepKind, SwitchoverDecision, SwitchoverEstimate, SwitchoverPlan,
    },
};

use super::{ProjectApi, find, public, refuse_unsupported};

/// What a restart of incremental synchronization takes.
const RESTART_MS: u64 = 1_000;
/// What it takes to verify the rows that changed last.
const LAST_KEYS_MS: u64 = 200;

impl ProjectApi {
    pub(super) async fn begin_switchover(
        &self,
        request: StartSwitchoverRequest,
    ) -> Result<SwitchoverPlan, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        let project = public(record)?;
        let id = project.id.clone();
        // A queue is among what the plan lists as missing.
        if !spec_of(record).publishes() {
            refuse_unsupported(&state, record, Operation::Switchover)?;
        }
        if request.emergency {
            return self.cut_over(&state, record, &request).await;
        }
        if request.ask_before_stop && !request.set_read_only {
            let words = "`ask_before_stop` needs `set_read_only`: without it the switchover asks in any case";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
        }
        // Replicated DDL expects the constraints to be missing, and a reverse project stops at the DDL that creates them.
        let takes_ddl = !spec_of(record).replicates_ddl()
            && !spec_of(record).follows_columns()
            && state.way_back(&project).is_none();
        let wanted = StartSwitchover {
            prepares: state.supports(Feature::SwitchoverPreparation) && !request.verify_at_rest,
            prepares_constraints: takes_ddl && record.objects.iter().any(can_be_prepared),
            ask_before_stop: request.ask_before_stop,
            project: id.clone(),
            set_read_only: request.set_read_only,
            max_lag_seconds: request.max_lag_seconds,
            way_back: Some(WantedWayBack {
                left_out: request.without_way_back.trim().to_owned(),
            }),
            // While older nodes are in the cluster, routines are items for the user.
            moves_programs: state.supports(Feature::SwitchoverRoutines) || request.move_accounts,
            move_accounts: request.move_accounts,
            compares_schemas: state.supports(Feature::SwitchoverSchemas),
            watches_source: state.supports(Feature::LateWrites),
            emergency: false,
        };
        if request.dry_run {
            let mut missing = switchover_missing(&state, record, &wanted);
            let can_begin = missing.is_empty();
            // Predictions are about this switchover with its options, not about one that was cancelled.
            let mut planned_record = Box::new(record.clone());
            if let Some(public) = planned_record.public.as_mut().filter(|_| can_begin) {
                public.switchovers.push(planned_switchover(&wanted));
            }
            let record = &*planned_record;
            if can_begin {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                match ends.server_objects()?.hidden().await {
                    Ok(hidden) => missing.extend(hidden),
                    Err(failure) => missing.push(failure.text()),
                }
            }
            let reverse = wanted.way_back.as_ref().is_some_and(|w| w.left_out.is_empty());
            let mut source_changes = Vec::new();
            if wanted.set_read_only {
                source_changes
                    .push("it is set read-only, and stays so unless the switchover is cancelled".to_owned());
            }
            if can_begin && wanted.moves_programs {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                match ends.server_objects()?.preview(reverse).await {
                    Ok(preview) => {
                        source_changes.extend(preview.source_changes);
                        missing.extend(preview.source_refusal);
                        missing.extend(preview.destination_refusal);
                    }
                    // Programs that are hidden cannot be listed either, which is reported above.
                    Err(_) if !missing.is_empty() => {}
                    Err(failure) => missing.push(failure.text()),
                }
            }
            if can_begin && reverse {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                let now_us = self.0.metadata.now_ms().saturating_mul(1_000);
                let of_reverse = reverse_missing(&state, &ends, now_us).await;
                missing.extend(
                    of_reverse
                        .into_iter()
                        .map(|m| format!("for reverse replication: {m}")),
                );
            }
            let mut untracked = None;
            if can_begin && wanted.prepares {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                match untracked_plan(&ends, self.0.metadata.now_ms()).await {
                    Ok(known) => untracked = Some(known),
                    Err(failure) => missing.push(failure.text()),
                }
            }
            let (mut destination_changes, mut items) = (Vec::new(), Vec::new());
            if can_begin && wanted.compares_schemas {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                match Box::pin(ends.planned_changes()).await {
                    Ok(planned) => (destination_changes, items) = planned,
                    Err(_) if !missing.is_empty() => {}
                    Err(failure) => missing.push(failure.text()),
                }
            }
            let mut plan = self.planned(record, &project, &wanted, missing, untracked).await;
            plan.switchover.get_or_insert_default().items = items;
            return Ok(SwitchoverPlan {
                source_changes,
                destination_changes,
                ..plan
            });
        }
        self.0
            .metadata
            .propose(MetaCommand::StartSwitchover(wanted))
            .await?;
        let state = self.0.visible().await?;
        let record = find(&state, &id)?;
        Ok(SwitchoverPlan {
            switchover: public(record)?.switchovers.last().cloned(),
            deferred_objects: deferred(&record.objects) as u64,
            ..Default::default()
        })
    }

    /// Begins an emergency cut-over, or says what keeps one from beginning. It does not connect to the source.
    async fn cut_over(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        request: &StartSwitchoverRequest,
    ) -> Result<SwitchoverPlan, Failure> {
        let plain = StartSwitchoverRequest {
            project: request.project.clone(),
            dry_run: request.dry_run,
            emergency: true,
            ..Default::default()
        };
        if *request != plain {
            let words = "`emergency` does not use the source, and takes no other option than `dry_run`";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
        }
        let id = public(record)?.id;
        let wanted = StartSwitchover {
            project: id.clone(),
            moves_programs: true,
            emergency: true,
            ..Default::default()
        };
        let mut plan = SwitchoverPlan {
            deferred_objects: deferred(&record.objects) as u64,
            ..Default::default()
        };
        if request.dry_run {
            plan.missing = switchover_missing(state, record, &wanted);
        } else {
            self.0
                .metadata
                .propose(MetaCommand::StartSwitchover(wanted))
                .await?;
            plan.switchover = self.get(&id).await?.switchovers.pop();
        }
        Ok(plan)
    }

    /// What it would do and how long writes would be stopped. `untracked` comes with the estimated rows of all tables.
    async fn planned(
        &self,
        record: &ProjectRecord,
        project: &Project,
        wanted: &StartSwitchover,
        missing: Vec<String>,
        untracked: Option<(ChangeVerification, u64)>,
    ) -> SwitchoverPlan {
        let deferred_objects = deferred(&record.objects) as u64;
        let mut estimates = Vec::new();
        let mut add = |step: SwitchStepKind, ms: u64, basis: String| {
            estimates.push(SwitchoverEstimate {
                step: step as i32,
                ms,
                basis,
            });
        };
        match self.0.observer.applied(project).await {
            Some((_, lag)) => add(
                SwitchStepKind::Drained,
                lag.saturating_add(RESTART_MS),
                format!("the lag of now, {lag} ms, and a restart of incremental synchronization"),
            ),
            None => add(
                SwitchStepKind::Drained,
                RESTART_MS,
                "a restart of incremental synchronization; its lag is not known now".to_owned(),
            ),
        }
        let verified = project.steps.iter().find(|s| s.kind() == StepKind::FullVerifier);
        let took = verified
            .map(|s| s.finished_at_ms.saturating_sub(s.started_at_ms))
            .and_then(|ms| u64::try_from(ms).ok())
            .filter(|ms| *ms > 0);
        match (took, &untracked) {
            (_, Some((known, _))) if known.untracked_tables == 0 => add(
                SwitchStepKind::Verified,
                LAST_KEYS_MS,
                "the rows that changed last; the others are verified beforehand".to_owned(),
            ),
            (Some(ms), Some((known, rows))) => add(
                SwitchStepKind::Verified,
                LAST_KEYS_MS.saturating_add(ms.saturating_mul(known.untracked_rows.max(1)) / (*rows).max(1)),
                "the share of the last verification for the tables that may be compared completely"
                    .to_owned(),
            ),
            (Some(ms), None) => add(
                SwitchStepKind::Verified,
                ms,
                "what the last verification took".to_owned(),
            ),
            (None, _) => add(
                SwitchStepKind::Verified,
                0,
                "not known: the project was never verified".to_owned(),
            ),
        }
        let prepares = wanted.prepares && wanted.prepares_constraints;
        let later: Vec<_> = record
            .objects
            .iter()
            .filter(|o| !(prepares && can_be_prepared(o)))
            .cloned()
            .collect();
        let later = deferred(&later);
        if later > 0 {
            add(
                SwitchStepKind::Objects,
                0,
                format!("not known: {later} foreign keys and checks would be created"),
            );
        }
        if wanted.way_back.as_ref().is_some_and(|w| w.left_out.is_empty()) {
            add(
                SwitchStepKind::WayBack,
                0,
                "not known: the start of a reverse project, some seconds".to_owned(),
            );
        }
        SwitchoverPlan {
            switchover: Some(planned_switchover(wanted)),
            missing,
            write_stop_ms: estimates.iter().map(|e| e.ms).sum(),
            estimates,
            deferred_objects,
            change_verification: untracked.map(|(known, _)| known),
            source_changes: Vec::new(),
            destination_changes: Vec::new(),
        }
    }

    pub(super) async fn decided_switchover(
        &self,
        mut request: DecideSwitchoverRequest,
    ) -> Result<Project, Failure> {
        let named = self.get(&request.project).await?;
        let (decision, step) = (request.decision(), request.step());
        let is_of_watch = matches!(
            decision,
            SwitchoverDecision::ClearAlert | SwitchoverDecision::StopWatching
        );
        let has_watch = named.switchovers.last().is_some_and(|s| s.source_watch.is_some());
        // The watch belongs to the project that has switched over.
        let id = match is_of_watch && !has_watch && !named.reverse_of.is_empty() {
            true => self.get(&named.reverse_of).await?.id,
            false => named.id,
        };
        request.project.clone_from(&id);
        let body = MetaCommand::DecideSwitchover(DecideSwitchover {
            request: Some(request),
        });
        self.0.metadata.propose(body).await?;
        // What is skipped is never only in the records.
        tracing::info!(project = %id, decision = decision.name(), sub_step = sub_step(step), "switchover decided");
        self.get(&id).await
    }
}
