//! What keeps OceanBase from changing a column: prefix and functional keys, checks, and the column's own expression. They
//! are dropped before the change and created again after it.

use super::{
    DdlFact, DdlPart,
    alteration::{Alteration, AlteredColumn, Versions, same, same_generation},
    diff::{Change, Origins, Rank},
};
use crate::{
    DataType, Flavor, IndexKind, IndexPart, IndexPartKey, TableDefinition,
    definition::{check_clause, index_clause},
    syntax::{self, identifier},
};

/// Marks generated columns as dropped and added: on OceanBase if their expression changes, and everywhere if the destination begins
/// or ceases to compute them. Their values follow from the other columns.
pub(super) fn replace_generated(
    flavor: Flavor,
    (source, destination): (Versions<'_>, Versions<'_>),
    origins: &mut Origins,
) {
    for new in &destination.after.columns {
        let is_marked = origins.iter().any(|(name, _)| same(name, &new.name));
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
pub(super) fn recreate(a: &Alteration<'_>, before: &TableDefinition) -> Vec<Change> {
    let (after, flavor) = (a.destination.after, a.r.destination.flavor);
    let any = |name: &str, test: &dyn Fn(&AlteredColumn<'_>) -> bool| {
        let mut named = a.columns.iter().filter(|c| same(&c.new.name, name));
        named.any(|c| c.old.is_none() || test(c))
    };
    let reads = |expression: &str, test: &dyn Fn(&AlteredColumn<'_>) -> bool| {
        syntax::words(expression).iter().any(|word| any(word, test))
    };
    let is_in_the_way = |part: &IndexPart| match &part.key {
        IndexPartKey::Column(name) => any(name, &|c| {
            part.prefix.is_some() && c.changes_type() && !c.only_gets_longer()
        }),
        IndexPartKey::Expression(text) => reads(text, &|c| c.is_renamed()),
    };
    let mut list = Vec::new();
    let mut both = |part: DdlPart, (first, drop): (Rank, String), (then, add): (Rank, String)| {
        list.push(Change::new(
            first,
            drop,
            vec![DdlFact::new(a.to, part.clone(), false)],
        ));
        list.push(Change::new(then, add, vec![DdlFact::new(a.to, part, true)]));
    };
    for index in before.indexes.iter().filter(|i| i.kind != IndexKind::Primary) {
        if after.indexes.contains(index) && index.parts.iter().any(is_in_the_way) {
            both(
                DdlPart::Index(index.name.clone()),
                (Rank::DropIndex, format!("DROP INDEX {}", identifier(&index.name))),
                (Rank::AddIndex, format!("ADD {}", index_clause(index, flavor))),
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
                (Rank::DropCheck, format!("DROP CONSTRAINT {}", identifier(name))),
                (Rank::AddCheck, format!("ADD {}", check_clause(check))),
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
