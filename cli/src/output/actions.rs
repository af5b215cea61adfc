//! Formats the actions that the server offers for a project.

use oms_proto::v1::{LocalizedText, ProjectAction};

/// For each action its number and label, its consequence, and its commands on lines of their own, ready to be pasted.
pub(crate) fn lines(actions: &[ProjectAction]) -> Vec<String> {
    let english = |text: Option<&LocalizedText>| text.map(|text| text.en.clone()).unwrap_or_default();
    let mut lines = Vec::new();
    for (number, action) in (1_u32..).zip(actions) {
        let warning = if action.destroys_data {
            " (destroys data)"
        } else {
            ""
        };
        lines.push(format!("{number}. {}{warning}", english(action.label.as_ref())));
        lines.push(format!("   {}", english(action.consequence.as_ref())));
        lines.extend(action.commands.iter().map(|command| format!("     {command}")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_action_shows_its_consequence_and_its_commands() {
        let text = |en: &str| {
            Some(LocalizedText {
                en: en.to_owned(),
                zh: String::new(),
            })
        };
        let action = ProjectAction {
            label: text("Remove"),
            consequence: text("It goes."),
            destroys_data: true,
            commands: vec!["omsnode a".to_owned(), "omsnode b".to_owned()],
            ..Default::default()
        };
        assert_eq!(
            lines(&[action]),
            [
                "1. Remove (destroys data)",
                "   It goes.",
                "     omsnode a",
                "     omsnode b"
            ]
        );
    }
}
