//! Converts a planned schema object to its API representation.

use oms_core::ObjectKind;
use oms_proto::v1::{self, ErrorInfo, ObjectState, SchemaObject};
use oms_schema::{ConversionNote, NoteSeverity, ObjectState as PlanState, PlannedObject};

fn kind_of(kind: ObjectKind) -> v1::ObjectKind {
    match kind {
        ObjectKind::Database => v1::ObjectKind::Database,
        ObjectKind::Table => v1::ObjectKind::Table,
        ObjectKind::Index => v1::ObjectKind::Index,
        ObjectKind::ForeignKey => v1::ObjectKind::ForeignKey,
        ObjectKind::View => v1::ObjectKind::View,
        ObjectKind::Check => v1::ObjectKind::Check,
        ObjectKind::Trigger => v1::ObjectKind::Trigger,
    }
}

fn state_of(state: PlanState) -> ObjectState {
    match state {
        PlanState::Ready => ObjectState::Ready,
        PlanState::Completed => ObjectState::Completed,
        PlanState::CompletedWithConversion => ObjectState::Converted,
        PlanState::Failed => ObjectState::Failed,
        PlanState::FailedToObtain => ObjectState::NotObtained,
        PlanState::NotSupported => ObjectState::NotSupported,
    }
}

fn conversion(note: &ConversionNote) -> v1::Conversion {
    v1::Conversion {
        part: note.object.clone(),
        what: note.what.clone(),
        from: note.from.clone(),
        to: note.to.clone(),
        severity: match note.severity() {
            NoteSeverity::Exact => v1::ConversionSeverity::Exact,
            NoteSeverity::Equivalent => v1::ConversionSeverity::Equivalent,
            NoteSeverity::Lossy => v1::ConversionSeverity::Lossy,
            NoteSeverity::NotMoved => v1::ConversionSeverity::NotMoved,
        } as i32,
    }
}

/// An object of a plan with its statements, what the conversion changes, and what stands in its way.
pub fn api_object(planned: &PlannedObject) -> SchemaObject {
    let r = &planned.record;
    let notes = r.notes.iter().map(|n| {
        let change = if n.to.is_empty() {
            format!("{} left out", n.from)
        } else {
            format!("{} → {}", n.from, n.to)
        };
        let loss = if n.lossy { " (loses something)" } else { "" };
        format!("{}: {}: {change}{loss}", n.object, n.what)
    });
    SchemaObject {
        kind: kind_of(r.source.kind) as i32,
        database: r.source.database.clone(),
        table: r.source.table.clone(),
        part: r.source.part.clone(),
        state: state_of(r.state) as i32,
        source_definition: r.source_definition.clone(),
        statements: r.statements.clone(),
        edited: false,
        notes: notes.collect(),
        error: r.error.as_ref().map(|e| ErrorInfo {
            code: e.code.clone(),
            message: e.text.clone(),
            failed_at_ms: 0,
            fields: None,
        }),
        postponed: planned.after_data,
        conversions: r.notes.iter().map(conversion).collect(),
        at_switchover: planned.at_switchover,
        started_at_ms: 0,
        ended_at_ms: 0,
        destination_database: r.name.database.clone(),
        destination_table: r.name.table.clone(),
    }
}
