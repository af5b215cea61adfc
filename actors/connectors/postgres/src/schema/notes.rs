//! Collects the conversion notes of a schema translation.

use oms_schema::{ConversionNote, Loss};

use crate::catalog::Behaviour;

#[derive(Default)]
pub(super) struct ConversionNotes(pub(super) Vec<ConversionNote>);

impl ConversionNotes {
    fn add(&mut self, object: &str, what: &str, from: &str, to: &str, lossy: bool) {
        self.0.push(ConversionNote {
            object: object.to_owned(),
            what: what.to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            lossy,
            loss: None,
        });
    }

    /// Notes an equivalent conversion.
    pub(super) fn changed(&mut self, object: &str, what: &str, from: &str, to: &str) {
        self.add(object, what, from, to, false);
    }

    /// Notes a lossy conversion.
    pub(super) fn weakened(&mut self, object: &str, what: &str, from: &str, to: &str) {
        self.add(object, what, from, to, true);
    }

    /// Notes an omission.
    pub(super) fn lost(&mut self, object: &str, what: &str, from: &str) {
        self.add(object, what, from, "", true);
    }

    /// An application may notice the change. `to` is empty if the part is left out.
    pub(super) fn loses(
        &mut self,
        loss: impl Into<Option<Loss>>,
        object: &str,
        what: &str,
        from: &str,
        to: &str,
    ) {
        self.weakened(object, what, from, to);
        if let Some(note) = self.0.last_mut() {
            note.loss = loss.into();
        }
    }

    /// The destination has nothing like it.
    pub(super) fn lost_behaviour(&mut self, behaviour: &Behaviour) {
        let (name, from) = (oms_sql::quote_identifier(&behaviour.name), &behaviour.definition);
        match behaviour.kind.as_str() {
            "row-security" => self.loses(
                Loss::RowSecurity,
                "table",
                "row-level security; every account finds all rows",
                from,
                "",
            ),
            "policy" => self.loses(
                Loss::Policy,
                &format!("policy {name}"),
                "row-level policy; nothing enforces it",
                from,
                "",
            ),
            "nulls" => self.loses(
                Loss::EqualNulls,
                &format!("key {name}"),
                "unique index with NULLS NOT DISTINCT",
                from,
                "rows with NULL may repeat",
            ),
            "view-security" => self.loses(
                Loss::ViewSecurity,
                "view",
                "whose rights it reads with",
                from,
                "DEFINER",
            ),
            _ => self.loses(
                Loss::Rule,
                &format!("rule {name}"),
                "rule; statements are not rewritten",
                from,
                "",
            ),
        }
    }

    /// A comment within the destination's limits: so many characters, none beyond U+FFFF.
    pub(super) fn comment(&mut self, object: &str, text: &str, most: usize) -> String {
        let kept: String = text
            .chars()
            .take(most)
            .map(|c| if c > '\u{ffff}' { '?' } else { c })
            .collect();
        if kept != text {
            self.weakened(object, "comment", text, &kept);
        }
        kept
    }
}
