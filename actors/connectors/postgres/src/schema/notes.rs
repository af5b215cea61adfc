//! Collects the conversion notes of a schema translation.

use oms_schema::ConversionNote;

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
