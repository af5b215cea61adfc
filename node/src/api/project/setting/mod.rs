//! Changes the options of an existing project.

mod conflict_settings;
mod form;
mod labels;
mod message_settings;

use oms_core::{Failure, TableNameMapping, codes};
use oms_meta::{MetaCommand, SETTINGS, SettingEffect};
use oms_plan::{check_ends, check_link_ends, check_spec, mappings, message_options};
use oms_proto::{
    ON_BY_DEFAULT,
    meta::SetProject,
    v1::{
        ConflictOptions, ProjectSpec, ProjectState, SetProjectRequest, SetProjectResponse, Setting,
        SettingChange,
    },
};
use oms_types::ComponentKind;
use serde_json::{Map, Value};

use super::{
    MAX_CONFLICT_ATTEMPTS, ProjectApi, create::capabilities, find, public, second_direction::check_detection,
};

/// The parts of a project on which the check of the brokers depends.
#[derive(PartialEq)]
struct QueueCheckInput {
    spec: ProjectSpec,
    tables: Vec<TableNameMapping>,
    state: ProjectState,
}

impl ProjectApi {
    /// Starts again if the project changes between the checks and the write: its components raise its version too.
    /// A version that the caller names is compared in every attempt.
    pub(super) async fn set(&self, request: SetProjectRequest) -> Result<SetProjectResponse, Failure> {
        let mut prepared = None;
        for _ in 1..MAX_CONFLICT_ATTEMPTS {
            match Box::pin(self.try_set(&request, &mut prepared)).await {
                Err(failure) if failure.code() == codes::api::CONFLICT => {}
                result => return result,
            }
        }
        Box::pin(self.try_set(&request, &mut prepared)).await
    }

    /// `prepared` keeps an attempt from repeating the slow check of the brokers, during which the version could rise again.
    async fn try_set(
        &self,
        request: &SetProjectRequest,
        prepared: &mut Option<QueueCheckInput>,
    ) -> Result<SetProjectResponse, Failure> {
        let state = self.0.visible().await?;
        let project = public(find(&state, &request.project)?)?;
        if request.expected_version != 0 && request.expected_version != project.version {
            return Err(Failure::new(
                codes::api::CONFLICT,
                format!(
                    "the project has version {}, not {}",
                    project.version, request.expected_version
                ),
            ));
        }
        let old = project.spec.clone().unwrap_or_default();
        let (new, changes, mut restart) = changed(&old, project.state(), &request.settings)?;
        let record = find(&state, &request.project)?;
        let ends = (
            &capabilities(&state, &record.source_id),
            &capabilities(&state, &record.destination_id),
        );
        if old.replicates_ddl() != new.replicates_ddl() && ends.0.column_changes {
            // The Store watches the catalog.
            restart.push(ComponentKind::Store);
        }
        if changes.iter().any(|change| change.key == "values.rules") {
            restart.push(ComponentKind::FullImport);
        }
        if changes.iter().any(|change| change.key == "values.large_objects") {
            // The Store reads their contents, and runs on in a project that has failed.
            restart.push(ComponentKind::Store);
        }
        let sets_rules = request.settings.iter().any(|s| s.key.starts_with("conflicts."));
        if sets_rules {
            conflict_settings::check(&state, record, &new, ends)?;
            restart.extend(conflict_settings::RESTARTED_COMPONENTS);
        }
        check_spec(&new, ends.0)?;
        match project.group.is_empty() {
            true => check_ends(&new, ends)?,
            false => check_link_ends(&new, ends)?,
        }
        let affects_detection = |change: &SettingChange| {
            ["incremental.partial_rows", "one_writer_per_row"].contains(&&*change.key)
        };
        if changes.iter().any(affects_detection)
            && state.topology(record).is_some()
            && let Some(opposite) = state.opposite_project(&project)
        {
            let mut changed = record.clone();
            changed.public.get_or_insert_default().spec = Some(new.clone());
            check_detection(&state, [&changed, opposite])?;
        }
        if message_options(&old) != message_options(&new) || old.rocketmq != new.rocketmq {
            let input = QueueCheckInput {
                spec: old.clone(),
                tables: mappings(record),
                state: project.state(),
            };
            if prepared.as_ref() != Some(&input) {
                Box::pin(self.prepare_queue(&state, record, &new, request.dry_run)).await?;
                *prepared = Some(input);
            }
            if ends.0.omits_unchanged && changes.iter().any(|change| change.key.ends_with(".topics")) {
                // The Store checks that the log has the old values of key columns.
                restart.push(ComponentKind::Store);
            }
        }
        if sets_rules && !request.dry_run {
            self.set_reverse_rules(&state, record, &new).await?;
        }
        if request.dry_run || changes.is_empty() {
            let project = Some(project);
            return Ok(SetProjectResponse { project, changes });
        }
        let body = MetaCommand::SetProject(SetProject {
            id: project.id.clone(),
            expected_version: project.version,
            spec: Some(new),
            restart: restart.iter().map(|k| k.as_str().to_owned()).collect(),
        });
        self.0.metadata.propose(body).await?;
        tracing::info!(
            project = project.id,
            settings = changes
                .iter()
                .map(|c| c.key.as_str())
                .collect::<Vec<_>>()
                .join(", "),
            "options were set"
        );
        let project = Some(self.get(&project.id).await?);
        Ok(SetProjectResponse { project, changes })
    }
}

type SpecUpdate = (ProjectSpec, Vec<SettingChange>, Vec<ComponentKind>);

/// The spec with the settings, what they change, and what begins again. All problems are reported at once.
fn changed(old: &ProjectSpec, state: ProjectState, settings: &[Setting]) -> Result<SpecUpdate, Failure> {
    let internal = |e: serde_json::Error| Failure::new(codes::api::INTERNAL, e.to_string());
    let before = serde_json::to_value(old).map_err(internal)?;
    let mut spec = old.clone();
    let mut problems = Vec::new();
    let mut changes = Vec::new();
    let mut restart = Vec::new();
    if settings.is_empty() {
        problems.push("name at least one option".to_owned());
    }
    for (i, setting) in settings.iter().enumerate() {
        let key = setting.key.as_str();
        let Some((_, effect)) = SETTINGS.iter().find(|(known, _)| *known == key) else {
            let reason =
                message_settings::immutable_reason(key).unwrap_or("not an option of a project that exists");
            problems.push(format!("{key}: {reason}"));
            continue;
        };
        if settings.iter().take(i).any(|s| s.key == key) {
            problems.push(format!("{key}: named twice"));
            continue;
        }
        let after = match with(&spec, key, &setting.value) {
            Ok(after) => after,
            Err(problem) => {
                problems.push(format!("{key}: {problem}"));
                continue;
            }
        };
        let value = serde_json::to_value(&after).map_err(internal)?;
        let (was, is) = (shown(&before, key), shown(&value, key));
        spec = after;
        if was == is {
            continue;
        }
        if !effect.allows(state) {
            problems.push(format!(
                "{key}: the project is {}; {}",
                state.name(),
                allowed_states_text(*effect)
            ));
            continue;
        }
        if let SettingEffect::Restarts(kind) = effect
            && !restart.contains(kind)
        {
            restart.push(*kind);
        }
        changes.push(SettingChange {
            key: key.to_owned(),
            before: was,
            after: is,
            effect: effect_text(*effect, state),
        });
    }
    // Taking back the last of its options removes the rule. An upgrade may have named its granularity.
    let bare_rule = ConflictOptions {
        granularity: old.conflicts.as_ref().map_or(0, |rules| rules.granularity),
        ..ConflictOptions::default()
    };
    spec.conflicts
        .take_if(|rules| *rules == bare_rule || *rules == ConflictOptions::default());
    if problems.is_empty() {
        Ok((spec, changes, restart))
    } else {
        Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; ")))
    }
}

fn allowed_states_text(effect: SettingEffect) -> &'static str {
    match effect {
        SettingEffect::AtOnce | SettingEffect::Later | SettingEffect::Restarts(_) => {
            "options do not change then"
        }
        SettingEffect::AtRest => "it can change in INIT, SUSPEND and FAILED",
        SettingEffect::BeforeStart => "it can change in INIT only",
    }
}

fn effect_text(effect: SettingEffect, state: ProjectState) -> String {
    match (effect, state) {
        (_, ProjectState::Init) => "when the project starts".to_owned(),
        (_, ProjectState::Suspend | ProjectState::Failed) => "when the project goes on".to_owned(),
        (SettingEffect::Restarts(kind), _) => format!("at once: {kind} restarts from its checkpoint"),
        (SettingEffect::Later, _) => "with the next verification".to_owned(),
        _ => "at once".to_owned(),
    }
}

/// The spec with one option as the text says it; an empty text is the default.
pub(super) fn with(spec: &ProjectSpec, key: &str, text: &str) -> Result<ProjectSpec, String> {
    let parse = |value: Option<Value>| -> Result<ProjectSpec, String> {
        let mut root = serde_json::to_value(spec).map_err(|e| e.to_string())?;
        put_value(&mut root, key, value);
        serde_json::from_value(root).map_err(|e| e.to_string())
    };
    if text.is_empty() {
        return parse(None);
    }
    let typed = serde_json::from_str::<Value>(text).ok();
    let list = Value::Array(
        text.split(',')
            .map(|t| Value::String(t.trim().to_owned()))
            .collect(),
    );
    // A number, a truth value or a list as it is written; else a word, or a list of words.
    let candidates = [typed, Some(Value::String(text.to_owned())), Some(list)];
    let mut first = None;
    for candidate in candidates.into_iter().flatten() {
        match parse(Some(candidate)) {
            Ok(spec) => return Ok(spec),
            Err(problem) => first = first.or(Some(problem)),
        }
    }
    Err(first.unwrap_or_else(|| "cannot be read".to_owned()))
}

fn put_value(root: &mut Value, key: &str, value: Option<Value>) {
    let mut at = root;
    let mut parts = key.split('.').peekable();
    while let Some(part) = parts.next() {
        let Value::Object(fields) = at else {
            return;
        };
        if parts.peek().is_none() {
            match value {
                Some(value) => fields.insert(part.to_owned(), value),
                None => fields.remove(part),
            };
            return;
        }
        at = fields
            .entry(part.to_owned())
            .or_insert_with(|| Value::Object(Map::new()));
        if at.is_null() {
            *at = Value::Object(Map::new());
        }
    }
}

/// The option's value as text; empty for the default.
pub(super) fn shown(root: &Value, key: &str) -> String {
    let found = key
        .split('.')
        .try_fold(root, |at, part| at.get(part))
        .unwrap_or(&Value::Null);
    match found {
        Value::Null => String::new(),
        Value::Number(n) if n.as_u64() == Some(0) => String::new(),
        Value::Bool(false) if !ON_BY_DEFAULT.contains(&key) => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(list) if list.is_empty() => String::new(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{CommitOrder, Concurrency};
    use prost_reflect::{DescriptorPool, FieldDescriptor, Kind};

    use super::*;

    fn set(state: ProjectState, settings: &[(&str, &str)]) -> Result<SpecUpdate, String> {
        let old = ProjectSpec {
            name: "p".into(),
            ..Default::default()
        };
        let settings: Vec<Setting> = settings
            .iter()
            .map(|(key, value)| Setting {
                key: (*key).to_owned(),
                value: (*value).to_owned(),
            })
            .collect();
        changed(&old, state, &settings).map_err(|f| f.text())
    }

    /// The field of the spec that an option sets.
    fn field_of(pool: &DescriptorPool, key: &str) -> FieldDescriptor {
        let (message, name) = match key.rsplit_once('.') {
            Some((group, name)) => (field_of(pool, group).kind().as_message().cloned(), name),
            None => (pool.get_message_by_name("oms.v1.ProjectSpec"), key),
        };
        message
            .and_then(|message| message.get_field_by_name(name))
            .unwrap_or_else(|| panic!("{key} is not a field of the spec"))
    }

    /// A value of the field's type other than its default; for a list, one element.
    fn sample(field: &FieldDescriptor) -> Value {
        match field.kind() {
            Kind::Bool => Value::Bool(true),
            Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 => Value::from(1),
            // A string that looks like a number must stay a string.
            Kind::String => Value::from("1"),
            Kind::Enum(choices) => {
                let default = choices.default_value();
                let prefix = default.name().strip_suffix("UNSPECIFIED").unwrap();
                let choice = choices.values().max_by_key(|value| value.number()).unwrap();
                Value::from(choice.name().strip_prefix(prefix).unwrap().to_lowercase())
            }
            Kind::Message(message) => Value::Object(
                message
                    .fields()
                    .map(|f| match f.is_list() {
                        true => (f.name().to_owned(), Value::Array(vec![sample(&f)])),
                        false => (f.name().to_owned(), sample(&f)),
                    })
                    .collect(),
            ),
            other => panic!("{}: no sample of {other:?}", field.full_name()),
        }
    }

    #[test]
    fn every_option_can_be_set_and_taken_back_before_the_start() {
        let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap();
        for (key, _) in SETTINGS {
            let field = field_of(&pool, key);
            let value = match sample(&field) {
                Value::String(text) if field.is_list() => format!("{text},{text}"),
                Value::String(text) => text,
                other if field.is_list() => format!("[{other}]"),
                other => other.to_string(),
            };
            let (spec, changes, _) =
                set(ProjectState::Init, &[(key, value.as_str())]).unwrap_or_else(|e| panic!("{key}: {e}"));
            assert_eq!(changes.len(), 1, "{key}");
            assert_eq!(
                (changes[0].key.as_str(), changes[0].before.is_empty()),
                (*key, *key != "name")
            );
            if *key != "name" {
                let back = with(&spec, key, "").unwrap();
                assert_eq!(shown(&serde_json::to_value(&back).unwrap(), key), "", "{key}");
            }
        }
    }

    #[test]
    fn taking_back_the_winner_removes_a_rule_whose_granularity_an_upgrade_has_named() {
        let rule = [("conflicts.winner", "source"), ("conflicts.granularity", "row")];
        let (old, ..) = set(ProjectState::Running, &rule).unwrap();
        let no_winner = Setting {
            key: "conflicts.winner".to_owned(),
            value: String::new(),
        };

        let (new, ..) = changed(&old, ProjectState::Running, &[no_winner]).unwrap();
        assert_eq!(new.conflicts, None);
    }

    #[test]
    fn a_switch_that_is_on_by_default_can_be_turned_off() {
        for key in ON_BY_DEFAULT {
            let (spec, changes, _) = set(ProjectState::Running, &[(key, "false")]).unwrap();

            assert_eq!(changes[0].after, "false");
            assert!(!message_options(&spec).unwrap().splits_key_changes());
        }
    }

    #[test]
    fn a_running_project_takes_what_is_safe_and_says_what_begins_anew() {
        let settings = [
            ("incremental.lanes", "8"),
            ("incremental.commit_order", "strict"),
            ("incremental.retention_hours", "48"),
            ("full.concurrency", "fast"),
        ];
        let (spec, changes, restart) = set(ProjectState::Running, &settings).unwrap();
        let incremental = spec.incremental.unwrap();
        assert_eq!(
            (incremental.lanes, incremental.commit_order()),
            (8, CommitOrder::Strict)
        );
        assert_eq!(spec.full.unwrap().concurrency(), Concurrency::Fast);
        assert_eq!(changes.len(), 4);
        assert_eq!(restart, [ComponentKind::IncrSync, ComponentKind::Store]);
    }

    #[test]
    fn all_problems_are_told_at_once() {
        let settings = [
            ("full.chunk_rows", "5"),
            ("full.on_existing_rows", "ignore"),
            ("steps.full", "true"),
            ("incremental.lanes", "many"),
            ("full.workers", "1"),
            ("full.workers", "2"),
        ];
        let problems = set(ProjectState::Running, &settings).unwrap_err();
        for part in [
            "full.chunk_rows: the project is running; it can change in INIT, SUSPEND and FAILED",
            "full.on_existing_rows: the project is running; it can change in INIT only",
            "steps.full: not an option",
            "incremental.lanes: ",
            "full.workers: named twice",
        ] {
            assert!(
                problems.to_lowercase().contains(&part.to_lowercase()),
                "{part}: {problems}"
            );
        }
        assert!(set(ProjectState::RunningModifying, &[("name", "q")]).is_err());
        assert!(set(ProjectState::Released, &[("name", "q")]).is_err());
        // What is so already may be said again.
        assert!(set(ProjectState::Running, &[("full.on_existing_rows", "")]).is_ok());
    }
}
