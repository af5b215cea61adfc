//! Drops and recreates foreign keys whose columns or indexes a statement changes.
//!
//! MySQL 5.7 can change one side at a time while `foreign_key_checks` is off; other servers reject that. The key is
//! dropped before such a change, and added again by the statement that makes both sides compatible. Compatibility
//! follows from the definitions alone, so no state is kept between statements.

use std::collections::BTreeSet;

use oms_core::TableName;

use super::{
    DdlPart, DdlPostcondition, DdlRequest,
    alteration::{TableAlteration, same_type},
    diff::{ChangeOrder, TableChange},
    table,
};
use crate::{
    ColumnDefinition, ConversionNote, DataType, Flavor, ForeignKeyDefinition, IndexDefinition, SchemaTracker,
    definition::foreign_key_clause, syntax::identifier,
};

/// A foreign key as the destination is to have it.
struct PlannedForeignKey {
    child: TableName,
    key: ForeignKeyDefinition,
    /// Whether the destination accepts the types of both sides.
    fits: bool,
}

/// Adds the changes of foreign keys from and to the altered table. The notes name those that stay dropped.
pub(super) fn recreate(a: &TableAlteration<'_>, list: &mut Vec<TableChange>) -> Vec<ConversionNote> {
    let (r, altered) = (&a.r, &a.alter.table);
    let mut notes = Vec::new();
    let is_like_source = r.source.flavor == r.destination.flavor && r.context.version >= 80_000;
    if is_like_source && r.destination.flavor != Flavor::OceanBase {
        return notes;
    }

    let mut children = BTreeSet::from_iter(r.before.children(altered));
    children.insert(altered.clone());
    for child in children {
        for key in r
            .before
            .table(&child)
            .into_iter()
            .flat_map(|table| &table.foreign_keys)
        {
            let parent = TableName::new(key.database.as_deref().unwrap_or(&child.database), &key.table);
            if child != *altered && parent != *altered {
                continue;
            }
            let Some(old) = link(r, r.before, &child, &parent, &key.name) else {
                continue;
            };
            let drop = format!("DROP FOREIGN KEY {}", identifier(&old.key.name));
            if let Some(own) = list.iter_mut().find(|c| child == *altered && c.clause == drop) {
                // That it is gone already must not pass for the other clauses having run.
                own.alone |= !old.fits;
                continue;
            }
            let Some(new) = link(r, r.after, &child, &parent, &key.name) else {
                continue;
            };
            let is_in_the_way = child == *altered && changes(a, &old.key.columns)
                || parent == *altered && changes(a, &old.key.referenced);
            let mut alter = |rank, clause: String, there| {
                let fact =
                    DdlPostcondition::new(&new.child, DdlPart::ForeignKey(new.key.name.clone()), there);
                let sql = format!("ALTER TABLE {} {clause}", new.child);
                list.push(TableChange::statement(rank, sql, vec![fact]));
            };
            if is_in_the_way {
                alter(ChangeOrder::DropForeignKey, drop, false);
            }
            let clause = foreign_key_clause(&new.key);
            if new.fits && (is_in_the_way || !old.fits) {
                alter(ChangeOrder::AddForeignKey, format!("ADD {clause}"), true);
            } else if is_in_the_way {
                notes.push(ConversionNote {
                    object: format!("foreign key {} of {}", identifier(&new.key.name), new.child),
                    what: "dropped until its columns have the same types on both sides again".to_owned(),
                    from: clause,
                    to: String::new(),
                    lossy: true,
                    loss: None,
                });
            }
        }
    }
    notes
}

/// Whether the destination refuses the statement while a foreign key is on these columns of the altered table.
fn changes(a: &TableAlteration<'_>, names: &[String]) -> bool {
    let is_oceanbase = a.r.destination.flavor == Flavor::OceanBase;
    let column_changes = names.iter().filter_map(|name| a.former(name)).any(|column| {
        let counts = column
            .old
            .is_some_and(|old| old.auto_increment != column.new.auto_increment);
        column.changes_type() && !column.only_gets_longer() || counts && is_oceanbase
    });
    let serving = || {
        a.destination
            .before
            .indexes
            .iter()
            .filter(|index| index.serves(names))
    };
    let is_renamed = names
        .iter()
        .filter_map(|name| a.former(name))
        .any(|c| c.is_renamed());
    let stays = |index: &IndexDefinition| a.destination.after.indexes.contains(index);
    let loses_index = serving().next().is_some() && !serving().any(stays) && !is_renamed;
    column_changes || loses_index && is_oceanbase
}

/// `None` if the destination is not to have the key: a table is not selected, or foreign keys are left out.
fn link(
    r: &DdlRequest<'_>,
    tracker: &SchemaTracker,
    child: &TableName,
    parent: &TableName,
    name: &str,
) -> Option<PlannedForeignKey> {
    let converted = |table: &TableName| {
        let to = r
            .selection
            .destination(table)
            .filter(|_| table::unselected(r, table).is_none())?;
        let definition = table::converted(r, tracker, table, &to).ok()?.definition?;
        Some((to.clone(), r.destination.explicit(&definition, &to)))
    };
    let ((child, here), (_, there)) = (converted(child)?, converted(parent)?);
    let key = here.foreign_keys.iter().find(|key| key.name == name)?.clone();
    let fits = key.columns.iter().zip(&key.referenced).all(|(a, b)| {
        let columns = here.column(a).zip(there.column(b));
        columns.is_some_and(|(a, b)| fit(r, a, b))
    });
    Some(PlannedForeignKey { child, key, fits })
}

fn fit(r: &DdlRequest<'_>, child: &ColumnDefinition, parent: &ColumnDefinition) -> bool {
    use DataType as T;
    let any_length = r.destination.supports.foreign_key_lengths_differ;
    child.collation == parent.collation
        && match (&child.ty, &parent.ty) {
            (T::Char(_) | T::VarChar(_), T::Char(_) | T::VarChar(_))
            | (T::Binary(_) | T::VarBinary(_), T::Binary(_) | T::VarBinary(_))
                if any_length =>
            {
                true
            }
            (T::VarChar(a), T::VarChar(b))
            | (T::Char(a), T::Char(b))
            | (T::VarBinary(a), T::VarBinary(b)) => a >= b,
            (a, b) => same_type(a, b),
        }
}
