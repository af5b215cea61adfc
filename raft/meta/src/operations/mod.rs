//! The administrative metadata: users, alerts, audit log, tickets, parameters and OCP associations.

mod alerts;
mod audit;
mod ocp;
mod parameters;
mod scope;
mod tickets;
mod users;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use oms_proto::{
    meta::{
        AlertChannelRecord, AlertRecord, ApiKeyRecord, ChangeOperations, OcpRecord, OperationsState,
        UserRecord, change_operations::Change,
    },
    v1::{AuditEntry, ParameterValue, Ticket},
};
use oms_types::codes;

pub use self::{
    audit::RESULT_UNKNOWN,
    parameters::{AlertThresholds, Parameter},
    scope::VisibilityScope,
    users::DEFAULT_DEPARTMENT,
};
use crate::{
    MetaCommand,
    state::{CommandResult, MetaState, refuse},
};

const DAY_MS: u64 = 86_400_000;
const MAX_LABELS: usize = 1_000;

/// The administrative part of the state: users, alerts, audit log, tickets, parameters, labels and OCP associations.
/// Each part is shared between clones of the state until one of them changes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AdministrativeState {
    users: Arc<BTreeMap<String, UserRecord>>,
    departments: Arc<BTreeSet<String>>,
    api_keys: Arc<BTreeMap<String, ApiKeyRecord>>,
    parameters: Arc<BTreeMap<String, u64>>,
    audit: Arc<VecDeque<Arc<AuditEntry>>>,
    alerts: Arc<Vec<Arc<AlertRecord>>>,
    tickets: Arc<Vec<Arc<Ticket>>>,
    alert_channels: Arc<BTreeMap<String, AlertChannelRecord>>,
    last_alert_id: u64,
    last_ticket_id: u64,
    labels: Arc<BTreeSet<String>>,
    ocps: Arc<BTreeMap<String, OcpRecord>>,
}

impl AdministrativeState {
    /// `None` while it is empty, so that such a snapshot is that of an earlier level.
    pub(crate) fn snapshot(&self) -> Option<OperationsState> {
        let parameter = |(name, value): (&String, &u64)| ParameterValue {
            name: name.clone(),
            value: Some(*value),
        };
        (*self != Self::default()).then(|| OperationsState {
            users: self.users.values().cloned().collect(),
            departments: self.departments.iter().cloned().collect(),
            api_keys: self.api_keys.values().cloned().collect(),
            parameters: self.parameters.iter().map(parameter).collect(),
            audit: self.audit.iter().map(|entry| AuditEntry::clone(entry)).collect(),
            alerts: self
                .alerts
                .iter()
                .map(|alert| AlertRecord::clone(alert))
                .collect(),
            tickets: self.tickets.iter().map(|ticket| Ticket::clone(ticket)).collect(),
            alert_channels: self.alert_channels.values().cloned().collect(),
            last_alert_id: self.last_alert_id,
            last_ticket_id: self.last_ticket_id,
            labels: self.labels.iter().cloned().collect(),
            ocps: self.ocps.values().cloned().collect(),
        })
    }

    pub(crate) fn restore(state: OperationsState) -> Self {
        let users = state
            .users
            .into_iter()
            .filter_map(|record| Some((record.public.as_ref()?.name.clone(), record)));
        let api_keys = state
            .api_keys
            .into_iter()
            .filter_map(|record| Some((record.public.as_ref()?.id.clone(), record)));
        let channels = state
            .alert_channels
            .into_iter()
            .filter_map(|record| Some((record.public.as_ref()?.name.clone(), record)));
        let ocps = state
            .ocps
            .into_iter()
            .filter_map(|record| Some((record.public.as_ref()?.name.clone(), record)));

        Self {
            users: Arc::new(users.collect()),
            departments: Arc::new(state.departments.into_iter().collect()),
            api_keys: Arc::new(api_keys.collect()),
            parameters: Arc::new(
                state
                    .parameters
                    .into_iter()
                    .filter_map(|parameter| Some((parameter.name, parameter.value?)))
                    .collect(),
            ),
            audit: Arc::new(state.audit.into_iter().map(Arc::new).collect()),
            alerts: Arc::new(state.alerts.into_iter().map(Arc::new).collect()),
            tickets: Arc::new(state.tickets.into_iter().map(Arc::new).collect()),
            alert_channels: Arc::new(channels.collect()),
            last_alert_id: state.last_alert_id,
            last_ticket_id: state.last_ticket_id,
            labels: Arc::new(state.labels.into_iter().collect()),
            ocps: Arc::new(ocps.collect()),
        }
    }
}

/// The command that makes a change.
pub fn operation(change: Change) -> MetaCommand {
    MetaCommand::ChangeOperations(ChangeOperations { change: Some(change) })
}

impl MetaState {
    pub(crate) fn change_operations(&mut self, now: i64, command: &ChangeOperations) -> CommandResult {
        match &command.change {
            None => refuse(codes::api::INTERNAL, "the change is empty or of an unknown kind"),
            Some(Change::CreateUser(record)) => self.create_user(now, record),
            Some(Change::UpdateUser(request)) => self.update_user(request),
            Some(Change::SetPasswordHash(command)) => self.set_password_hash(command),
            Some(Change::DeleteUser(name)) => self.delete_user(name),
            Some(Change::NoteLogin(command)) => self.note_login(now, command),
            Some(Change::CreateDepartment(name)) => self.create_department(name),
            Some(Change::DeleteDepartment(name)) => self.delete_department(name),
            Some(Change::CreateApiKey(record)) => self.create_api_key(now, record),
            Some(Change::RevokeApiKey(id)) => self.revoke_api_key(id),
            Some(Change::SetParameters(request)) => self.set_parameters(&request.values),
            Some(Change::PutAuditEntry(entry)) => self.put_audit_entry(now, entry),
            Some(Change::PutAlertChannel(record)) => self.put_alert_channel(now, record),
            Some(Change::DeleteAlertChannel(name)) => self.delete_alert_channel(name),
            Some(Change::FireAlert(record)) => self.fire_alert(now, record),
            Some(Change::ResolveAlert(id)) => self.resolve_alert(now, *id),
            Some(Change::SilenceAlert(request)) => self.silence_alert(now, request.id, request.seconds),
            Some(Change::UpdateAlerts(command)) => self.update_alerts(command),
            Some(Change::NoteDeliveries(command)) => self.note_deliveries(now, command),
            Some(Change::SkipTicket(id)) => self.skip_ticket(now, *id),
            Some(Change::CreateLabel(name)) => self.create_label(name),
            Some(Change::PutOcp(command)) => self.put_ocp(now, command),
            Some(Change::DeleteOcp(name)) => self.delete_ocp(name),
        }
    }

    /// The labels that were created without a project.
    pub fn labels(&self) -> impl Iterator<Item = &String> {
        self.operations.labels.iter()
    }

    fn create_label(&mut self, name: &str) -> CommandResult {
        if !(1..=20).contains(&name.chars().count()) || name.contains(char::is_whitespace) {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "a label has 1 to 20 characters without white space",
            );
        }
        if self.operations.labels.len() >= MAX_LABELS && !self.operations.labels.contains(name) {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("{MAX_LABELS} labels were created; `omsnode project label` adds one to a project"),
            );
        }
        Arc::make_mut(&mut self.operations.labels).insert(name.to_owned());
        Ok(0)
    }

    /// The time before which what a parameter keeps for so many days is forgotten.
    fn kept_from(&self, now: i64, days: Parameter) -> i64 {
        now.saturating_sub_unsigned(self.parameter(days).saturating_mul(DAY_MS))
    }
}

/// The start of a text, so that no record grows without a bound.
fn shortened(text: &str) -> String {
    text.chars().take(1_000).collect()
}
