//! Handles DDL from sessions without strict mode, which truncate values that do not fit a column's new type.

use super::{
    DdlStep,
    alteration::{AlteredColumn, TableAlteration},
    existing_rows::RECOPY_ADVICE,
};
use crate::{DataType, Flavor, syntax};

/// Whether the destination runs the statement without strict mode, too: it does if it cuts values as the source did.
/// Otherwise a value that does not fit stops the statement there. Guards are added for values that fit only there.
pub(super) fn is_needed(a: &TableAlteration<'_>, guards: &mut Vec<DdlStep>) -> bool {
    if a.r.context.is_strict() {
        return false;
    }
    guards.extend(a.columns.iter().filter_map(|column| guard(a, column)));
    let (source, destination) = (a.r.source.flavor, a.r.destination.flavor);
    if source != destination {
        guards.extend(a.columns.iter().filter_map(|column| time_guard(a, column)));
    }
    let changed = || {
        a.columns
            .iter()
            .filter(|c| c.changes_type() && !c.only_gets_longer())
    };
    changed().next().is_some()
        && changed().all(|c| {
            c.old
                .is_some_and(|old| truncates_identically(source, destination, &old.ty, &c.new.ty))
        })
}

fn truncates_identically(source: Flavor, destination: Flavor, old: &DataType, new: &DataType) -> bool {
    use DataType as T;
    match (old, new) {
        _ if source == destination || old == new => true,
        // MariaDB makes 2 of '2.5', the others 3.
        (T::Char(_) | T::VarChar(_) | T::Text(_), T::Integer { .. }) => {
            source != Flavor::MariaDb && destination != Flavor::MariaDb
        }
        (T::Text(a), T::Text(b)) | (T::Blob(a), T::Blob(b)) => a <= b,
        (T::Char(_) | T::VarChar(_), T::Text(2..))
        | (
            T::Char(_) | T::VarChar(_) | T::Text(_),
            T::Char(_) | T::VarChar(_) | T::Decimal { .. } | T::Enum(_),
        )
        | (T::Binary(_) | T::VarBinary(_) | T::Blob(_), T::Binary(_) | T::VarBinary(_))
        | (T::Integer { .. } | T::Decimal { .. } | T::Real { .. }, T::Integer { .. })
        | (T::Integer { .. } | T::Decimal { .. }, T::Decimal { .. })
        | (T::Enum(_), T::Enum(_))
        | (T::Set(_), T::Set(_)) => true,
        _ => false,
    }
}

/// Stops at values that the source may have cut and the destination, whose column takes more, would keep.
fn guard(a: &TableAlteration<'_>, column: &AlteredColumn<'_>) -> Option<DdlStep> {
    let (old, new) = (column.source_old?, column.source_new?);
    let name = syntax::identifier(&column.old?.name);
    let mut conditions = Vec::new();
    let of_json = (old.ty == DataType::Json).then_some("utf8mb4");
    if let (Some(from), Some(to)) = (old.charset.as_deref().or(of_json), new.charset.as_deref())
        && from != to
        && column.new.charset.as_deref() != Some(to)
    {
        let text = format!("CONVERT({name} USING utf8mb4)");
        if matches!(to, "utf8" | "utf8mb3" | "ucs2") {
            conditions.extend(is_all_of_unicode(from).then(|| format!("HEX({text}) REGEXP '^(..)*F'")));
        } else if !is_all_of_unicode(to) {
            conditions.push(format!("LENGTH({text}) <> CHAR_LENGTH({text})"));
        }
    }
    if let DataType::Text(tier @ 1..=3) = new.ty
        && column.new.ty != new.ty
        && !matches!(old.ty, DataType::Text(before) if before <= tier)
    {
        conditions.push(format!("LENGTH({name}) >= {}", 1_u32 << (8 * tier)));
    }
    let reason = format!(
        "a session without strict mode may have cut values of column {:?} or replaced characters by ?, and the \
         destination's column takes them as they are; {RECOPY_ADVICE}",
        column.new.name
    );
    (!conditions.is_empty()).then(|| DdlStep::guard(a.to, Some(&conditions.join(" OR ")), reason))
}

/// Stops at numbers that become times. Servers disagree on which of them are dates, so the source may have made the zero date of
/// one that the destination accepts.
fn time_guard(a: &TableAlteration<'_>, column: &AlteredColumn<'_>) -> Option<DdlStep> {
    use DataType as T;
    let old = column.old?;
    let is_number = matches!(
        old.ty,
        T::Integer { .. } | T::Decimal { .. } | T::Real { .. } | T::Bit(_) | T::Year
    );
    let is_time = matches!(
        column.new.ty,
        T::Date | T::DateTime(_) | T::Timestamp(_) | T::Time(_)
    );
    let reason = format!(
        "a session without strict mode turned the numbers of column {:?} into times, which the destination does in another way; \
         {RECOPY_ADVICE}",
        column.new.name
    );
    let condition = format!("{} <> 0", syntax::identifier(&old.name));
    (is_number && is_time).then(|| DdlStep::guard(a.to, Some(&condition), reason))
}

fn is_all_of_unicode(charset: &str) -> bool {
    matches!(charset, "utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030")
}
