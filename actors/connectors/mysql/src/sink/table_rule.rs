//! A table's conflict rule, checked against its columns.

use oms_core::{ColumnType, ConflictRule, ConflictRules, Failure, Row, TablePair, TableResolution, codes};

use super::plan::{ColumnPlan, TablePlan, TablePlans};

/// The conflict rule of a table plan.
#[derive(Debug)]
pub(crate) struct TableRule {
    pub(super) rule: ConflictRule,
    /// The counter columns, as [`ColumnPlan::source`].
    pub(super) counters: Vec<usize>,
    /// Unique keys over whole written columns, as indexes into the plan's columns.
    pub(super) unique_keys: Vec<Vec<usize>>,
}

impl Default for TableRule {
    fn default() -> Self {
        Self {
            rule: ConflictRule::Stop,
            counters: Vec::new(),
            unique_keys: Vec::new(),
        }
    }
}

impl TableRule {
    pub(super) fn is_counter(&self, column: &ColumnPlan) -> bool {
        self.counters.contains(&column.source)
    }
}

/// Whether an update changes a column.
pub(super) fn changes(column: &ColumnPlan, before: &Row, after: &Row) -> bool {
    !after.get(column.source).is_absent() && after.cell(column.source) != before.cell(column.source)
}

/// Gives each plan its rule. `journals`: the destination is polled.
///
/// # Errors
/// `OMS-APPLY-0014`, naming all tables that their rule does not fit.
pub(super) fn assign(
    plans: &mut TablePlans,
    pairs: &[TablePair],
    rules: &ConflictRules,
    journals: bool,
) -> Result<(), Failure> {
    let mut problems = Vec::new();
    for (plan, pair) in plans.iter_mut().zip(pairs) {
        match rule_of(plan, pair, rules.of(&pair.source.name), journals) {
            Ok(rule) => plan.conflicts = rule,
            Err(problem) => problems.push(problem),
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    let message = format!("conflicts cannot be told or decided: {}", problems.join("; "));
    Err(Failure::new(codes::apply::CONFLICT, message))
}

fn rule_of(
    plan: &TablePlan,
    pair: &TablePair,
    wanted: &TableResolution,
    journals: bool,
) -> Result<TableRule, String> {
    let name = &plan.name;
    if plan.key.is_none() {
        if !wanted.counters.is_empty() {
            return Err(format!(
                "{name} has no primary key and no other unique one, which counters need"
            ));
        }
        // Two versions of a row never meet, so the rule only says whether a missing row is an error.
        let rule = match wanted.rule {
            ConflictRule::Stop => ConflictRule::Stop,
            _ => ConflictRule::Destination,
        };
        return Ok(TableRule {
            rule,
            ..TableRule::default()
        });
    }
    let is_json = |ty: &ColumnType| matches!(ty, ColumnType::Json);
    if let Some(column) = plan.columns.iter().find(|c| is_json(&c.from) != is_json(&c.to)) {
        let label = &column.label;
        return Err(format!(
            "{name}.{label} is a JSON document at one end and text at the other, so equal values differ"
        ));
    }
    let find = |column: &str| {
        plan.column(column)
            .ok_or_else(|| format!("{name} has no column {column:?}"))
    };
    if let ConflictRule::Newest { column, .. } = &wanted.rule {
        let found = find(column)?;
        if !is_ordered(&found.to) {
            return Err(format!(
                "{name}.{} is neither a number nor a timestamp: which value is newer is not known",
                found.label
            ));
        }
    }
    let mut counters = Vec::new();
    for counter in &wanted.counters {
        let column = find(counter)?;
        let mut keyed = plan.key.iter().flatten().chain(&plan.unique_columns);
        let obstacle = if !is_exact_number(&column.from) || !is_exact_number(&column.to) {
            "it is neither an integer nor a DECIMAL"
        } else if keyed.any(|at| plan.columns.get(*at).is_some_and(|c| c.source == column.source)) {
            "it is part of a unique key"
        } else if !plan.transactional {
            "its table has no transactions, so an increment could be added twice"
        } else if journals {
            "a polled site does not show single increments"
        } else {
            counters.push(column.source);
            continue;
        };
        return Err(format!("{name}.{} cannot be a counter: {obstacle}", column.label));
    }
    let written = |key: &oms_core::Key| -> Option<Vec<usize>> {
        let place = |column: usize| pair.columns.iter().position(|c| c.destination == column);
        let parts = key.parts.iter();
        parts
            .map(|part| part.column.filter(|_| part.prefix.is_none()).and_then(place))
            .collect()
    };
    Ok(TableRule {
        rule: wanted.rule.clone(),
        counters,
        unique_keys: pair.destination.keys.iter().filter_map(written).collect(),
    })
}

fn is_exact_number(ty: &ColumnType) -> bool {
    matches!(ty, ColumnType::Integer { .. } | ColumnType::Decimal { .. })
}

fn is_ordered(ty: &ColumnType) -> bool {
    is_exact_number(ty) || matches!(ty, ColumnType::DateTime { .. } | ColumnType::Timestamp { .. })
}
