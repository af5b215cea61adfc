//! Converts or rejects tables whose storage engine is not InnoDB.

use oms_core::{StorageEngineClass, codes};

use super::{report::ConversionReport, table::ConversionContext};
use crate::{Flavor, IndexDefinition, IndexKind, IndexPart, IndexPartKey, TableDefinition, syntax};

/// Makes a table whose columns and keys are converted a transactional one, or refuses its engine.
pub(super) fn convert(
    work: &ConversionContext<'_>,
    new: &mut TableDefinition,
    report: &mut ConversionReport,
) {
    let Some(engine) = work.table.options.engine.as_deref() else {
        return;
    };
    match StorageEngineClass::of(engine) {
        StorageEngineClass::Transactional => {}
        StorageEngineClass::Unsupported => report.refuse(
            codes::schema::ENGINE_NOT_SUPPORTED,
            format!("the engine is {engine}"),
        ),
        StorageEngineClass::TableLocks => {
            let to = new.options.engine.as_deref().unwrap_or("OceanBase's own");
            report.changed("table", "engine; the table becomes transactional", engine, to);
            for index in new.indexes.iter().filter(|i| i.kind == IndexKind::FullText) {
                report.weakened(
                    &format!("key {}", syntax::identifier(&index.name)),
                    "full-text search; stopwords, shortest word and ranking are those of the engine",
                    engine,
                    to,
                );
            }
            auto_increment(work, new, report);
        }
    }
}

/// MyISAM and Aria count an AUTO_INCREMENT column that is first in no key per value of the columns before it.
fn auto_increment(work: &ConversionContext<'_>, new: &mut TableDefinition, report: &mut ConversionReport) {
    let Some(column) = new.columns.iter().find(|c| c.auto_increment) else {
        return;
    };
    let name = column.name.clone();
    let leads = |index: &IndexDefinition| {
        let first = index.parts.first().map(|part| &part.key);
        matches!(first, Some(IndexPartKey::Column(first)) if first.eq_ignore_ascii_case(&name))
    };
    if new.indexes.iter().any(leads) {
        return;
    }
    let label = format!("column {}", syntax::identifier(&name));
    report.weakened(
        &label,
        "AUTO_INCREMENT of new rows",
        "one counter per value of the key's columns before it",
        "one counter for the table",
    );
    if work.destination.flavor == Flavor::OceanBase {
        return;
    }
    let mut key = "auto_increment_key".to_owned();
    while new.indexes.iter().any(|i| i.name.eq_ignore_ascii_case(&key)) {
        key.push('_');
    }
    let added = format!("KEY {}", syntax::identifier(&key));
    report.changed(
        &label,
        "InnoDB needs a key that begins with it",
        "no such key",
        added,
    );
    new.indexes.push(IndexDefinition {
        kind: IndexKind::Plain,
        name: key,
        parts: vec![IndexPart::column(name)],
        algorithm: None,
        key_block_size: None,
        parser: None,
        comment: String::new(),
        invisible: false,
    });
}
