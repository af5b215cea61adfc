//! Describes a connection setting, and validates and updates connections according to these descriptions.

use crate::{
    connection_settings::CONNECTION_SETTINGS,
    v1::{
        Connection, DataSourceKind, LocalizedText, SettingChoice, SettingDescriptor, SettingType,
        UpdateDataSourceRequest,
    },
};

/// Reads and writes one field of a message as text.
#[derive(Debug)]
pub(crate) struct Accessor<M> {
    /// `None`: an optional field is absent.
    pub(crate) get: fn(&M) -> Option<String>,
    /// `None`: the text is no value of the field's type.
    pub(crate) set: fn(&mut M, &str) -> Option<()>,
}

/// A setting of data sources. Flags, validation, updates and the console's form derive from it.
#[derive(Debug)]
pub struct ConnectionSetting {
    /// The setting's field in [`Connection`]; of a secret, its field in requests.
    pub name: &'static str,
    /// The type of its value.
    pub value_type: SettingType,
    /// The values of a choice.
    pub choices: &'static [&'static str],
    /// The least and the greatest value of a number.
    pub range: (u32, u32),
    /// The kinds that have it.
    pub kinds: &'static [DataSourceKind],
    /// The kinds for which forms insist on a value, where the setting applies.
    pub required_for: &'static [DataSourceKind],
    /// The setting applies only while this other setting has one of the values. Without values it applies while the
    /// other is not empty, and is removed with it.
    pub depends_on: Option<(&'static str, &'static [&'static str])>,
    /// The kinds for which it applies whatever `depends_on` says.
    pub independent_for: &'static [DataSourceKind],
    /// The setting's value names a data source of this kind.
    pub refers_to: Option<DataSourceKind>,
    /// The default, where that differs by kind.
    pub kind_default: Option<fn(DataSourceKind) -> String>,
    /// The setting's name in forms and tables, in English and Chinese.
    pub label: [&'static str; 2],
    /// The setting's help in English and Chinese.
    pub help: [&'static str; 2],
    /// The setting's long flag and the name of the flag's value; `None` for the password, which has several flags.
    pub flag: Option<(&'static str, &'static str)>,
    /// The heading under which `--help` lists the flag.
    pub heading: Option<&'static str>,
    /// The default as `--help` states it.
    pub default_note: Option<&'static str>,
    /// Whether a value may begin with a hyphen.
    pub allows_hyphen: bool,
    /// `None`: it is a secret.
    pub(crate) field: Option<Accessor<Connection>>,
    /// `None`: it cannot be changed.
    pub(crate) update: Option<Accessor<UpdateDataSourceRequest>>,
}

impl ConnectionSetting {
    /// Finds a setting by its name.
    pub fn named(name: &str) -> Option<&'static Self> {
        CONNECTION_SETTINGS.iter().find(|setting| setting.name == name)
    }

    /// Whether the setting is sealed and travels beside the connection.
    pub fn is_secret(&self) -> bool {
        self.field.is_none()
    }

    /// Whether the setting can be changed in a stored data source.
    pub fn is_changeable(&self) -> bool {
        self.update.is_some()
    }

    /// Whether a kind has it. The unspecified kind is MySQL.
    pub fn belongs_to(&self, kind: DataSourceKind) -> bool {
        self.kinds.contains(&match kind {
            DataSourceKind::Unspecified => DataSourceKind::Mysql,
            kind => kind,
        })
    }

    /// The value that a new connection of a kind has unless another is named.
    pub fn default_for(&self, kind: DataSourceKind) -> String {
        self.kind_default.map(|of| of(kind)).unwrap_or_default()
    }

    /// The setting's value in a connection; empty if it is not set, and of a secret.
    pub fn get(&self, connection: &Connection) -> String {
        let field = self.field.as_ref();
        field.and_then(|f| (f.get)(connection)).unwrap_or_default()
    }

    /// Sets it in a connection. Returns false for a secret, and for a text that is no value of its type.
    pub fn set(&self, connection: &mut Connection, text: &str) -> bool {
        let field = self.field.as_ref();
        field.and_then(|f| (f.set)(connection, text)).is_some()
    }

    /// Sets it in an update. Returns false if it cannot be changed, and for a text that is no value of its type.
    pub fn set_in_update(&self, request: &mut UpdateDataSourceRequest, text: &str) -> bool {
        let field = self.update.as_ref();
        field.and_then(|f| (f.set)(request, text)).is_some()
    }

    /// The feature level that one of its values needs.
    pub(crate) fn level_of(&self, text: &str) -> u32 {
        let mut alone = Connection::default();
        self.set(&mut alone, text);
        alone.feature_level()
    }

    /// The lowest feature level at which it can be set, as `datasource.proto` states it.
    pub fn feature_level(&self) -> u32 {
        match self.depends_on.and_then(|(name, _)| Self::named(name)) {
            Some(owner) if self.is_secret() => owner.feature_level(),
            _ => self.level_of(self.choices.first().copied().unwrap_or("1")),
        }
    }

    /// The setting as the form of one kind offers it.
    pub fn descriptor(&self, kind: DataSourceKind) -> SettingDescriptor {
        let localized = |[en, zh]: [&str; 2]| LocalizedText {
            en: en.to_owned(),
            zh: zh.to_owned(),
        };
        let choice = |value: &&str| SettingChoice {
            value: (*value).to_owned(),
            help: String::new(),
        };
        let dependency = self.depends_on.filter(|_| !self.independent_for.contains(&kind));
        let (depends_on, values) = dependency.unwrap_or(("", &[]));
        SettingDescriptor {
            key: self.name.to_owned(),
            value_type: self.value_type as i32,
            label: Some(localized(self.label)),
            help: Some(localized(self.help)),
            choices: self.choices.iter().map(choice).collect(),
            least: self.range.0.into(),
            most: self.range.1.into(),
            default_value: self.default_for(kind),
            changeable: self.is_changeable(),
            required: self.required_for.contains(&kind),
            secret: self.is_secret(),
            feature_level: self.feature_level(),
            depends_on: depends_on.to_owned(),
            depends_on_values: values.iter().map(|value| (*value).to_owned()).collect(),
            refers_to: self.refers_to.map_or("", DataSourceKind::name).to_owned(),
            ..Default::default()
        }
    }
}

impl Connection {
    fn misplaced(&self) -> Option<&'static ConnectionSetting> {
        let kind = self.kind();
        CONNECTION_SETTINGS.iter().find(|setting| {
            let value = setting.get(self);
            !setting.belongs_to(kind) && !value.is_empty() && value != setting.default_for(kind)
        })
    }

    /// The name of the first setting that is given although this kind does not have it.
    pub fn misplaced_setting(&self) -> Option<&'static str> {
        self.misplaced().map(|setting| setting.name)
    }

    /// Checks that this kind has every setting that is given.
    ///
    /// # Errors
    /// The first setting that it does not have, and the kinds that have it.
    pub fn check_settings(&self) -> Result<(), String> {
        let Some(setting) = self.misplaced() else {
            return Ok(());
        };
        let names: Vec<&str> = setting.kinds.iter().map(|kind| kind.name()).collect();
        let owners = match names.split_last() {
            Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
            _ => names.concat(),
        };
        Err(format!(
            "{}: {} does not take it, only {owners}; leave it out",
            setting.name,
            self.kind().name()
        ))
    }

    /// Takes over the settings that an update names, except secrets.
    pub fn apply(&mut self, request: &UpdateDataSourceRequest) {
        for setting in CONNECTION_SETTINGS {
            let Some(text) = setting.update.as_ref().and_then(|field| (field.get)(request)) else {
                continue;
            };
            setting.set(self, &text);
            if !text.is_empty() {
                continue;
            }
            // Dependent settings are declared later, so a value that the update gives them is set afterwards.
            for dependent in CONNECTION_SETTINGS {
                if matches!(dependent.depends_on, Some((name, [])) if name == setting.name) {
                    dependent.set(self, "");
                }
            }
        }
    }
}
