//! The error that crosses connector traits.

use std::{error::Error as StdError, fmt, sync::OnceLock, time::Duration};

use oms_types::{Disposition, ErrorCode, ErrorFields};

use crate::{TableName, UnknownErrors};

/// An error with a public error code and a message for users.
///
/// The detail names the object (table, statement kind, position) and never holds row values or secrets, because it is
/// logged and shown in the API. Row values that a user asked for are returned in results, not in failures.
#[derive(Debug)]
pub struct Failure {
    code: ErrorCode,
    detail: String,
    source: Option<Box<dyn StdError + Send + Sync>>,
    lasting: Duration,
    subject: Option<Box<FailureSubject>>,
}

/// The table and the fields that a failure concerns. Boxed, because every result on the data path has room for a
/// failure.
#[derive(Debug, Default)]
struct FailureSubject {
    /// The table that replication could continue without.
    table: Option<TableName>,
    fields: ErrorFields,
    /// The context of [`Failure::in_batch`].
    batch: String,
    /// See [`Failure::is_unclassified`].
    is_unclassified: bool,
    /// Whether this unclassified failure is retried. The first caller that asks has it counted.
    is_retried: OnceLock<bool>,
}

impl Failure {
    /// A failure with its code and the detail that makes it actionable.
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        Self {
            code,
            detail: detail.into(),
            source: None,
            lasting: Duration::ZERO,
            subject: None,
        }
    }

    /// Attributes it to one table, named as at the source: replication could continue without that table.
    pub fn of_table(mut self, table: &TableName) -> Self {
        self.subject.get_or_insert_default().table = Some(table.clone());
        self.about_table(table)
    }

    /// The table of [`Failure::of_table`].
    pub fn table(&self) -> Option<&TableName> {
        self.subject.as_ref()?.table.as_ref()
    }

    /// Names the table for users, as at the source. Unlike [`Failure::of_table`], it does not let the table be parked.
    pub fn about_table(mut self, table: &TableName) -> Self {
        let fields = self.fields_mut();
        fields.database.clone_from(&table.database);
        fields.table.clone_from(&table.table);
        self
    }

    /// Whether [`Failure::about_table`] or [`Failure::of_table`] has named this table.
    pub fn is_about(&self, table: &TableName) -> bool {
        self.subject.as_ref().is_some_and(|subject| {
            subject.fields.database == table.database && subject.fields.table == table.table
        })
    }

    /// Names the column.
    pub fn about_column(mut self, column: &str) -> Self {
        column.clone_into(&mut self.fields_mut().column);
        self
    }

    /// Names the position in the source's log, in the source's notation.
    pub fn at_position(mut self, position: impl fmt::Display) -> Self {
        self.fields_mut().position = position.to_string();
        self
    }

    /// Adds the database server's error. The caller has removed row values from the text.
    pub fn with_server_error(mut self, code: impl fmt::Display, message: &str) -> Self {
        let fields = self.fields_mut();
        fields.server_code = code.to_string();
        message.clone_into(&mut fields.server_message);
        self
    }

    /// Takes the fields of the failure that this one rewords or wraps, in place of its own.
    pub fn with_fields_of(mut self, other: &Self) -> Self {
        if let Some(subject) = &other.subject {
            self.fields_mut().clone_from(&subject.fields);
        }
        self
    }

    /// The failure's table, column, position and server error, as far as they are known.
    pub fn fields(&self) -> ErrorFields {
        let subject = self.subject.as_ref();
        subject.map(|subject| subject.fields.clone()).unwrap_or_default()
    }

    fn fields_mut(&mut self) -> &mut ErrorFields {
        &mut self.subject.get_or_insert_default().fields
    }

    /// Says for how long it had lasted already when it was noticed: for example since when nothing had been heard.
    pub fn lasting_for(mut self, time: Duration) -> Self {
        self.lasting = time;
        self
    }

    /// For how long it had lasted already when it was noticed; zero unless known.
    pub fn lasting(&self) -> Duration {
        self.lasting
    }

    /// Adds the error that caused it. A failure without fields takes those of a cause that is a failure.
    pub fn with_source(mut self, source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        let source: Box<dyn StdError + Send + Sync> = source.into();
        if self.subject.is_none()
            && let Some(cause) = source.downcast_ref::<Self>()
        {
            self = self.with_fields_of(cause);
        }
        self.source = Some(source);
        self
    }

    /// Prefixes the detail with context, for example the table that was being worked on. A prefix that it already has
    /// is not repeated.
    pub fn context(mut self, context: impl fmt::Display) -> Self {
        let prefix = format!("{context}: ");
        if !self.detail.starts_with(&prefix) {
            self.detail.insert_str(0, &prefix);
        }
        self
    }

    /// Whether the database server has answered with this error number or SQLSTATE.
    pub fn is_server_error(&self, code: impl fmt::Display) -> bool {
        self.fields().server_code == code.to_string()
    }

    /// [`Failure::context`] for the transactions that were being written.
    pub fn in_batch(mut self, batch: String) -> Self {
        self = self.context(&batch);
        self.subject.get_or_insert_default().batch = batch + ": ";
        self
    }

    /// Undoes [`Failure::in_batch`].
    pub fn without_batch(mut self) -> Self {
        if let Some(subject) = &self.subject {
            self.detail = self.detail.replacen(&subject.batch, "", 1);
        }
        self
    }

    /// The failure's public code.
    pub fn code(&self) -> ErrorCode {
        self.code
    }

    /// The detail.
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// Everything but the code: title, detail and causes, for places that show the code beside it.
    pub fn text(&self) -> String {
        let whole = self.to_string();
        let code = format!("{} ", self.code);
        whole.strip_prefix(&code).map_or(whole.clone(), str::to_owned)
    }

    /// How a component must react to it.
    pub fn disposition(&self) -> Disposition {
        self.code.disposition()
    }

    /// Whether trying again may help without anybody doing anything.
    pub fn is_transient(&self) -> bool {
        self.disposition() == Disposition::Retry || self.has_retries_left()
    }

    fn has_retries_left(&self) -> bool {
        let Some(subject) = self.subject.as_ref().filter(|subject| subject.is_unclassified) else {
            return false;
        };
        if UnknownErrors::is_in_scope() {
            let admit = || UnknownErrors::admit(&subject.fields.server_code);
            return *subject.is_retried.get_or_init(admit);
        }
        subject.is_retried.get() == Some(&true)
    }

    /// Whether a server has refused a login because it, or the account, has too many connections.
    pub fn is_connection_limit(&self) -> bool {
        // Three numbers of the MySQL family, and PostgreSQL's SQLSTATE.
        ["1040", "1203", "1226", "53300"].contains(&self.fields().server_code.as_str())
    }

    /// Sets [`Failure::is_unclassified`].
    pub fn unclassified(mut self, is_unclassified: bool) -> Self {
        self.subject.get_or_insert_default().is_unclassified = is_unclassified;
        self
    }

    /// Whether the failure is a server's error that is known neither as transient nor as permanent. See
    /// [`UnknownErrors`].
    pub fn is_unclassified(&self) -> bool {
        self.subject
            .as_ref()
            .is_some_and(|subject| subject.is_unclassified)
    }

    /// Whether a newer owner exists.
    pub fn is_fenced(&self) -> bool {
        self.disposition() == Disposition::Fenced
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.code, self.code.title(), self.detail)?;
        let mut cause = self.source.as_deref().map(|e| e as &dyn StdError);
        while let Some(error) = cause {
            let text = error.to_string();
            if !self.detail.contains(&text) {
                write!(f, ": {text}")?;
            }
            cause = error.source();
        }
        Ok(())
    }
}

impl StdError for Failure {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.source.as_deref().map(|e| e as _)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_about_the_table_of_its_fields_not_of_its_text() {
        let named = TableName::new("d", "t");
        let quoted = TableName::new("d", "u");
        let failure = Failure::new(oms_types::codes::api::INTERNAL, quoted.to_string()).about_table(&named);

        assert!(failure.is_about(&named));
        assert!(!failure.is_about(&quoted));
    }

    #[test]
    fn fields_pass_through_contexts_and_wrappers() {
        let code = oms_types::codes::api::INTERNAL;
        let cause = Failure::new(code, "refused")
            .with_server_error(1406, "too long")
            .about_column("c")
            .context("insert")
            .of_table(&TableName::new("d", "t"))
            .at_position("0-1-7");
        let fields = cause.fields();
        assert_eq!(
            [
                &fields.table,
                &fields.column,
                &fields.position,
                &fields.server_code
            ],
            ["t", "c", "0-1-7", "1406"]
        );
        let wrapper = Failure::new(code, "outer").with_source(cause);
        assert_eq!(wrapper.fields(), fields);
        assert_eq!(wrapper.table(), None, "only `of_table` lets a table be parked");
    }

    #[test]
    fn words_are_put_in_front_once() {
        let failure = Failure::new(oms_types::codes::api::INTERNAL, "`t`: no such column");
        let failure = failure.context("`t`").context("`t`").context("source");
        assert_eq!(failure.detail(), "source: `t`: no such column");
        let failure = Failure::new(oms_types::codes::api::INTERNAL, "`tt`: words").context("`t`");
        assert_eq!(failure.detail(), "`t`: `tt`: words");
    }
}
