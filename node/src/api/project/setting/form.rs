//! Describes the keys of a spec for forms: their types and help come from `spec.proto`.

use std::sync::LazyLock;

use oms_core::{Capabilities, Failure, codes};
use oms_meta::{SETTINGS, SettingEffect};
use oms_plan::effective_spec;
use oms_proto::v1::{
    ConflictOptions, DescribeSettingsRequest, DescribeSettingsResponse, LocalizedText, ProjectSpec,
    ProjectState, Setting, SettingChoice, SettingDescriptor, SettingType, ValueOptions,
};
use prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor, Kind};

use super::{labels::LABELS, shown, with};
use crate::api::project::{ProjectApi, create::capabilities, find, public};

/// Sections that apply only to a spec that has them.
const OPTIONAL_SECTIONS: &[&str] = &["kafka", "rocketmq", "hbase"];

/// Every key but `databases`, without values.
static KEYS: LazyLock<Result<Vec<SettingDescriptor>, String>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).map_err(|e| e.to_string())?;
    let spec = pool.get_message_by_name("oms.v1.ProjectSpec");
    let spec = spec.ok_or_else(|| "the descriptors lack the spec".to_owned())?;
    let mut keys = Vec::new();
    for field in spec.fields().filter(|field| field.name() != "databases") {
        collect(&field, "", &mut keys);
    }
    Ok(keys)
});

impl ProjectApi {
    pub(crate) async fn describe_keys(
        &self,
        request: DescribeSettingsRequest,
    ) -> Result<DescribeSettingsResponse, Failure> {
        let state = self.0.visible().await?;
        if request.project.is_empty() {
            let mut draft = request.draft.unwrap_or_default();
            if let Some(change) = &request.change {
                draft = edited(&draft, change)?;
            }
            let source = capabilities(&state, &draft.source);
            return Ok(DescribeSettingsResponse {
                settings: describe(&draft, &source, None)?,
                draft: Some(draft),
            });
        }
        let record = find(&state, &request.project)?;
        let project = public(record)?;
        // No option of a sub-project can change.
        let project_state = match project.parent.as_str() {
            "" => project.state(),
            _ => ProjectState::Unspecified,
        };
        let source = capabilities(&state, &record.source_id);
        Ok(DescribeSettingsResponse {
            settings: describe(&project.spec.unwrap_or_default(), &source, Some(project_state))?,
            draft: None,
        })
    }
}

fn internal(problem: String) -> Failure {
    Failure::new(codes::api::INTERNAL, problem)
}

fn keys() -> Result<&'static [SettingDescriptor], Failure> {
    match &*KEYS {
        Ok(keys) => Ok(keys.as_slice()),
        Err(problem) => Err(internal(problem.clone())),
    }
}

/// A draft with one key changed. Only the type of the value is checked.
fn edited(draft: &ProjectSpec, change: &Setting) -> Result<ProjectSpec, Failure> {
    let key = change.key.as_str();
    let invalid = |problem: String| Failure::new(codes::api::INVALID_ARGUMENT, format!("{key}: {problem}"));
    if !keys()?.iter().any(|known| known.key == key) {
        return Err(invalid("not a key of a spec".to_owned()));
    }
    let mut spec = with(draft, key, &change.value).map_err(invalid)?;
    // These sections mean something even when they are empty.
    spec.conflicts = spec.conflicts.filter(|c| *c != ConflictOptions::default());
    spec.values = spec.values.filter(|v| *v != ValueOptions::default());
    Ok(spec)
}

/// The keys that apply to a spec, with their values and defaults. Without a state the spec is a draft.
fn describe(
    spec: &ProjectSpec,
    source: &Capabilities,
    state: Option<ProjectState>,
) -> Result<Vec<SettingDescriptor>, Failure> {
    let json = |spec: &ProjectSpec| serde_json::to_value(spec).map_err(|e| internal(e.to_string()));
    let mut options = ProjectSpec {
        databases: Vec::new(),
        ..spec.clone()
    };
    let values = json(&options)?;
    // The spec is converted once for each key that is set, and no default depends on the selection.
    options.rules = None;
    let effective = json(&effective_spec(&options, source))?;
    let mut settings = Vec::new();
    for known in keys()? {
        let key = known.key.as_str();
        let section = key.split('.').next().unwrap_or_default();
        if OPTIONAL_SECTIONS.contains(&section) && values.get(section).is_none() {
            continue;
        }
        let value = shown(&values, key);
        let default_value = if value.is_empty() {
            shown(&effective, key)
        } else {
            let without = with(&options, key, "").map_err(internal)?;
            shown(&json(&effective_spec(&without, source))?, key)
        };
        let effect = SETTINGS.iter().find(|entry| entry.0 == key).map(|entry| entry.1);
        settings.push(SettingDescriptor {
            value,
            default_value,
            changeable: state.is_none_or(|state| effect.is_some_and(|effect| effect.allows(state))),
            change_rule: Some(change_rule(effect)),
            ..known.clone()
        });
    }
    Ok(settings)
}

fn localized(en: &str, zh: &str) -> LocalizedText {
    LocalizedText {
        en: en.to_owned(),
        zh: zh.to_owned(),
    }
}

fn change_rule(effect: Option<SettingEffect>) -> LocalizedText {
    match effect {
        Some(SettingEffect::AtOnce) => localized("At any time", "随时可改，立即生效"),
        Some(SettingEffect::Later) => localized(
            "At any time, for the next verification",
            "随时可改，下次校验时生效",
        ),
        Some(SettingEffect::Restarts(kind)) => localized(
            &format!("At any time; {kind} restarts from its checkpoint"),
            &format!("随时可改；{kind} 会从检查点重启"),
        ),
        Some(SettingEffect::AtRest) => localized(
            "Before the start, or while paused or failed",
            "启动前、暂停或失败时可改",
        ),
        Some(SettingEffect::BeforeStart) => localized("Before the start", "仅启动前可改"),
        None => localized("When the project is created", "仅创建项目时可设置"),
    }
}

/// The comment before a part of a `.proto` file, on one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let info = file.file_descriptor_proto().source_code_info.as_ref();
    let found = info.and_then(|info| info.location.iter().find(|location| location.path == path));
    let text = found.map_or("", |location| location.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Adds a field, or the fields of the section that it is.
fn collect(field: &FieldDescriptor, section: &str, keys: &mut Vec<SettingDescriptor>) {
    let key = format!("{section}{}", field.name());
    let file = field.parent_file();
    let mut help = comment(&file, field.path());
    let mut choices = Vec::new();
    let (value_type, most) = match field.kind() {
        Kind::Message(message) if field.is_list() => {
            let names: Vec<String> = message.fields().map(|f| format!("`{}`", f.name())).collect();
            help = format!("{help} Each entry has {}.", names.join(", "));
            (SettingType::Records, 0)
        }
        Kind::Message(message) => {
            let first = keys.len();
            for member in message.fields() {
                collect(&member, &format!("{key}."), keys);
            }
            // The members of a small section are explained by the section.
            let help = format!("{help} {}", comment(&file, message.path()));
            for member in keys.iter_mut().skip(first) {
                if member.help.is_none() && member.value_type() == SettingType::Switch {
                    member.help = Some(localized(help.trim(), help.trim()));
                }
            }
            return;
        }
        Kind::Enum(values) => {
            help = format!("{help} {}", comment(&file, values.path()));
            let prefix = values.default_value().name().replace("UNSPECIFIED", "");
            for value in values.values().filter(|value| value.number() != 0) {
                choices.push(SettingChoice {
                    value: value.name().trim_start_matches(prefix.as_str()).to_lowercase(),
                    help: comment(&file, value.path()),
                });
            }
            (SettingType::Choice, 0)
        }
        _ if field.is_list() => (SettingType::List, 0),
        Kind::Bool => (SettingType::Switch, 0),
        Kind::Uint32 => (SettingType::Number, u64::from(u32::MAX)),
        Kind::Uint64 => (SettingType::Number, u64::MAX),
        // The signed numbers of a spec are times.
        Kind::Int64 => (SettingType::Time, 0),
        _ => (SettingType::Text, 0),
    };
    let known = LABELS.iter().find(|entry| entry.0 == label_key(&key));
    let help = help.trim();
    keys.push(SettingDescriptor {
        label: Some(known.map_or_else(|| localized(&key, &key), |entry| localized(entry.1, entry.2))),
        help: (!help.is_empty()).then(|| localized(help, help)),
        value_type: value_type as i32,
        choices,
        most,
        key,
        ..Default::default()
    });
}

/// The key under which [`LABELS`] has a key's labels: the message queues share theirs.
fn label_key(key: &str) -> String {
    match key.split_once('.') {
        Some(("kafka" | "rocketmq", name)) => format!("messages.{name}"),
        _ => key.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(key: &str, value: &str) -> Setting {
        Setting {
            key: key.to_owned(),
            value: value.to_owned(),
        }
    }

    #[test]
    fn every_key_has_labels_and_takes_a_value_of_its_type() {
        let keys = keys().unwrap();
        for known in keys {
            let key = known.key.as_str();
            let has_labels = LABELS.iter().any(|entry| entry.0 == label_key(key));
            assert!(has_labels, "add {key} to setting_labels.rs");
            let value = match known.value_type() {
                SettingType::Number => "7",
                SettingType::Switch => "true",
                SettingType::Choice => known.choices[0].value.as_str(),
                SettingType::List => "[\"a,b\"]",
                SettingType::Records => "[{}]",
                SettingType::Time => "2024-05-06T07:08:09Z",
                _ => "text",
            };
            let spec = edited(&ProjectSpec::default(), &change(key, value)).unwrap();
            let settings = describe(&spec, &Capabilities::NONE, None).unwrap();
            let found = settings.iter().find(|setting| setting.key == key).unwrap();
            assert!(found.changeable && !found.value.is_empty(), "{key}");
        }
        for (key, ..) in LABELS {
            assert!(keys.iter().any(|known| label_key(&known.key) == *key), "{key}");
        }
    }

    #[test]
    fn a_running_project_shows_values_defaults_and_what_may_change() {
        let spec = edited(
            &ProjectSpec::default(),
            &change("incremental.retention_hours", "48"),
        )
        .unwrap();
        let settings = describe(&spec, &Capabilities::NONE, Some(ProjectState::Running)).unwrap();
        for (key, expected) in [
            ("incremental.retention_hours", ("48", "24", true)),
            ("full.chunk_rows", ("", "10000", false)),
            ("merge_tables", ("", "", false)),
        ] {
            let s = settings.iter().find(|setting| setting.key == key).unwrap();
            assert_eq!(
                (s.value.as_str(), s.default_value.as_str(), s.changeable),
                expected
            );
            assert!(s.help.is_some(), "{key}");
        }
        assert!(!settings.iter().any(|setting| setting.key.starts_with("kafka.")));
    }

    #[test]
    fn a_draft_refuses_wrong_types_and_keeps_no_empty_rule() {
        let empty = ProjectSpec::default();
        for (key, value) in [("full.workers", "many"), ("full", "{}"), ("name.x", "1")] {
            assert!(edited(&empty, &change(key, value)).is_err(), "{key}");
        }
        let spec = edited(&empty, &change("conflicts.winner", "source")).unwrap();
        assert_eq!(edited(&spec, &change("conflicts.winner", "")).unwrap(), empty);
    }
}
