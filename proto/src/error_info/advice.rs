//! The advice for an error, with the real names of its project and table.

use oms_types::{Disposition, ErrorCode, codes};

use crate::v1::{ErrorInfo, LocalizedText};

/// Codes that say where work has stopped. Their message names the code of the cause.
const WRAPPERS: [ErrorCode; 3] = [
    codes::api::ADDITION_FAILED,
    codes::apply::DDL_UNDECIDED,
    codes::apply::TABLE_NOT_STREAMING,
];
/// The codes whose advice refers to their message.
const EXPLAINED_BY_MESSAGE: [ErrorCode; 8] = [
    codes::api::WRONG_STATE,
    codes::cluster::NO_SUITABLE_NODE,
    codes::dst::STATEMENT_FAILED,
    codes::filter::NOT_USABLE,
    codes::hbase::REFUSED,
    codes::message::BROKER_REFUSED,
    codes::src::STATEMENT_FAILED,
    codes::store::CORRUPT,
];

impl ErrorInfo {
    /// The advice for the error; `None` if its code is unknown. `project` is a name or an id, or empty if it is not
    /// known.
    ///
    /// For a wrapping code, the advice of the cause comes first and the wrapper's says how to continue.
    pub fn advice(&self, project: &str) -> Option<LocalizedText> {
        let code = ErrorCode::find(&self.code)?;
        let chain: Vec<ErrorCode> = self.cause(code).into_iter().chain([code]).collect();
        Some(self.advice_of(&chain, project))
    }

    /// Like [`ErrorInfo::advice`], but where a wrapped cause has advice, the wrapper's is left out. It is for places
    /// that show the project's actions, which say how to continue.
    pub fn cause_advice(&self, project: &str) -> Option<LocalizedText> {
        let code = ErrorCode::find(&self.code)?;
        Some(self.advice_of(&[self.cause(code).unwrap_or(code)], project))
    }

    fn advice_of(&self, chain: &[ErrorCode], project: &str) -> LocalizedText {
        let en: Vec<&str> = chain.iter().map(|code| code.action()).collect();
        let zh: String = chain.iter().map(|code| code.action_zh()).collect();
        // The advice of a cycle is about another project.
        let project = if chain == [codes::api::REPLICATION_CYCLE] {
            ""
        } else {
            project
        };
        LocalizedText {
            en: self.with_names(&en.join(" "), project),
            zh: self.with_names(&zh, project),
        }
    }

    /// The wrapped code, if its advice removes the cause. Its commands for a stopped project would be refused here.
    fn cause(&self, code: ErrorCode) -> Option<ErrorCode> {
        if !WRAPPERS.contains(&code) {
            return None;
        }
        let inner = self
            .message
            .split(|c: char| !c.is_ascii_alphanumeric() && c != '-')
            .filter(|word| word.starts_with("OMS-"))
            .filter_map(ErrorCode::find)
            .find(|inner| !WRAPPERS.contains(inner))?;
        let action = inner.action();
        let is_actionable = inner.disposition() == Disposition::StopAndAsk
            && !EXPLAINED_BY_MESSAGE.contains(&inner)
            && !action.contains("omsnode project");
        is_actionable.then_some(inner)
    }

    fn with_names(&self, advice: &str, project: &str) -> String {
        let advice = with_project(advice, project);
        // Other names need the quoting of the command that takes them.
        let is_plain = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
        match self.fields.as_deref() {
            Some(fields) if is_plain(&fields.database) && is_plain(&fields.table) => {
                advice.replace("DB.TABLE", &format!("{}.{}", fields.database, fields.table))
            }
            _ => advice,
        }
    }
}

/// Puts a project's name, quoted for a shell, in place of the word `PROJECT` in advice. An empty name changes nothing.
pub fn with_project(advice: &str, project: &str) -> String {
    if project.is_empty() {
        return advice.to_owned();
    }
    let word = shell_word(project);
    advice
        .replace(" PROJECT`", &format!(" {word}`"))
        .replace(" PROJECT ", &format!(" {word} "))
}

fn shell_word(word: &str) -> String {
    match word.chars().all(|c| c.is_alphanumeric() || "_-.".contains(c)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
