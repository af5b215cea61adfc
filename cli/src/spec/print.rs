//! Serializes a spec as a spec file.

use oms_proto::{
    ON_BY_DEFAULT,
    v1::{DmlSelection, ProjectSpec, Steps},
};

/// Removes the groups in which all flags are false. To the API these mean "all", but in a file `false` means false.
pub(crate) fn with_explicit_selections(mut spec: ProjectSpec) -> ProjectSpec {
    spec.steps = spec.steps.filter(|steps| *steps != Steps::default());
    let tables = spec.databases.iter_mut().flat_map(|d| &mut d.tables);
    let filters = tables
        .map(|t| &mut t.dml)
        .chain(spec.incremental.iter_mut().map(|i| &mut i.dml));
    for dml in filters.flatten().filter(|dml| **dml == DmlSelection::default()) {
        *dml = DmlSelection {
            insert: true,
            update: true,
            delete: true,
        };
    }
    spec
}

/// Names the switches that are on by default. JSON has every switch, and a script would take a missing one for false.
pub(crate) fn with_explicit_switches(mut spec: ProjectSpec) -> ProjectSpec {
    let kafka = spec.kafka.iter_mut().map(|options| &mut options.split_key_change);
    let rocketmq = spec
        .rocketmq
        .iter_mut()
        .map(|options| &mut options.split_key_change);
    for switch in kafka.chain(rocketmq) {
        switch.get_or_insert(true);
    }
    spec
}

/// A spec as a YAML file that [`super::parse_spec`] reads again. What has its default is left out.
pub(crate) fn print_spec(spec: &ProjectSpec) -> Result<String, yaml_serde::Error> {
    let mut value = yaml_serde::to_value(with_explicit_selections(spec.clone()))?;
    leave_defaults_out(&mut value, "");
    yaml_serde::to_string(&value)
}

/// Removes fields that say what their absence says. `key` is that of the value. Answers whether nothing is left.
fn leave_defaults_out(value: &mut yaml_serde::Value, key: &str) -> bool {
    use yaml_serde::Value;
    match value {
        Value::Null => true,
        Value::Bool(on) => !*on && !ON_BY_DEFAULT.contains(&key),
        Value::Number(n) => n.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Sequence(items) => {
            for item in items.iter_mut() {
                leave_defaults_out(item, key);
            }
            items.is_empty()
        }
        Value::Mapping(fields) => {
            fields.retain(|name, field| {
                let key = format!("{key}.{}", name.as_str().unwrap_or_default());
                !leave_defaults_out(field, key.trim_start_matches('.'))
            });
            fields.is_empty()
        }
        Value::Tagged(_) => false,
    }
}
