//! Converts a table's partitioning for the destination.

use super::{expression, report::ConversionReport, table::ConversionContext};
use crate::{
    Flavor, IndexDefinition, IndexPartKey, PartitionMethod, PartitionValues, Partitioning, TableDefinition,
    definition::same_name, syntax,
};

/// `None` if the table is not partitioned at the destination. `table` has its converted columns and keys.
pub(super) fn convert(
    work: &ConversionContext<'_>,
    old: &Partitioning,
    table: &TableDefinition,
    report: &mut ConversionReport,
) -> Option<Partitioning> {
    let supports = &work.destination.supports;
    let mut new = old.clone();
    if let PartitionMethod::SystemTime(_) = old.method {
        report.refuse_construct("partitions by SYSTEM_TIME");
        return None;
    }
    if !supports.partitioning {
        report.lost("table", "partitions; the destination has none", "PARTITION BY");
        return None;
    }
    if work.destination.flavor != Flavor::OceanBase
        && let Some((key, column)) = global_unique_key(work, old, table)
    {
        let what = format!(
            "partitions; the unique key `{}` lacks their column `{column}`, which the destination does not allow",
            key.name
        );
        report.lost("table", &what, "PARTITION BY");
        return None;
    }
    if old
        .definitions
        .iter()
        .any(|p| p.values == PartitionValues::Default)
    {
        if !supports.default_list_partition {
            report.lost(
                "table",
                "partitions, one of which takes everything else",
                "LIST with a DEFAULT partition",
            );
            return None;
        }
        if work.destination.flavor == Flavor::OceanBase {
            for partition in &mut new.definitions {
                if partition.values == PartitionValues::Default {
                    partition.values = PartitionValues::In(vec!["DEFAULT".to_owned()]);
                }
            }
        }
    }
    for text in expressions(&mut new) {
        match expression::adapt(text, work.destination) {
            Some(adapted) => *text = adapted,
            None => {
                report.lost(
                    "table",
                    "partitions by a text in a character set the destination lacks",
                    text.clone(),
                );
                return None;
            }
        }
    }
    if !supports.partition_extras {
        extras(&mut new, report);
    } else {
        // The engine of a partition is that of the table.
        for options in all_options(&mut new) {
            options.retain(|(name, _)| name != "ENGINE");
        }
        directories(&mut new, report);
    }
    Some(new)
}

/// A unique key that spans partitions, with a partition column that it lacks.
fn global_unique_key<'t>(
    work: &ConversionContext<'_>,
    partitioning: &Partitioning,
    table: &'t TableDefinition,
) -> Option<(&'t IndexDefinition, &'t str)> {
    // MySQL and MariaDB have accepted the prefixes in their own tables.
    let counts_prefixes = work.source.flavor != Flavor::OceanBase;
    let has = |key: &IndexDefinition, column: &str| {
        let mut parts = key
            .parts
            .iter()
            .filter(|part| part.prefix.is_none() || counts_prefixes);
        parts.any(|part| matches!(&part.key, IndexPartKey::Column(name) if same_name(name, column)))
    };

    let spreads_by = |method: &PartitionMethod, column: &str| match method {
        PartitionMethod::Range(text) | PartitionMethod::List(text) | PartitionMethod::Hash(text) => {
            syntax::replace_columns(text, &|name| same_name(name, column).then(String::new)) != *text
        }
        PartitionMethod::Key(names) if names.is_empty() => {
            table.primary_key().is_some_and(|key| has(key, column))
        }
        PartitionMethod::RangeColumns(names)
        | PartitionMethod::ListColumns(names)
        | PartitionMethod::Key(names) => names.iter().any(|name| same_name(name, column)),
        PartitionMethod::SystemTime(_) => false,
    };
    let is_partition_column = |column: &&str| {
        let sub = partitioning.sub.as_ref();
        spreads_by(&partitioning.method, column) || sub.is_some_and(|sub| spreads_by(&sub.method, column))
    };

    let columns = table.columns.iter().map(|column| column.name.as_str());
    columns.filter(is_partition_column).find_map(|column| {
        let mut unique_keys = table.indexes.iter().filter(|index| index.is_unique());
        Some((unique_keys.find(|key| !has(key, column))?, column))
    })
}

fn expressions(p: &mut Partitioning) -> Vec<&mut String> {
    let mut list = Vec::new();
    let methods = std::iter::once(&mut p.method).chain(p.sub.as_mut().map(|s| &mut s.method));
    for method in methods {
        if let PartitionMethod::Range(e) | PartitionMethod::List(e) | PartitionMethod::Hash(e) = method {
            list.push(e);
        }
    }
    for partition in &mut p.definitions {
        if let PartitionValues::LessThan(items) | PartitionValues::In(items) = &mut partition.values {
            list.extend(items.iter_mut());
        }
    }
    list
}

fn all_options(p: &mut Partitioning) -> impl Iterator<Item = &mut Vec<(String, String)>> {
    p.definitions.iter_mut().flat_map(|d| {
        std::iter::once(&mut d.options).chain(d.subpartitions.iter_mut().map(|s| &mut s.options))
    })
}

fn extras(new: &mut Partitioning, report: &mut ConversionReport) {
    if std::mem::take(&mut new.linear) {
        report.changed("table", "spreading of partitions", "LINEAR", "not linear");
    }
    if let Some(algorithm) = new.algorithm.take() {
        report.dropped("table", "algorithm of partitions by KEY", algorithm.to_string());
    }
    if let Some(sub) = &mut new.sub {
        if std::mem::take(&mut sub.linear) {
            report.changed("table", "spreading of subpartitions", "LINEAR", "not linear");
        }
        if let Some(algorithm) = sub.algorithm.take() {
            report.dropped(
                "table",
                "algorithm of subpartitions by KEY",
                algorithm.to_string(),
            );
        }
    }
    for options in all_options(new) {
        for (name, value) in std::mem::take(options) {
            if name != "ENGINE" {
                report.dropped("table", &format!("option {name} of a partition"), value);
            }
        }
    }
}

/// Directories of the source's host mean nothing at the destination.
fn directories(new: &mut Partitioning, report: &mut ConversionReport) {
    for options in all_options(new) {
        options.retain(|(name, value)| {
            let elsewhere = matches!(
                name.as_str(),
                "DATA DIRECTORY" | "INDEX DIRECTORY" | "TABLESPACE" | "NODEGROUP"
            );
            if elsewhere {
                report.dropped("table", &format!("option {name} of a partition"), value);
            }
            !elsewhere
        });
    }
}
