//! The values of the setting `require_login`.

use serde::{Deserialize, Serialize};

/// Who needs an identity while the cluster has no user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "SettingValue", into = "SettingValue")]
pub enum LoginRequirement {
    /// `false`.
    Nobody,
    /// `"others"`: everybody but the node's own account, root, and clients with the cluster's credentials.
    Others,
    /// `true`.
    Everybody,
}

/// The value as it is written. The environment gives all values as text.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "require_login is true, false or \"others\"")]
enum SettingValue {
    Flag(bool),
    Text(String),
}

impl TryFrom<SettingValue> for LoginRequirement {
    type Error = String;

    fn try_from(value: SettingValue) -> Result<Self, String> {
        let text = match value {
            SettingValue::Flag(flag) => flag.to_string(),
            SettingValue::Text(text) => text,
        };
        match text.to_ascii_lowercase().as_str() {
            "false" => Ok(Self::Nobody),
            "others" => Ok(Self::Others),
            "true" => Ok(Self::Everybody),
            _ => Err(format!(
                "require_login is true, false or \"others\", not {text:?}"
            )),
        }
    }
}

impl From<LoginRequirement> for SettingValue {
    fn from(requirement: LoginRequirement) -> Self {
        match requirement {
            LoginRequirement::Nobody => Self::Flag(false),
            LoginRequirement::Others => Self::Text("others".to_owned()),
            LoginRequirement::Everybody => Self::Flag(true),
        }
    }
}
