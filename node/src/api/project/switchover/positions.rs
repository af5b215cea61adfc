//! Decodes the log positions of switchovers into readable text for API responses. The metadata keeps them encoded, and
//! cannot decode them.

use oms_core::Position;
use oms_proto::v1::{Project, SwitchoverPositions};

/// The project with the readable positions of its switchovers, also in their summaries and logs.
pub(crate) fn readable(mut project: Project) -> Project {
    let text = |encoded: &str| {
        Position::decode(encoded)
            .map(|at| at.to_string())
            .unwrap_or_default()
    };
    for switchover in &mut project.switchovers {
        let watched = switchover
            .source_watch
            .as_ref()
            .map_or("", |w| w.position.as_str());
        switchover.positions = Some(SwitchoverPositions {
            stop: text(&switchover.stop_position),
            drained: text(&switchover.drained_position),
            reverse_from: text(&switchover.reverse_from),
            watched: text(watched),
        });
        let summaries = switchover.steps.iter_mut().map(|step| &mut step.summary);
        for line in summaries.chain(switchover.log.iter_mut().map(|line| &mut line.text)) {
            decode_within(line, &switchover.drained_position);
        }
    }
    project
}

/// Replaces an encoded position in a line. The log cuts long lines, so the line may end within `drained`.
fn decode_within(line: &mut String, drained: &str) {
    let Some(start) = line.find("{\"") else { return };
    let whole = line.rfind('}').and_then(|last| {
        let position = Position::decode(line.get(start..=last)?).ok()?;
        Some((last + 1, position))
    });
    let cut = || {
        let rest = line.get(start..)?;
        let position = Position::decode(drained).ok()?;
        drained.starts_with(rest).then_some((line.len(), position))
    };
    if let Some((end, position)) = whole.or_else(cut) {
        line.replace_range(start..end, &position.to_string());
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{SwitchStep, Switchover, SwitchoverLogLine};

    use super::*;

    const LSN: &str = r#"{"lsn":{"system":1,"lsn":4294967551}}"#;

    #[test]
    fn positions_are_readable_beside_the_encoded_ones() {
        let line = |text: &str| SwitchoverLogLine {
            at_ms: 1,
            text: text.to_owned(),
        };
        let other = r#"refused: {"a":1}"#;
        let switchover = Switchover {
            stop_position: LSN.to_owned(),
            drained_position: LSN.to_owned(),
            steps: vec![SwitchStep {
                summary: format!("everything up to {LSN} is applied"),
                ..Default::default()
            }],
            log: vec![line(&format!("up to {}", &LSN[..20])), line(other)],
            ..Default::default()
        };
        let project = Project {
            switchovers: vec![switchover],
            ..Default::default()
        };
        let shown = readable(project).switchovers.remove(0);
        let positions = shown.positions.unwrap();
        assert_eq!(
            (positions.stop.as_str(), positions.reverse_from.as_str()),
            ("LSN 1/FF", "")
        );
        assert_eq!(shown.stop_position, LSN);
        assert_eq!(shown.steps[0].summary, "everything up to LSN 1/FF is applied");
        assert_eq!(shown.log, [line("up to LSN 1/FF"), line(other)]);
    }
}
