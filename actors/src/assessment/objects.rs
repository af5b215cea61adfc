//! Reports the objects that cannot be created, and what the conversion of the others loses.

use oms_core::ErrorCode;
use oms_plan::{Findings, label, losses, options::schema::stops_at_losses};
use oms_proto::v1::{FindingSeverity, ObjectKind, ObjectState, ProjectSpec, SchemaObject};

pub(super) const KEY: &str = "OBJECTS";

pub(super) fn add(spec: &ProjectSpec, objects: &[SchemaObject], findings: &mut Findings) {
    let action = match stops_at_losses(spec) {
        true => "Schema migration will wait for your decision about each.",
        false => "Check that the application does not rely on it.",
    };
    // The source's own triggers are reported with the switchover.
    let is_listed_only = |o: &SchemaObject| o.kind() == ObjectKind::Trigger && o.statements.is_empty();
    for object in objects.iter().filter(|o| !is_listed_only(o)) {
        let name = label(object);
        let error = object.error.as_ref();
        let reason = error.map_or("", |error| error.message.as_str());
        match object.state() {
            ObjectState::Failed | ObjectState::NotObtained | ObjectState::NotSupported => {
                let code = error.and_then(|error| ErrorCode::find(&error.code));
                let cause = code.map_or("their definitions are refused", ErrorCode::title);
                let title = format!("objects that cannot be created: {cause}");
                let mut finding = findings.entry(FindingSeverity::Blocker, KEY, &title);
                if let Some(code) = code {
                    finding = finding.code(code).action(code.action());
                }
                finding.subject(&name, reason);
                continue;
            }
            ObjectState::Skipped | ObjectState::Removed if losses(object).next().is_none() => findings
                .entry(FindingSeverity::Warning, KEY, "objects that are not created")
                .subject(&name, reason),
            _ => {}
        }
        for loss in losses(object) {
            let (verb, change) = match loss.to.is_empty() {
                true => ("left out", loss.from.clone()),
                false => ("changed", format!("{} → {}", loss.from, loss.to)),
            };
            findings
                .entry(FindingSeverity::Warning, KEY, &format!("{verb}: {}", loss.what))
                .action(action)
                .subject(&format!("{name}, {}", loss.part), &change);
        }
    }
}
