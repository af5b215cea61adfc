//! Handles the objects that prevent OceanBase from changing a column: prefix and functional indexes, checks, and the
//! column's own expression. They are dropped before the change and recreated after it.

use super::{
    DdlPart, DdlPostcondition,
    alteration::{AlteredColumn, TableAlteration, TableVersions, same_generation},
    diff::{ChangeOrder, ColumnOrigins, TableChange},
    json_text,
};
use crate::{
    DataType, Flavor, IndexKind, IndexPart, IndexPartKey, TableDefinition,
    definition::{check_clause, index_clause, same_name},
    syntax::{self, identifier},
};

/// Marks generated columns as dropped and added: on OceanBase if their expression changes, and everywhere if the destination begins
/// or ceases to compute them. Their values follow from the other columns.
pub(super) fn replace_generated(
    flavor: Flavor,
    source: TableVersions<'_>,
    destination: TableVersions<'_>,
    origins: &mut ColumnOrigins,
) {
    for new in &destination.after.columns {
        let is_marked = origins.iter().any(|(name, _)| same_name(name, &new.name));
        let Some(old) = destination.before.column(&new.name).filter(|_| !is_marked) else {
            continue;
        };
        let generates =
            |table: &TableDefinition| table.column(&new.name).is_some_and(|c| c.generated.is_some());
        if flavor == Flavor::OceanBase && new.generated.is_some() && !same_generation(old, new)
            || generates(source.before)
                && generates(source.after)
                && old.generated.is_some() != new.generated.is_some()
        {
            origins.push((new.name.clone(), None));
        }
    }
}

/// Drops and adds the keys and checks that the statement leaves as they are and that are in the way. `before` has the
/// columns' new names in them.
pub(super) fn recreate(a: &TableAlteration<'_>, before: &TableDefinition) -> Vec<TableChange> {
    let (after, flavor) = (a.destination.after, a.r.destination.flavor);
    let any = |name: &str, test: &dyn Fn(&AlteredColumn<'_>) -> bool| {
        let mut named = a.columns.iter().filter(|c| same_name(&c.new.name, name));
        named.any(|c| c.old.is_none() || test(c))
    };
    let reads = |expression: &str, test: &dyn Fn(&AlteredColumn<'_>) -> bool| {
        syntax::words(expression).iter().any(|word| any(word, test))
    };
    let is_in_the_way = |part: &IndexPart| match &part.key {
        IndexPartKey::Column(name) => any(name, &|c| {
            part.prefix.is_some() && c.changes_type() && !c.only_gets_longer()
        }),
        IndexPartKey::Expression(text) => reads(text, &|c| {
            c.is_renamed() || c.old.is_some_and(|old| json_text::converts(&old.ty, &c.new.ty))
        }),
    };
    let mut list = Vec::new();
    let mut both =
        |part: DdlPart, (first, drop): (ChangeOrder, String), (then, add): (ChangeOrder, String)| {
            list.push(TableChange::new(
                first,
                drop,
                vec![DdlPostcondition::new(a.to, part.clone(), false)],
            ));
            list.push(TableChange::new(
                then,
                add,
                vec![DdlPostcondition::new(a.to, part, true)],
            ));
        };
    for index in before.indexes.iter().filter(|i| i.kind != IndexKind::Primary) {
        if after.indexes.contains(index) && index.parts.iter().any(is_in_the_way) {
            both(
                DdlPart::Index(index.name.clone()),
                (
                    ChangeOrder::DropIndex,
                    format!("DROP INDEX {}", identifier(&index.name)),
                ),
                (
                    ChangeOrder::AddIndex,
                    format!("ADD {}", index_clause(index, flavor)),
                ),
            );
        }
    }
    let is_refused = |c: &AlteredColumn<'_>| c.is_renamed() || c.changes_type() && !is_larger_integer(c);
    for check in before.checks.iter().filter(|check| after.checks.contains(check)) {
        if let Some(name) = &check.name
            && reads(&check.expression, &is_refused)
        {
            both(
                DdlPart::Check(name.clone()),
                (
                    ChangeOrder::DropCheck,
                    format!("DROP CONSTRAINT {}", identifier(name)),
                ),
                (ChangeOrder::AddCheck, format!("ADD {}", check_clause(check))),
            );
        }
    }
    list
}

fn is_larger_integer(column: &AlteredColumn<'_>) -> bool {
    matches!(
        (column.old.map(|old| &old.ty), &column.new.ty),
        (Some(DataType::Integer { kind, unsigned, .. }), DataType::Integer { kind: k, unsigned: u, .. })
            if kind <= k && unsigned == u
    )
}
