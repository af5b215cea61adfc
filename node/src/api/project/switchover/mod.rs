//! Plans and starts a switchover, and records the user's decisions about it.

mod deadline;
pub(super) mod positions;
mod write_stop;

use oms_actors::{SwitchoverDatabases, other_databases_item, reverse_missing, sub_step, untracked_plan};
use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState, planned_switchover, switchover_missing};
use oms_plan::{Operation, can_be_prepared, deferred, spec_of};
use oms_proto::{
    meta::{DecideSwitchover, ProjectRecord, StartSwitchover, WantedWayBack},
    v1::{DecideSwitchoverRequest, Project, StartSwitchoverRequest, SwitchoverDecision, SwitchoverPlan},
};

use self::write_stop::WriteStop;
use super::{ProjectApi, find, public, refuse_unsupported};

/// A replication slot advances after a cancellation, and so loses the changes that the verification would have to read.
fn can_continue_verification(state: &MetaState, record: &ProjectRecord) -> bool {
    let has_slot = [&record.source_id, &record.destination_id]
        .into_iter()
        .any(|id| super::create::capabilities(state, id).needs_slot);

    !has_slot
}

impl ProjectApi {
    pub(super) async fn begin_switchover(
        &self,
        request: StartSwitchoverRequest,
    ) -> Result<SwitchoverPlan, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        super::refuse_link(&state, record)?;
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
            let message =
                "`ask_before_stop` needs `set_read_only`: without it the switchover asks in any case";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        }
        // Replicated DDL expects the constraints to be missing, and a reverse project stops at the DDL that creates them.
        let takes_ddl = !spec_of(record).replicates_ddl()
            && !spec_of(record).follows_columns()
            && state.opposite_project(&project).is_none();
        let wanted = StartSwitchover {
            prepares: !request.verify_at_rest,
            prepares_constraints: takes_ddl && record.objects.iter().any(can_be_prepared),
            ask_before_stop: request.ask_before_stop,
            project: id.clone(),
            set_read_only: request.set_read_only,
            max_lag_seconds: request.max_lag_seconds,
            way_back: Some(WantedWayBack {
                left_out: request.without_way_back.trim().to_owned(),
            }),
            moves_programs: true,
            move_accounts: request.move_accounts,
            compares_schemas: true,
            watches_source: true,
            emergency: false,
            max_write_stop_ms: request.max_write_stop_ms,
            continues_verification: !request.verify_at_rest && can_continue_verification(&state, record),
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
                ends.refresh();
                match ends.server_objects()?.hidden().await {
                    Ok(hidden) => missing.extend(hidden),
                    Err(failure) => missing.push(failure.text()),
                }
                match Box::pin(ends.new_tables(record)).await {
                    Ok(tables) => missing.extend(tables.iter().map(|name| {
                        format!(
                            "the new table {}.{} is not replicated; add it with `omsnode project objects add`",
                            name.database, name.table
                        )
                    })),
                    Err(_) if !missing.is_empty() => {}
                    Err(failure) => missing.push(failure.text()),
                }
            }
            let reverse = wanted.way_back.as_ref().is_some_and(|w| w.left_out.is_empty());
            let (mut source_changes, mut other_databases) = (Vec::new(), None);
            if can_begin {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                match ends.read_only_preview().await {
                    Ok(Some(preview)) => {
                        source_changes.push(format!(
                            "{}. It stays so unless the switchover is cancelled",
                            preview.effect
                        ));
                        other_databases = other_databases_item(&preview);
                        missing.extend(preview.refusal);
                    }
                    Err(failure) if missing.is_empty() => missing.push(failure.text()),
                    Ok(None) | Err(_) => {}
                }
            }
            if can_begin {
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
            let (mut destination_changes, mut items, mut programs) = (Vec::new(), Vec::new(), 0);
            if can_begin {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                match Box::pin(ends.planned_changes()).await {
                    Ok(planned) => (destination_changes, items, programs) = planned,
                    Err(_) if !missing.is_empty() => {}
                    Err(failure) => missing.push(failure.text()),
                }
            }
            let mut polling_cycles = Vec::new();
            if can_begin {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                polling_cycles = Box::pin(ends.polling_cycles(reverse)).await;
            }
            let mut timings = None;
            if can_begin {
                let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
                // A failure to read the timings must not block the switchover; the estimate then says that they are
                // missing.
                timings = Box::pin(ends.timings()).await.ok();
            }
            let lag_ms = self.0.observer.applied(&project).await.map(|(_, lag)| lag);
            let write_stop = WriteStop {
                record,
                wanted: &wanted,
                lag_ms,
                untracked: untracked.as_ref(),
                programs,
                timings,
            };
            let estimates = write_stop.estimates();
            missing.extend(deadline::excess(&estimates, wanted.max_write_stop_ms));
            let mut switchover = planned_switchover(&wanted);
            switchover.items = other_databases.into_iter().chain(items).collect();
            return Ok(SwitchoverPlan {
                switchover: Some(switchover),
                missing,
                write_stop_ms: estimates.iter().map(|e| e.ms).sum(),
                estimates,
                deferred_objects: deferred(&record.objects) as u64,
                change_verification: untracked.map(|(known, _)| known),
                source_changes,
                destination_changes,
                polling_cycles,
            });
        }
        if switchover_missing(&state, record, &wanted).is_empty() {
            Box::pin(self.refuse_long_write_stop(&state, record, &wanted)).await?;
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
            let message = "`emergency` does not use the source, and takes no other option than `dry_run`";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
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
        let reserved_ms = Box::pin(self.check_estimate_before_stop(&request)).await?;

        let body = MetaCommand::DecideSwitchover(DecideSwitchover {
            request: Some(request),
            reserved_ms,
        });
        self.0.metadata.propose(body).await?;
        // Decisions such as a skip are logged as well as recorded.
        tracing::info!(project = %id, decision = decision.name(), sub_step = sub_step(step), "switchover decided");
        self.get(&id).await
    }
}
