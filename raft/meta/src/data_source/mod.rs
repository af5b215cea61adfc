//! Applies the commands that create, update and delete data sources.

pub(crate) mod capabilities;
mod capture_method;

use std::sync::Arc;

use oms_proto::{
    meta::{CreateDataSource, DataSourceRecord, UpdateDataSource},
    v1::ProjectState,
};
use oms_types::codes;

use crate::state::{CommandResult, MetaState, project_name, refuse};

impl MetaState {
    pub(crate) fn create_data_source(&mut self, now: i64, command: &CreateDataSource) -> CommandResult {
        let Some((record, public)) = command
            .record
            .as_ref()
            .and_then(|record| record.public.as_ref().map(|public| (record, public)))
        else {
            return refuse(codes::api::INVALID_ARGUMENT, "the data source is missing");
        };

        let name_ok =
            (1..=32).contains(&public.name.chars().count()) && !public.name.contains(char::is_whitespace);
        if !name_ok {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!(
                    "{:?} is not a name: 1 to 32 characters without white space",
                    public.name
                ),
            );
        }
        if self.data_source(&public.name).is_some() || self.data_sources.contains_key(&public.id) {
            return refuse(
                codes::api::ALREADY_EXISTS,
                format!("data source {:?} exists", public.name),
            );
        }

        let mut record = record.clone();
        if let Some(created) = record.public.as_mut() {
            created.version = 1;
            created.created_at_ms = now;
            created.updated_at_ms = now;
        }
        self.data_sources.insert(public.id.clone(), Arc::new(record));
        Ok(1)
    }

    pub(crate) fn update_data_source(&mut self, now: i64, command: &UpdateDataSource) -> CommandResult {
        let Some((record, public)) = command
            .record
            .as_ref()
            .and_then(|record| record.public.as_ref().map(|public| (record, public)))
        else {
            return refuse(codes::api::INVALID_ARGUMENT, "the data source is missing");
        };
        let Some(old) = self
            .data_sources
            .get(&public.id)
            .and_then(|record| record.public.as_ref())
        else {
            return refuse(
                codes::api::NOT_FOUND,
                format!("data source {} does not exist", public.id),
            );
        };

        if command.expected_version != 0 && command.expected_version != old.version {
            return refuse(
                codes::api::CONFLICT,
                format!(
                    "data source {:?} has version {}, not {}",
                    old.name, old.version, command.expected_version
                ),
            );
        }
        self.check_capture(old, public)?;

        let version = old.version.saturating_add(1);
        let mut updated: DataSourceRecord = record.clone();
        if let Some(new) = updated.public.as_mut() {
            new.name.clone_from(&old.name);
            new.created_at_ms = old.created_at_ms;
            new.updated_at_ms = now;
            new.version = version;
        }
        self.data_sources.insert(public.id.clone(), Arc::new(updated));
        Ok(version)
    }

    pub(crate) fn delete_data_source(&mut self, id: &str) -> CommandResult {
        if !self.data_sources.contains_key(id) {
            return refuse(codes::api::NOT_FOUND, format!("data source {id} does not exist"));
        }
        self.check_not_a_site(id)?;

        let users: Vec<_> = self
            .projects()
            .filter(|record| record.source_id == id || record.destination_id == id)
            .filter(|record| {
                record
                    .public
                    .as_ref()
                    .is_some_and(|project| project.state() != ProjectState::Released)
            })
            .map(|record| format!("{:?}", project_name(record)))
            .collect();
        if !users.is_empty() {
            return refuse(
                codes::api::IN_USE,
                format!("used by project {}", users.join(", ")),
            );
        }

        let public = self
            .data_sources
            .get(id)
            .and_then(|record| record.public.as_ref());
        let is_named = |name: &str| name == id || public.is_some_and(|public| public.name == name);
        let all = self
            .data_sources
            .values()
            .filter_map(|record| record.public.as_ref());
        let readers: Vec<_> = all
            .filter(|source| {
                source
                    .connection
                    .as_ref()
                    .is_some_and(|connection| is_named(&connection.changefeed_kafka))
            })
            .map(|source| format!("{:?}", source.name))
            .collect();
        if !readers.is_empty() {
            return refuse(
                codes::api::IN_USE,
                format!("it holds the changefeed of data source {}", readers.join(", ")),
            );
        }

        self.data_sources.remove(id);
        Ok(0)
    }
}
