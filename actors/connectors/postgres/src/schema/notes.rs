//! Collects the conversion notes of a schema translation.

use oms_schema::ConversionNote;

use crate::catalog::Behaviour;

#[derive(Default)]
pub(super) struct ConversionNotes(pub(super) Vec<ConversionNote>);

impl ConversionNotes {
    fn add(&mut self, object: &str, what: &str, (from, to): (&str, &str), lossy: bool) {
        self.0.push(ConversionNote {
            object: object.to_owned(),
            what: what.to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            lossy,
        });
    }

    /// It becomes something that serves the same purpose.
    pub(super) fn changed(&mut self, object: &str, what: &str, from: &str, to: &str) {
        self.add(object, what, (from, to), false);
    }

    /// It becomes something that is not quite the same.
    pub(super) fn weakened(&mut self, object: &str, what: &str, from: &str, to: &str) {
        self.add(object, what, (from, to), true);
    }

    /// It is left out.
    pub(super) fn lost(&mut self, object: &str, what: &str, from: &str) {
        self.add(object, what, (from, ""), true);
    }

    /// The destination has nothing like it.
    pub(super) fn lost_behaviour(&mut self, behaviour: &Behaviour) {
        let (name, from) = (oms_sql::quote_identifier(&behaviour.name), &behaviour.definition);
        match behaviour.kind.as_str() {
            "row-security" => self.lost("table", "row-level security; every account finds all rows", from),
            "policy" => self.lost(
                &format!("policy {name}"),
                "row-level policy; nothing enforces it",
                from,
            ),
            "nulls" => self.weakened(
                &format!("key {name}"),
                "unique index with NULLS NOT DISTINCT",
                from,
                "rows with NULL may repeat",
            ),
            "view-security" => self.weakened("view", "whose rights it reads with", from, "DEFINER"),
            _ => self.lost(
                &format!("rule {name}"),
                "rule; statements are not rewritten",
                from,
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
