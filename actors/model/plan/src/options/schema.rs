//! The `schema` section of a spec: schema migration options.

use std::collections::BTreeSet;

use oms_core::TableName;
use oms_proto::{
    Feature,
    meta::SelectedObject,
    v1::{self, ConstraintMoment, LossyConversions, ProjectSpec, SchemaOptions},
};
use oms_schema::{
    CharsetRules, CheckPolicy, ColumnDefinition, ColumnProjection, ConvertOptions, DataType,
    ForeignKeyPolicy, IndexPolicy, NameMapping,
};
use oms_transform::{TableTransform, added_column_type};

use super::or;
use crate::transforms;

/// The section with its defaults.
pub fn resolved(spec: &ProjectSpec) -> SchemaOptions {
    let schema = spec.schema.clone().unwrap_or_default();
    let with_schema = ConstraintMoment::Schema as i32;
    SchemaOptions {
        lossy: or(schema.lossy, LossyConversions::Allow as i32),
        foreign_keys: if schema.omit_foreign_keys {
            0
        } else {
            or(schema.foreign_keys, with_schema)
        },
        checks: or(schema.checks, with_schema),
        ..schema
    }
}

/// Whether an object waits for the user when its conversion loses something.
pub fn stops_at_losses(spec: &ProjectSpec) -> bool {
    resolved(spec).lossy() == LossyConversions::Stop
}

/// Records the conversions that a new project begins with, because they differ between releases.
pub fn choose_conversions(spec: &mut ProjectSpec, feature_level: u32) {
    if !spec.publishes() {
        let schema = spec.schema.get_or_insert_default();
        if schema.conversion_level == 0 {
            schema.conversion_level = Feature::NativeDefaults.level();
        }
    }
    if let Some(schema) = &mut spec.schema {
        // A level that the cluster lacks would take effect with an upgrade.
        schema.conversion_level = schema.conversion_level.min(feature_level);
    }
}

/// The options of schema conversion.
pub fn convert_options(spec: &ProjectSpec, selection: &[SelectedObject]) -> ConvertOptions {
    let schema = resolved(spec);
    let rules = |list: &[v1::NameRule]| list.iter().map(|r| (r.from.clone(), r.to.clone())).collect();
    let mut renames = NameMapping::default();
    for object in selection {
        if let (Some(s), Some(d)) = (&object.source, &object.destination) {
            renames.databases.insert(s.database.clone(), d.database.clone());
            renames.tables.insert(
                TableName::new(&s.database, &s.table),
                TableName::new(&d.database, &d.table),
            );
        }
    }
    ConvertOptions {
        renames,
        charsets: CharsetRules {
            charsets: rules(&schema.charsets),
            collations: rules(&schema.collations),
        },
        indexes: if schema.postpone_indexes {
            IndexPolicy::AfterData
        } else {
            IndexPolicy::WithTable
        },
        foreign_keys: match schema.foreign_keys() {
            _ if schema.omit_foreign_keys => ForeignKeyPolicy::Omit,
            ConstraintMoment::Switchover => ForeignKeyPolicy::AtSwitchover,
            ConstraintMoment::Schema | ConstraintMoment::Unspecified => ForeignKeyPolicy::AfterTables,
        },
        checks: match schema.checks() {
            ConstraintMoment::Switchover => CheckPolicy::AtSwitchover,
            ConstraintMoment::Schema | ConstraintMoment::Unspecified => CheckPolicy::WithTable,
        },
        // Without `incremental` there is no switchover to create the triggers that replace the expressions.
        keep_generated: schema.keep_generated_columns
            || spec.steps.is_some_and(|steps| steps.schema && !steps.incremental),
        keeps_behaviour: schema.conversion_level >= Feature::KeptBehaviour.level(),
        // Applications that write at both ends need the same limits there.
        native_defaults: schema.conversion_level >= Feature::NativeDefaults.level()
            && !spec.is_bidirectional(),
        longest_values: Default::default(),
        // No chosen step means all. Applications write at an active-active destination without a switchover.
        switches_over: !(spec.is_bidirectional() && spec.conflicts.is_some())
            && spec
                .steps
                .is_none_or(|steps| (steps.schema && steps.incremental) || steps == v1::Steps::default()),
        has_own_case_rules: false,
        with_kept_rows: crate::tables_with_kept_rows(spec, selection).at_source,
        columns: transforms(spec, selection)
            .into_iter()
            .map(|(name, shape)| (name, column_choice(shape)))
            .collect(),
    }
}

/// The columns that move, as schema migration needs them. Types were checked with the spec.
fn column_choice(shape: TableTransform) -> ColumnProjection {
    let read = shape.columns_read();
    let added = shape.added.into_iter().filter_map(|added| {
        let ty = added_column_type(&added.ty).ok()?;
        let charset = ty.charset().map(str::to_owned);
        Some(ColumnDefinition {
            charset,
            ..ColumnDefinition::new(added.name, DataType::from(&ty))
        })
    });
    ColumnProjection {
        only: shape.columns,
        omitted: shape.omitted,
        added: added.collect(),
        renamed: shape.renamed,
        read,
    }
}

pub(crate) fn check(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let Some(schema) = &spec.schema else { return };
    if LossyConversions::try_from(schema.lossy).is_err() {
        problems.push("schema.lossy: allow or stop".to_owned());
    }
    if schema.postpone_indexes && schema.indexes_with_tables {
        problems
            .push("schema.indexes_with_tables: contradicts `postpone_indexes`; say one of them".to_owned());
    }
    for (field, timing) in [("foreign_keys", schema.foreign_keys), ("checks", schema.checks)] {
        if ConstraintMoment::try_from(timing).is_err() {
            problems.push(format!("schema.{field}: schema or switchover"));
        }
    }
    if schema.omit_foreign_keys && schema.foreign_keys() != ConstraintMoment::Unspecified {
        problems
            .push("schema.foreign_keys: has no effect with `omit_foreign_keys`; say one of them".to_owned());
    }
    for (field, rules) in [("charsets", &schema.charsets), ("collations", &schema.collations)] {
        let mut seen = BTreeSet::new();
        for (i, rule) in rules.iter().enumerate() {
            if rule.from.is_empty() || rule.to.is_empty() {
                problems.push(format!("schema.{field}[{i}]: from and to must be named"));
            } else if rule.to == "*" {
                problems.push(format!(
                    "schema.{field}[{i}].to: `*` stands for what is missing, it is no name"
                ));
            } else if !seen.insert(rule.from.as_str()) {
                problems.push(format!(
                    "schema.{field}[{i}].from: {:?} is named twice",
                    rule.from
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_projects_get_the_new_conversions() {
        let keeps = |spec: &ProjectSpec| convert_options(spec, &[]).keeps_behaviour;
        let mut spec = ProjectSpec::default();
        assert!(!keeps(&spec));
        choose_conversions(&mut spec, 8);
        assert!(keeps(&spec));
        choose_conversions(&mut spec, 7);
        assert!(!keeps(&spec));
    }

    #[test]
    fn generated_columns_are_kept_without_a_switchover() {
        for (incremental, is_kept) in [(true, false), (false, true)] {
            let spec = ProjectSpec {
                steps: Some(v1::Steps {
                    schema: true,
                    incremental,
                    ..Default::default()
                }),
                ..Default::default()
            };
            assert_eq!(
                convert_options(&spec, &[]).keep_generated,
                is_kept,
                "{incremental}"
            );
        }
    }
}
