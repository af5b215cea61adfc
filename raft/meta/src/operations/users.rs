//! Stores users, departments and API keys.

use std::sync::Arc;

use oms_proto::{
    meta::{ApiKeyRecord, NoteLogin, SetPasswordHash, UserRecord},
    v1::{ApiKey, ApiKeyKind, Role, UpdateUserRequest, User},
};
use oms_types::codes;

use super::Parameter;
use crate::state::{CommandResult, MetaState, refuse};

/// The department that always exists.
pub const DEFAULT_DEPARTMENT: &str = "default";
/// Users, and departments.
const MAX_USERS: usize = 1_000;
/// Keys of one kind that a user has.
const MAX_KEYS: usize = 50;
const MAX_CHARACTERS: usize = 256;

fn unknown(name: &str) -> CommandResult {
    refuse(codes::api::NOT_FOUND, format!("user {name:?} does not exist"))
}

impl MetaState {
    /// Users by name.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.operations
            .users
            .values()
            .filter_map(|record| record.public.as_ref())
    }

    /// A user by name.
    pub fn user(&self, name: &str) -> Option<&UserRecord> {
        self.operations.users.get(name)
    }

    /// Departments: the default one, then the others by name.
    pub fn departments(&self) -> impl Iterator<Item = &str> {
        [DEFAULT_DEPARTMENT]
            .into_iter()
            .chain(self.operations.departments.iter().map(String::as_str))
    }

    /// API keys by id, also expired ones until another is made.
    pub fn api_keys(&self) -> impl Iterator<Item = &ApiKeyRecord> {
        self.operations.api_keys.values()
    }

    fn check_user(&self, user: &User) -> CommandResult {
        let invalid = |message: &str| refuse(codes::api::INVALID_ARGUMENT, message);
        let is_name = (1..=64).contains(&user.name.len())
            && user
                .name
                .chars()
                .all(|character| character.is_ascii_alphanumeric() || "_.@-".contains(character));
        if !is_name {
            return invalid("a user's name has 1 to 64 letters, digits and characters of _.@-");
        }

        if user.role() == Role::Unspecified {
            return invalid(&format!("name a role: {}", Role::NAMES.join(", ")));
        }
        if [&user.email, &user.remarks]
            .iter()
            .any(|text| text.chars().count() > MAX_CHARACTERS)
        {
            return invalid(&format!(
                "email and remarks have at most {MAX_CHARACTERS} characters"
            ));
        }

        if self.departments().all(|name| name != user.department) {
            return refuse(
                codes::api::NOT_FOUND,
                format!(
                    "department {:?} does not exist; `omsnode department create` makes it",
                    user.department
                ),
            );
        }
        match user.role() {
            Role::Root => Ok(0),
            _ => self.check_other_root(&user.name),
        }
    }

    /// Refuses unless another user is a root. Without users the cluster would be open again, and without a root nobody could
    /// administer it.
    fn check_other_root(&self, name: &str) -> CommandResult {
        if self
            .users()
            .any(|user| user.name != name && user.role() == Role::Root)
        {
            return Ok(0);
        }
        refuse(
            codes::api::WRONG_STATE,
            "a cluster with users needs one of the role root; create that first",
        )
    }

    pub(super) fn create_user(&mut self, now: i64, record: &UserRecord) -> CommandResult {
        let user = User {
            created_at_ms: now,
            locked_until_ms: 0,
            ..record.public.clone().unwrap_or_default()
        };
        if self.user(&user.name).is_some() {
            return refuse(codes::api::ALREADY_EXISTS, format!("user {:?} exists", user.name));
        }
        self.check_user(&user)?;
        if self.operations.users.len() >= MAX_USERS {
            return refuse(codes::api::QUOTA, format!("there are {MAX_USERS} users"));
        }
        let name = user.name.clone();
        Arc::make_mut(&mut self.operations.users).insert(
            name,
            UserRecord {
                public: Some(user),
                ..record.clone()
            },
        );
        Ok(0)
    }

    fn user_mut(&mut self, name: &str) -> Option<&mut UserRecord> {
        self.user(name)?;
        Arc::make_mut(&mut self.operations.users).get_mut(name)
    }

    pub(super) fn update_user(&mut self, request: &UpdateUserRequest) -> CommandResult {
        let Some(old) = self.user(&request.name).and_then(|record| record.public.clone()) else {
            return unknown(&request.name);
        };
        let user = User {
            role: if request.role() == Role::Unspecified {
                old.role
            } else {
                request.role
            },
            department: request.department.clone().unwrap_or(old.department),
            email: request.email.clone().unwrap_or(old.email),
            remarks: request.remarks.clone().unwrap_or(old.remarks),
            ..old
        };
        self.check_user(&user)?;
        if let Some(record) = self.user_mut(&request.name) {
            record.public = Some(user);
        }
        Ok(0)
    }

    pub(super) fn set_password_hash(&mut self, command: &SetPasswordHash) -> CommandResult {
        let Some(record) = self.user_mut(&command.user) else {
            return unknown(&command.user);
        };
        record.password_hash.clone_from(&command.password_hash);
        record.failed_logins = 0;
        record.public.get_or_insert_default().locked_until_ms = 0;
        self.revoke_keys(|key| key.user == command.user && key.kind() == ApiKeyKind::Login);
        Ok(0)
    }

    pub(super) fn delete_user(&mut self, name: &str) -> CommandResult {
        if self.user(name).is_none() {
            return unknown(name);
        }
        self.check_other_root(name)?;
        Arc::make_mut(&mut self.operations.users).remove(name);
        self.revoke_keys(|key| key.user == name);
        // A later user of this name is somebody else.
        for record in self.groups.values_mut() {
            if record.public.as_ref().is_some_and(|group| group.owner == name) {
                Arc::make_mut(record).public.get_or_insert_default().owner.clear();
            }
        }
        for record in self.projects.values_mut().filter(|record| {
            record
                .public
                .as_ref()
                .is_some_and(|project| project.owner == name)
        }) {
            Arc::make_mut(record).public.get_or_insert_default().owner.clear();
        }
        for record in self
            .data_sources
            .values_mut()
            .filter(|record| record.public.as_ref().is_some_and(|source| source.owner == name))
        {
            Arc::make_mut(record).public.get_or_insert_default().owner.clear();
        }
        Ok(0)
    }

    pub(super) fn note_login(&mut self, now: i64, command: &NoteLogin) -> CommandResult {
        let attempts = self.parameter(Parameter::LoginAttempts);
        let seconds = self.parameter(Parameter::LockSeconds);
        let Some(record) = self.user_mut(&command.user) else {
            return unknown(&command.user);
        };
        record.failed_logins = if command.succeeded {
            0
        } else {
            record.failed_logins.saturating_add(1)
        };
        if u64::from(record.failed_logins) >= attempts {
            record.failed_logins = 0;
            record.public.get_or_insert_default().locked_until_ms =
                now.saturating_add_unsigned(seconds.saturating_mul(1_000));
        }
        Ok(0)
    }

    pub(super) fn create_department(&mut self, name: &str) -> CommandResult {
        if !(1..=40).contains(&name.chars().count()) || name.contains(char::is_control) {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "a department's name has 1 to 40 characters",
            );
        }
        if self.departments().any(|known| known == name) {
            return refuse(codes::api::ALREADY_EXISTS, format!("department {name:?} exists"));
        }
        if self.operations.departments.len() >= MAX_USERS {
            return refuse(codes::api::QUOTA, format!("there are {MAX_USERS} departments"));
        }
        Arc::make_mut(&mut self.operations.departments).insert(name.to_owned());
        Ok(0)
    }

    pub(super) fn delete_department(&mut self, name: &str) -> CommandResult {
        if name == DEFAULT_DEPARTMENT {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                "the default department cannot be deleted",
            );
        }
        if !self.operations.departments.contains(name) {
            return refuse(
                codes::api::NOT_FOUND,
                format!("department {name:?} does not exist"),
            );
        }

        let is_used = self.users().any(|user| user.department == name)
            || self
                .groups()
                .flat_map(|record| &record.public)
                .any(|group| group.department == name)
            || self
                .projects()
                .flat_map(|record| &record.public)
                .any(|project| project.department == name)
            || self
                .data_sources()
                .flat_map(|record| &record.public)
                .any(|source| source.department == name);
        if is_used {
            return refuse(
                codes::api::WRONG_STATE,
                format!("department {name:?} has users, projects or data sources"),
            );
        }

        Arc::make_mut(&mut self.operations.departments).remove(name);
        Ok(0)
    }

    pub(super) fn create_api_key(&mut self, now: i64, record: &ApiKeyRecord) -> CommandResult {
        let key = record.public.clone().unwrap_or_default();
        if self.user(&key.user).is_none() {
            return unknown(&key.user);
        }
        if key.remarks.chars().count() > MAX_CHARACTERS {
            return refuse(
                codes::api::INVALID_ARGUMENT,
                format!("remarks have at most {MAX_CHARACTERS} characters"),
            );
        }
        let all = self.api_keys().flat_map(|record| &record.public);
        let alike: Vec<&ApiKey> = all
            .filter(|other| other.user == key.user && other.kind == key.kind && other.expires_at_ms > now)
            .collect();
        let oldest = alike
            .iter()
            .min_by_key(|other| other.created_at_ms)
            .filter(|_| alike.len() >= MAX_KEYS)
            .map(|other| other.id.clone());
        // A login never fails for this: the oldest one ends.
        if oldest.is_some() && key.kind() != ApiKeyKind::Login {
            return refuse(
                codes::api::QUOTA,
                format!("user {:?} has {MAX_KEYS} keys of this kind", key.user),
            );
        }
        self.revoke_keys(|other| other.expires_at_ms <= now || Some(&other.id) == oldest.as_ref());
        Arc::make_mut(&mut self.operations.api_keys).insert(key.id, record.clone());
        Ok(0)
    }

    pub(super) fn revoke_api_key(&mut self, id: &str) -> CommandResult {
        if !self.operations.api_keys.contains_key(id) {
            return refuse(codes::api::NOT_FOUND, format!("API key {id:?} does not exist"));
        }
        self.revoke_keys(|key| key.id == id);
        Ok(0)
    }

    fn revoke_keys(&mut self, goes: impl Fn(&ApiKey) -> bool) {
        Arc::make_mut(&mut self.operations.api_keys)
            .retain(|_, record| !record.public.as_ref().is_none_or(&goes));
    }
}
