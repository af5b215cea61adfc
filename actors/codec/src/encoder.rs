//! Encodes changes as messages in the configured format.

use oms_core::Row;

use crate::{
    Change, ChangeMetadata, CodecError, Format, MessageSettings, TablePlan, debezium3,
    format::{EnvelopeInput, RowImages, canal, dataworks, debezium, default, maxwell, shareplex, upstream},
    settings::UpstreamTool,
};

/// Whether encoding a change produced a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum EncodeOutcome {
    /// The message was appended.
    Message,
    /// The format has no message for this change: DDL in the Debezium family and in Maxwell's own dialect, two statements
    /// in DataWorks, heartbeats in the tools' own dialects.
    Nothing,
}

/// Writes messages of one format.
#[derive(Clone, Debug)]
pub struct Encoder {
    settings: MessageSettings,
}

impl Encoder {
    /// An encoder with these settings.
    ///
    /// # Errors
    /// What [`MessageSettings::check`] finds.
    pub fn new(settings: MessageSettings) -> Result<Self, CodecError> {
        settings.check()?;
        Ok(Self { settings })
    }

    /// The settings, which the tables' plans must share.
    pub fn settings(&self) -> &MessageSettings {
        &self.settings
    }

    /// Appends a change's message to `out`. The same input gives the same bytes.
    ///
    /// # Errors
    /// A value that its column's type does not have. `out` is then as it was.
    pub fn encode(
        &self,
        change: &Change<'_>,
        metadata: &ChangeMetadata<'_>,
        out: &mut Vec<u8>,
    ) -> Result<EncodeOutcome, CodecError> {
        if matches!(change, Change::Truncate { .. }) && !self.settings.has_truncate_event() {
            return Ok(EncodeOutcome::Nothing);
        }
        let before = out.len();
        let input = EnvelopeInput {
            settings: &self.settings,
            metadata,
            change,
        };
        let done = match (self.settings.tool(), self.settings.format) {
            _ if self.settings.is_debezium_3() => debezium3::value(&input, out),
            (Some(UpstreamTool::Debezium), _) => upstream::debezium(&input, out),
            (Some(UpstreamTool::Canal), _) => upstream::canal(&input, out),
            (Some(UpstreamTool::Maxwell), _) => upstream::maxwell(&input, out),
            (None, Format::Default | Format::DefaultWithSchema) => default(&input, out),
            (None, Format::Canal) => canal(&input, out),
            (None, Format::DataworksV2) => dataworks(&input, out),
            (None, Format::Shareplex) => shareplex(&input, out),
            (None, Format::Debezium | Format::DebeziumFlatten | Format::DebeziumSmt) => debezium(&input, out),
            (None, Format::Maxwell) => maxwell(&input, out),
        };
        if done.is_err() {
            out.truncate(before);
        }
        done
    }

    /// Whether the format has messages for DDL.
    pub fn has_ddl(&self) -> bool {
        self.settings.has_ddl()
    }

    /// Whether messages may depend on [`ChangeMetadata::transaction`] and [`ChangeMetadata::unique_id`].
    pub fn names_transactions(&self) -> bool {
        self.settings.tool().is_some() || !self.settings.format.is_debezium()
    }

    /// Whether messages depend on [`ChangeMetadata::last`].
    pub fn marks_last(&self) -> bool {
        self.settings.tool() == Some(UpstreamTool::Maxwell)
    }

    /// The columns of a change that the log does not carry, for the header [`Encoder::UNCHANGED_HEADER`]: `null` in
    /// the message then does not mean NULL.
    pub fn unchanged<'a>(&self, change: &Change<'a>) -> Vec<&'a str> {
        let Some(images) = RowImages::from_change(change) else {
            return Vec::new();
        };
        // Debezium's consumers know that a delete from PostgreSQL may have only its key.
        let is_postgres = self.settings.db_type == crate::DbType::Postgresql;
        if is_postgres && self.settings.is_debezium_3() && images.after.is_none() {
            return Vec::new();
        }
        images
            .latest()
            .filter(|row| row.is_partial() || row.len() < images.table.columns.len())
            .map_or_else(Vec::new, |row| absent_columns(images.table, row))
    }

    /// The columns whose values the message's schema cannot hold, so that it has others: for the header
    /// [`Encoder::REPLACED_HEADER`].
    pub fn replaced<'a>(&self, change: &Change<'a>) -> Vec<&'a str> {
        let Some((table, row)) =
            RowImages::from_change(change).and_then(|images| Some((images.table, images.latest()?)))
        else {
            return Vec::new();
        };
        let may_replace = match self.settings.db_type {
            crate::DbType::Postgresql => table.fits_schema || self.settings.is_debezium_3(),
            _ => table.fits_schema && table.tool.is_none(),
        };
        if !may_replace {
            return Vec::new();
        }
        let replaced = table.sent().filter(|c| match table.mappings.get(c.index) {
            Some(mapping) => mapping.replaces(row.get(c.index)),
            None => crate::value::is_replaced(table, c, row.get(c.index)),
        });
        replaced.map(|c| c.column.name.as_str()).collect()
    }

    /// Name of the header that lists the columns of [`Encoder::replaced`], separated by commas.
    pub const REPLACED_HEADER: &'static str = "oms-replaced-columns";

    /// Name of the header that lists the columns of [`Encoder::unchanged`], separated by commas.
    pub const UNCHANGED_HEADER: &'static str = "oms-unchanged-columns";
}

fn absent_columns<'a>(table: &'a TablePlan, row: &Row) -> Vec<&'a str> {
    table
        .sent()
        .filter(|c| row.get(c.index).is_absent())
        .map(|c| c.column.name.as_str())
        .collect()
}
