//! Rejects column changes that would leave different values at the destination than at the source. The log does not
//! contain the rows that a DDL statement rewrites, so the destination must compute the same values itself.

use super::{json_text, refuse};
use crate::{ColumnDefinition, ConversionRefusal, DataType, Flavor};

/// Refuses a change of a column that both servers carry out in different ways. `source_cuts`: the source's session cut off
/// fractions of a second.
pub(super) fn same_result(
    source_cuts: bool,
    destination: Flavor,
    old: &ColumnDefinition,
    new: &ColumnDefinition,
) -> Result<(), ConversionRefusal> {
    if destination == Flavor::OceanBase
        && old.ty == DataType::Json
        && new.ty != DataType::Json
        && !json_text::converts(&old.ty, &new.ty)
    {
        return refuse(format!(
            "column {:?} becomes {}: on OceanBase a JSON column can only become text",
            old.name, new.ty
        ));
    }
    let is_bytes = |ty: &DataType| ty.is_character() || ty.is_binary();
    let differs = match &old.ty {
        DataType::Bit(_) => is_bytes(&new.ty),
        DataType::Real { .. } => digits(&new.ty).is_some(),
        DataType::Time(1..) | DataType::DateTime(1..) | DataType::Timestamp(1..) => {
            matches!(new.ty, DataType::Integer { .. } | DataType::Date)
        }
        ty => is_bytes(ty) && matches!(new.ty, DataType::Bit(_)),
    };
    if destination == Flavor::OceanBase && differs {
        return refuse(format!(
            "column {:?} becomes {}: OceanBase makes other values of {} than the source",
            old.name, new.ty, old.ty
        ));
    }
    if source_cuts != cuts_off(destination) && loses_fraction(&old.ty, &new.ty) {
        let (here, there) = if source_cuts {
            ("cuts off", "rounds")
        } else {
            ("rounds", "cuts off")
        };
        return refuse(format!(
            "column {:?} becomes {}, which may have less of a fraction of a second: the source {here} and the destination \
             {there}",
            old.name, new.ty
        ));
    }
    Ok(())
}

/// Whether a fraction of a second that a type has no room for is cut off, and not rounded.
fn cuts_off(flavor: Flavor) -> bool {
    flavor == Flavor::MariaDb
}

/// Digits of a second's fraction that values may have; `None`: it holds no times.
fn digits(ty: &DataType) -> Option<u8> {
    match ty {
        DataType::Time(digits) | DataType::DateTime(digits) | DataType::Timestamp(digits) => Some(*digits),
        DataType::Date => Some(0),
        _ => None,
    }
}

fn loses_fraction(old: &DataType, new: &DataType) -> bool {
    let before = match old {
        DataType::Char(_)
        | DataType::VarChar(_)
        | DataType::Text(_)
        | DataType::Real { .. }
        | DataType::Decimal { .. } => Some(6),
        other => digits(other),
    };
    matches!((before, digits(new)), (Some(before), Some(after)) if after < before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_are_lost_in_the_same_way_or_not_at_all() {
        let column = |ty| ColumnDefinition::new("c", ty);
        let change = |source, destination, old, new| {
            same_result(cuts_off(source), destination, &column(old), &column(new))
                .err()
                .map(|r| r.reason)
        };
        use DataType as T;
        use Flavor::{MariaDb, MySql, OceanBase};
        for (old, new) in [
            (T::Bit(9), T::VarChar(9)),
            (T::VarBinary(9), T::Bit(9)),
            (T::Bit(9), T::VarBinary(9)),
        ] {
            assert!(change(MySql, OceanBase, old.clone(), new.clone()).is_some());
            assert_eq!(change(MySql, MySql, old, new), None);
        }
        let told = change(MariaDb, OceanBase, T::DateTime(3), T::DateTime(0)).unwrap();
        assert!(
            told.contains("the source cuts off and the destination rounds"),
            "{told}"
        );
        assert!(change(MySql, MariaDb, T::VarChar(30), T::Time(3)).is_some());
        for (source, destination, old, new) in [
            (MySql, OceanBase, T::DateTime(3), T::DateTime(0)),
            (MariaDb, OceanBase, T::DateTime(0), T::DateTime(3)),
            (MariaDb, MySql, T::Date, T::DateTime(0)),
            (MariaDb, MySql, T::DateTime(6), T::VarChar(40)),
        ] {
            assert_eq!(change(source, destination, old, new), None);
        }
    }
}
