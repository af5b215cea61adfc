//! Summarizes and labels the objects of a schema migration for the API.

use oms_proto::v1::{self, ObjectKind, ObjectState, SchemaObject};

/// The losses in an object's conversion.
pub fn losses(object: &SchemaObject) -> impl Iterator<Item = &v1::Conversion> {
    use v1::ConversionSeverity::{Lossy, NotMoved};
    object
        .conversions
        .iter()
        .filter(|c| matches!(c.severity(), Lossy | NotMoved))
}

/// Counts objects by the worst of their conversions.
pub fn summary<'o>(objects: impl IntoIterator<Item = &'o SchemaObject>) -> v1::ConversionSummary {
    use v1::ConversionSeverity::{Equivalent, Exact, Lossy, NotMoved, Unspecified};
    let mut sum = v1::ConversionSummary::default();
    for object in objects {
        let refused = matches!(
            object.state(),
            ObjectState::Failed | ObjectState::NotObtained | ObjectState::NotSupported
        );
        let worst = object.conversions.iter().map(|c| c.severity()).max();
        let count = match worst.unwrap_or(Unspecified) {
            _ if object.at_switchover => &mut sum.at_switchover,
            _ if refused => &mut sum.refused,
            Unspecified | Exact => &mut sum.exact,
            Equivalent => &mut sum.equivalent,
            Lossy => &mut sum.lossy,
            NotMoved => &mut sum.not_moved,
        };
        *count += 1;
    }
    sum
}

/// An object's kind and name, for messages.
pub fn label(o: &SchemaObject) -> String {
    let part = if o.part.is_empty() {
        String::new()
    } else {
        format!(" `{}`", o.part)
    };
    let table = if o.table.is_empty() {
        String::new()
    } else {
        format!(".`{}`", o.table)
    };
    format!("{} `{}`{table}{part}", o.kind().name(), o.database)
}

/// Whether a foreign key, a check or one of omsnode's triggers is still to be created by the switchover.
pub fn is_deferred(object: &SchemaObject) -> bool {
    object.at_switchover
        && (matches!(object.kind(), ObjectKind::ForeignKey | ObjectKind::Check)
            || !object.statements.is_empty())
        && !matches!(
            object.state(),
            ObjectState::Completed | ObjectState::Converted | ObjectState::Skipped | ObjectState::Removed
        )
}

/// The number of objects that are [deferred](is_deferred).
pub fn deferred(objects: &[SchemaObject]) -> usize {
    objects.iter().filter(|object| is_deferred(object)).count()
}

/// Whether a constraint that waits for the switchover may be created while changes are still applied: appliers do not check
/// foreign keys, and every row of the source fulfils a check. Not so one that depends on the time zone, or that the user wrote.
pub fn can_be_prepared(object: &SchemaObject) -> bool {
    let is_plain = match object.kind() {
        ObjectKind::ForeignKey => true,
        // Further statements set the time zone.
        ObjectKind::Check => object.statements.len() <= 1,
        _ => false,
    };
    object.at_switchover && is_plain && !object.edited
}
