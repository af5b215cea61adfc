//! Implicit column changes that servers make in an ALTER TABLE, beyond those in its clauses.

use oms_core::TableName;

use super::{Result, column::position_of, not_followed};
use crate::{
    AlterClause, ColumnDefinition, ColumnSpec, DataType, DefaultValue, Flavor, StatementContext,
    TableDefinition,
};

/// The column that a clause defines again, by its name before the statement.
fn redefined(clause: &mut AlterClause) -> Option<(String, &mut ColumnSpec)> {
    match clause {
        AlterClause::ModifyColumn { spec, .. } => Some((spec.column.name.clone(), spec)),
        AlterClause::ChangeColumn { old, spec, .. } => Some((old.clone(), spec)),
        _ => None,
    }
}

/// Effects of CONVERT TO CHARACTER SET, which made `converted` of `before`.
///
/// # Errors
/// When it damages the members of an ENUM or SET: servers keep their bytes and read them in the new character set.
pub(super) fn of_conversion(
    name: &TableName,
    before: &TableDefinition,
    converted: &TableDefinition,
    clauses: &mut [AlterClause],
    context: &StatementContext,
) -> Result<()> {
    if !clauses
        .iter()
        .any(|c| matches!(c, AlterClause::ConvertCharset { .. }))
    {
        return Ok(());
    }
    let mut replaced = Vec::new();
    for clause in clauses {
        if let AlterClause::DropColumn { name, .. } = clause {
            replaced.extend(position_of(before, name));
        }
        let Some((old, spec)) = redefined(clause) else {
            continue;
        };
        replaced.extend(position_of(before, &old));
        // MySQL 8 and later keep the size of a TEXT column, whatever smaller type than LONGTEXT the clause names.
        if context.flavor == Flavor::MySql
            && context.version >= 80_000
            && matches!(spec.column.ty, DataType::Text(1..=3))
            && let Some(DataType::Text(tier)) = converted.column(&old).map(|c| &c.ty)
        {
            spec.column.ty = DataType::Text(*tier);
        }
    }
    let is_utf8 =
        |column: &ColumnDefinition| column.charset.as_deref().is_some_and(|c| c.starts_with("utf8"));
    for (at, (old, new)) in before.columns.iter().zip(&converted.columns).enumerate() {
        if let DataType::Enum(members) | DataType::Set(members) = &old.ty
            && old.charset != new.charset
            && !(is_utf8(old) && is_utf8(new))
            && !replaced.contains(&at)
            && members.iter().any(|member| !member.is_ascii())
        {
            let why = format!(
                "the source does not convert the members of column {:?} to the new character set, which damages those that are \
                 not ASCII; define the column again at the source",
                old.name
            );
            return not_followed(name, why);
        }
    }
    Ok(())
}

/// Sets or drops a default. MariaDB keeps `DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP` as one property, and drops both.
pub(super) fn set_default(column: &mut ColumnDefinition, value: Option<&DefaultValue>, flavor: Flavor) {
    // Accepted for a generated column, without effect.
    if column.generated.is_some() {
        return;
    }
    let is_now = |value: Option<&DefaultValue>| matches!(value, Some(DefaultValue::Now(_)));
    if flavor == Flavor::MariaDb && is_now(column.default.as_ref()) && !is_now(value) {
        column.on_update_now = None;
    }
    column.default = value.cloned();
}

/// Without `explicit_defaults_for_timestamp` a first TIMESTAMP that is NOT NULL and has no default begins to follow the clock, also
/// in a statement that does not name it.
pub(super) fn promote_first_timestamp(
    table: &mut TableDefinition,
    clauses: &[AlterClause],
    context: &StatementContext,
) {
    use AlterClause as C;
    let is_mariadb = context.flavor == Flavor::MariaDb;
    let defines_again = clauses.iter().any(|clause| match clause {
        C::Rename { .. } | C::Keys { .. } | C::Tablespace { .. } | C::Algorithm(_) | C::Lock(_) => false,
        C::Option(_) | C::Force => !is_mariadb,
        _ => true,
    });
    if context.explicit_timestamps || !defines_again || context.flavor == Flavor::OceanBase {
        return;
    }
    let first = table
        .columns
        .iter_mut()
        .find(|c| matches!(c.ty, DataType::Timestamp(_)));
    if let Some(column) = first
        && let DataType::Timestamp(digits) = column.ty
        && !column.nullable
        && column.default.is_none()
        && column.on_update_now.is_none()
        && column.generated.is_none()
        && column.row_period.is_none()
    {
        column.on_update_now = Some(digits);
        column.default = is_mariadb.then_some(DefaultValue::Now(digits));
    }
}
