//! Fits indexes to the destination's maximum key length.

use super::{report::ConversionReport, table::ConversionContext};
use crate::{
    DataType, Flavor, IndexDefinition, IndexKind, IndexPart, IndexPartKey, TableDefinition,
    difference::capacity::character_bytes,
};

/// Most bytes of a key: InnoDB's with rows that are DYNAMIC, as they are unless something else is said.
fn longest(flavor: Flavor) -> u64 {
    match flavor {
        Flavor::OceanBase => 16_384,
        Flavor::MySql | Flavor::MariaDb => 3_072,
    }
}

/// Bytes of a character of a column of texts, 1 of one of bytes; `None`: its values are short.
fn unit(
    work: &ConversionContext<'_>,
    converted: &TableDefinition,
    part: &IndexPart,
) -> Option<(u64, Option<u32>)> {
    let IndexPartKey::Column(name) = &part.key else {
        return None;
    };
    let column = converted.column(name)?;
    let default = |charset: &str| {
        let known = work.destination.default_collation(charset);
        known.map_or_else(|| format!("{charset}_general_ci"), str::to_owned)
    };
    let of_text = || character_bytes(&converted.column_charset(column, &default).0);
    match column.ty {
        DataType::Char(length) | DataType::VarChar(length) => Some((of_text(), Some(length))),
        DataType::Binary(length) | DataType::VarBinary(length) => Some((1, Some(length))),
        DataType::Text(_) => Some((of_text(), None)),
        DataType::Blob(_) => Some((1, None)),
        _ => None,
    }
}

/// Shortens what a key that only serves to find rows has of its longest columns; one that restricts rows cannot be
/// shortened.
pub(super) fn fit(
    work: &ConversionContext<'_>,
    new: &mut IndexDefinition,
    converted: &TableDefinition,
    label: &str,
    report: &mut ConversionReport,
) {
    if matches!(new.kind, IndexKind::FullText | IndexKind::Spatial) {
        return;
    }
    let most = longest(work.destination.flavor);
    // Numbers and times have 8 bytes at most, DECIMAL has 30.
    let lengths: Vec<(u64, u64)> = new
        .parts
        .iter()
        .map(|part| match unit(work, converted, part) {
            None => (0, 8),
            Some((bytes, length)) => {
                let characters = part.prefix.or(length).unwrap_or(0);
                (bytes, u64::from(characters))
            }
        })
        .collect();
    let bytes_of = |(bytes, count): &(u64, u64)| if *bytes == 0 { *count } else { bytes * count };
    let total: u64 = lengths.iter().map(bytes_of).sum();
    if total <= most {
        return;
    }
    if new.is_unique() {
        if work.destination.supports.unique_over_large && new.kind != IndexKind::Primary {
            return;
        }
        report.refuse_construct(format!(
            "{label} has up to {total} bytes and the destination takes {most}: shorten its columns, leave the key out, or \
             choose a character set with fewer bytes (`schema.charsets`)"
        ));
        return;
    }
    let texts = lengths.iter().filter(|(bytes, _)| *bytes > 0).count() as u64;
    let fixed: u64 = lengths
        .iter()
        .filter(|(bytes, _)| *bytes == 0)
        .map(|(_, n)| n)
        .sum();
    let share = most.saturating_sub(fixed) / texts.max(1);
    for (part, (bytes, count)) in new.parts.iter_mut().zip(lengths) {
        if bytes > 0 && bytes * count > share {
            part.prefix = u32::try_from(share / bytes).ok();
        }
    }
    report.changed(
        label,
        "length of the key",
        format!("{total} bytes"),
        format!("the first characters, up to {most} bytes"),
    );
}
