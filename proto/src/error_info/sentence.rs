//! Renders an error as one sentence and its detail.
//!
//! A message is `title: context: … : reason`. The sentence has the title, the fields and the reason. Contexts that locate the
//! error inside the applier go to the detail. Anything that is not recognised stays in the sentence, so nothing is lost.

use oms_sql::quote_identifier;
use oms_types::{ErrorCode, codes};

use crate::v1::{ErrorInfo, FailureFields, FailureReport, LocalizedText};

impl ErrorInfo {
    /// The error as one sentence in each language, with its fields and the detail that the sentence leaves out.
    pub fn report(&self) -> FailureReport {
        let parts = SentenceParts::of(self);
        let mut en = parts.english();
        if parts.title.is_some()
            && let Some(first) = en.get_mut(..1)
        {
            first.make_ascii_uppercase();
        }
        let mut zh = parts.chinese();
        // A reason may end with a statement that users copy.
        if parts.reason.is_empty() && !en.is_empty() {
            en.push('.');
            zh.push('。');
        }
        FailureReport {
            code: self.code.clone(),
            fields: self.fields.as_deref().cloned(),
            sentence: Some(LocalizedText { en, zh }),
            detail: parts.detail.join(", "),
        }
    }

    /// The English sentence of [`ErrorInfo::report`] as a clause, for use after a code or a colon.
    pub fn summary(&self) -> String {
        SentenceParts::of(self).english()
    }
}

struct SentenceParts {
    /// In English and in Chinese. `None`: the code is not in this release's catalogue.
    title: Option<(String, String)>,
    /// Quoted as in messages.
    table: String,
    fields: FailureFields,
    reason: String,
    detail: Vec<String>,
}

impl SentenceParts {
    fn of(error: &ErrorInfo) -> Self {
        let fields = error.fields.as_deref().cloned().unwrap_or_default();
        let code = ErrorCode::find(&error.code);
        let untitled = code.and_then(|code| without_title(&error.message, code));
        let is_end_known = untitled.is_some() || !fields.end.is_empty();
        let message = without_position(untitled.unwrap_or(&error.message), &fields.position);

        let mut table = match fields.table.is_empty() {
            true => String::new(),
            false => format!(
                "{}.{}",
                quote_identifier(&fields.database),
                quote_identifier(&fields.table)
            ),
        };
        let mut detail = Vec::new();
        let mut reason = message.as_str();
        loop {
            let (context, rest) = reason.split_once(": ").unwrap_or((reason, ""));
            if is_table_name(context) && (table.is_empty() || context == table) {
                context.clone_into(&mut table);
            } else if is_table_name(context) || is_internal(context, !table.is_empty()) {
                detail.push(context.to_owned());
            } else {
                break;
            }
            reason = rest;
        }
        Self {
            title: code.map(|code| titles(code, is_end_known)),
            table,
            fields,
            reason: reason.to_owned(),
            detail,
        }
    }

    /// The fields that the reason does not name, each after its label.
    fn subjects(&self, labels: [&str; 3]) -> Vec<String> {
        let FailureFields { column, position, .. } = &self.fields;
        let spellings = [
            format!("column {column}"),
            format!("'{column}'"),
            format!("\"{column}\""),
            quote_identifier(column),
        ];
        let column = match column.is_empty() || spellings.iter().any(|s| self.reason.contains(s.as_str())) {
            true => String::new(),
            false => quote_identifier(column),
        };
        labels
            .into_iter()
            .zip([self.table.as_str(), column.as_str(), position.as_str()])
            .filter(|(_, value)| !value.is_empty() && !self.reason.contains(*value))
            .map(|(label, value)| format!("{label} {value}"))
            .collect()
    }

    fn english(&self) -> String {
        let mut text = self.title.as_ref().map(|(en, _)| en.clone()).unwrap_or_default();
        let subjects = self.subjects(["table", "column", "position"]).join(", ");
        if !subjects.is_empty() {
            text = format!("{text} ({subjects})").trim_start().to_owned();
        }
        joined(text, ": ", &self.reason)
    }

    fn chinese(&self) -> String {
        let mut text = self.title.as_ref().map(|(_, zh)| zh.clone()).unwrap_or_default();
        let subjects = self.subjects(["表", "列", "位点"]).join("，");
        if !subjects.is_empty() {
            text = format!("{text}（{subjects}）");
        }
        let number = &self.fields.server_code;
        let reason = self
            .reason
            .replacen(&format!("error {number} ("), &format!("数据库错误 {number} ("), 1);
        joined(text, "：", &reason)
    }
}

fn joined(text: String, separator: &str, reason: &str) -> String {
    match text.is_empty() || reason.is_empty() {
        true => text + reason,
        false => text + separator + reason,
    }
}

/// A data source is tested before it is an end of any project, and fails with the source's codes whatever it will be.
fn titles(code: ErrorCode, is_end_known: bool) -> (String, String) {
    let of_connection = [
        codes::src::UNREACHABLE,
        codes::src::ACCESS_DENIED,
        codes::src::TLS_REQUIRED,
        codes::src::CERTIFICATE_REFUSED,
    ];
    match !is_end_known && of_connection.contains(&code) {
        true => (
            code.title().replace("the source", "the database"),
            code.title_zh().replace("源端", "数据库"),
        ),
        false => (code.title().to_owned(), code.title_zh().to_owned()),
    }
}

fn without_title(message: &str, code: ErrorCode) -> Option<&str> {
    message.strip_prefix(code.title())?.strip_prefix(": ")
}

fn without_position(message: &str, position: &str) -> String {
    if position.is_empty() {
        return message.to_owned();
    }
    let phrases = [
        format!(" (GTID {position})"),
        format!(" (after {position})"),
        format!(", ending at {position}"),
        format!(", the last ending at {position}"),
    ];
    phrases.iter().fold(message.to_owned(), |text, phrase| {
        text.replace(&format!("{phrase}: "), ": ")
    })
}

fn is_table_name(context: &str) -> bool {
    let names = context
        .strip_prefix('`')
        .and_then(|inner| inner.strip_suffix('`'));
    names
        .and_then(|inner| inner.split_once("`.`"))
        .is_some_and(|(database, table)| !database.contains('`') && !table.contains('`'))
}

/// Whether a context only locates the error inside the applier, or repeats what the title and the table say.
fn is_internal(context: &str, has_table: bool) -> bool {
    let is_numbered = |noun: &str| {
        context
            .strip_prefix(noun)
            .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
    };
    ["lane ", "transaction ", "transactions "]
        .into_iter()
        .any(is_numbered)
        || ["insert", "update", "delete", "replace", "load"].contains(&context)
        || context.ends_with(" of the batch")
        || context.ends_with(" were expected")
        || (has_table
            && context.starts_with(char::is_uppercase)
            && context.ends_with('`')
            && context.contains(" in database `"))
}
