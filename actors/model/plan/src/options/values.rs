//! The `values` section of a spec: large objects, and rules for values that the destination's types lack.

use std::collections::BTreeSet;

use crate::skips_precheck;
use oms_core::{Capabilities, PrecheckKey, TableName};
use oms_proto::v1::{ProjectSpec, UnfitValueAction};

/// The types that a rule may name.
const TYPES: [&str; 10] = [
    "numeric",
    "real",
    "double precision",
    "date",
    "timestamp",
    "timestamptz",
    "jsonb",
    "point",
    "geometry",
    "text",
];

/// The type that a rule's `convert_to` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetType {
    /// The source's text of each value.
    Text,
    /// The nearest double.
    Double,
    /// A DECIMAL with this precision and scale.
    Numeric(u8, u8),
}

impl TargetType {
    /// Parses `convert_to`. `None` if it is empty or names no such type.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "text" => Some(Self::Text),
            "double precision" => Some(Self::Double),
            _ => {
                let (precision, scale) = text
                    .strip_prefix("numeric(")?
                    .strip_suffix(')')?
                    .split_once(',')?;
                let (precision, scale): (u8, u8) =
                    (precision.trim().parse().ok()?, scale.trim().parse().ok()?);
                ((1..=65).contains(&precision) && scale <= precision.min(30))
                    .then_some(Self::Numeric(precision, scale))
            }
        }
    }
}

/// Returns a column's name as the section writes it.
pub fn column_name(table: &TableName, column: &str) -> String {
    format!("{}.{}.{column}", table.database, table.table)
}

/// Whether the contents of large objects move with this table's rows.
pub fn has_large_objects(spec: &ProjectSpec, table: &TableName) -> bool {
    let prefix = column_name(table, "");
    let mut columns = spec.values.iter().flat_map(|values| &values.large_objects);
    columns.any(|column| column.starts_with(&prefix))
}

/// Whether the user has chosen to move references as numbers: the spec skips their precheck, and names no column.
pub fn keeps_references(spec: &ProjectSpec) -> bool {
    skips_precheck(spec, PrecheckKey::DbTableLobSize)
        && spec.values.as_ref().is_none_or(|v| v.large_objects.is_empty())
}

pub(crate) fn check(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let Some(options) = &spec.values else { return };
    let is_column = |name: &str| name.split('.').filter(|part| !part.is_empty()).count() >= 3;
    for name in options.large_objects.iter().filter(|name| !is_column(name)) {
        problems.push(format!(
            "values.large_objects: write {name:?} as schema.table.column"
        ));
    }
    let mut seen = BTreeSet::new();
    for (at, rule) in options.rules.iter().enumerate() {
        let (by_type, target) = (!rule.r#type.is_empty(), TargetType::parse(&rule.convert_to));
        let problem = if by_type != rule.column.is_empty() {
            "give either `type` or `column`".to_owned()
        } else if by_type && !TYPES.contains(&rule.r#type.as_str()) {
            format!("`type` is one of {}", TYPES.join(", "))
        } else if !by_type && !is_column(&rule.column) {
            "write `column` as schema.table.column".to_owned()
        } else if !seen.insert((&rule.r#type, &rule.column)) {
            "an earlier rule has the same type or column".to_owned()
        } else if rule.convert_to.is_empty() && rule.action() == UnfitValueAction::Unspecified {
            "give `action` (stop, clamp, set_null, latin1) or `convert_to`".to_owned()
        } else if !rule.convert_to.is_empty() && target.is_none() {
            "`convert_to` is text, double precision, or numeric(P,S) with P up to 65 and S up to 30"
                .to_owned()
        } else if by_type && rule.r#type != "numeric" && target.is_some_and(|to| to != TargetType::Text) {
            "only a numeric can be converted to another type than text".to_owned()
        } else {
            continue;
        };
        problems.push(format!("values.rules[{at}]: {problem}"));
    }
}

pub(crate) fn against_ends(
    spec: &ProjectSpec,
    source: &Capabilities,
    destination: &Capabilities,
) -> Option<String> {
    let applies = source.converts_values || destination.converts_values && !spec.reverse_of.is_empty();
    let product = source.product;
    (spec.values.is_some() && !applies)
        .then(|| format!("values: the source is {product}; leave the section out"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(values: &str) -> Vec<String> {
        let spec: ProjectSpec = yaml_serde::from_str(&format!("values: {values}")).unwrap();
        let mut problems = Vec::new();
        check(&spec, &mut problems);
        problems
    }

    #[test]
    fn value_rules_are_checked() {
        let valid = "{large_objects: [s.t.c], rules: [{type: numeric, convert_to: 'numeric(20, 4)', action: clamp}, \
                     {column: s.t.d, action: set_null}, {type: text, action: latin1}]}";
        assert_eq!(problems(valid), Vec::<String>::new());
        for invalid in [
            "{large_objects: [t.c]}",
            "{rules: [{action: clamp}]}",
            "{rules: [{type: date, column: s.t.c, action: clamp}]}",
            "{rules: [{type: int, action: clamp}]}",
            "{rules: [{column: c, action: clamp}]}",
            "{rules: [{type: date}]}",
            "{rules: [{type: date, action: clamp}, {type: date, action: stop}]}",
            "{rules: [{type: numeric, convert_to: 'numeric(66,0)'}]}",
            "{rules: [{type: date, convert_to: double precision}]}",
        ] {
            assert_eq!(problems(invalid).len(), 1, "{invalid}");
        }
    }
}
