//! Accessors for the spec, steps and recorded progress in a project's record.

use oms_core::{ComponentKind, Failure, Position, PrecheckKey, codes};
use oms_proto::{
    meta::{ComponentFacts, ProjectRecord},
    v1::{ProjectSpec, StepKind},
};

/// The project's spec.
pub fn spec_of(project: &ProjectRecord) -> ProjectSpec {
    let spec = project.public.as_ref().and_then(|p| p.spec.clone());
    spec.unwrap_or_default()
}

/// Whether the spec names this item in `precheck.skip`.
pub fn skips_precheck(spec: &ProjectSpec, key: PrecheckKey) -> bool {
    let mut skipped = spec.precheck.iter().flat_map(|options| &options.skip);
    skipped.any(|text| key.matches(text))
}

/// Whether the project has this step.
pub fn steps_include(project: &ProjectRecord, kind: StepKind) -> bool {
    project
        .public
        .as_ref()
        .is_some_and(|p| p.steps.iter().any(|s| s.kind() == kind))
}

/// A recorded position; `None` for an empty text.
///
/// # Errors
/// When it cannot be read.
pub fn position(text: Option<&str>) -> Result<Option<Position>, Failure> {
    match text {
        None | Some("") => Ok(None),
        Some(text) => Position::decode(text)
            .map(Some)
            .map_err(|e| Failure::new(codes::api::INTERNAL, e)),
    }
}

/// The facts that a component has reported so far, under any owner.
pub fn facts(project: &ProjectRecord, kind: ComponentKind) -> Option<ComponentFacts> {
    let component = project.components.iter().find(|c| c.kind == kind.as_str())?;
    component.facts.clone()
}
