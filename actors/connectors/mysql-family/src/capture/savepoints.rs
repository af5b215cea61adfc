//! Tracks which records of a transaction were rolled back to a savepoint.

use std::{collections::VecDeque, ops::Range};

use super::event::error::EventError;

/// How many savepoints are remembered, and how many rollbacks. The log does not show when a savepoint is released.
const MAX_SAVEPOINTS: usize = 500_000;

/// The savepoints of one transaction. Records are known by their number in it.
#[derive(Debug, Default)]
pub(super) struct Savepoints {
    /// Names in lower case with their record numbers, the oldest first. A name that is used again hides its earlier use.
    active: VecDeque<(Box<str>, u64)>,
    /// The records that were rolled back: ascending, without overlaps.
    undone: Vec<Range<u64>>,
}

impl Savepoints {
    pub(super) fn set(&mut self, name: &str, number: u64) {
        if self.active.len() == MAX_SAVEPOINTS {
            self.active.pop_front();
        }
        self.active.push_back((name.to_lowercase().into(), number));
    }

    /// Marks the records since a savepoint as rolled back. That savepoint stays, and later ones are removed.
    pub(super) fn roll_back(&mut self, name: &str, number: u64) -> Result<(), EventError> {
        let refuse = |why: &str| EventError::unknown(format!("a rollback to savepoint `{name}`, {why}"));

        let wanted = name.to_lowercase();
        let mut candidates =
            (self.active.iter().enumerate().rev()).filter(|(_, (other, _))| may_be_equal(other, &wanted));
        let Some((index, (found, from))) = candidates.next() else {
            return Err(refuse("which is not among those of the transaction"));
        };
        if **found != *wanted && candidates.any(|(_, (other, _))| other != found) {
            return Err(refuse(
                "which differs from another one only in letters outside ASCII",
            ));
        }

        let from = *from;
        self.active.truncate(index + 1);
        // The new range includes the rollbacks since the savepoint.
        while self.undone.pop_if(|last| last.start >= from).is_some() {}
        if self.undone.len() == MAX_SAVEPOINTS {
            return Err(refuse("after too many others in one transaction"));
        }
        self.undone.push(from..number);
        Ok(())
    }

    /// The records that were rolled back.
    pub(super) fn into_undone(self) -> Vec<Range<u64>> {
        self.undone
    }
}

/// Whether a server may take two lower-case names for the same. Servers ignore accents, which only scripts below U+2000 have.
fn may_be_equal(a: &str, b: &str) -> bool {
    a.chars().count() == b.chars().count() && a.chars().zip(b.chars()).all(|(a, b)| may_be_same_letter(a, b))
}

fn may_be_same_letter(a: char, b: char) -> bool {
    let both = |test: fn(&char) -> bool| test(&a) && test(&b);

    let may_have_accents = both(|letter| letter.is_alphabetic() && *letter < '\u{2000}');
    let are_plain_letters = both(char::is_ascii) || both(|letter| ('а'..='я').contains(letter));
    a == b || may_have_accents && !are_plain_letters
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `+name` sets, `-name` rolls back; each step is ten records after the one before.
    fn undone(steps: &str) -> Option<Vec<(u64, u64)>> {
        let mut savepoints = Savepoints::default();
        for (number, step) in (0..).step_by(10).zip(steps.split(' ')) {
            match step.split_at(1) {
                ("+", name) => savepoints.set(name, number),
                (_, name) => savepoints.roll_back(name, number).ok()?,
            }
        }
        Some(
            savepoints
                .into_undone()
                .iter()
                .map(|r| (r.start, r.end))
                .collect(),
        )
    }

    #[test]
    fn nested_and_reused_names() {
        assert_eq!(undone("+a +b -b").unwrap(), [(10, 20)]);
        assert_eq!(undone("+a +b -b -A").unwrap(), [(0, 30)]);
        assert_eq!(undone("+a +a -a").unwrap(), [(10, 20)]);
        assert_eq!(undone("+a -a -a +b -b").unwrap(), [(0, 20), (30, 40)]);
        assert_eq!(undone("+a +b -a -b"), None);
    }

    #[test]
    fn names_outside_ascii() {
        assert_eq!(undone("+é +x1 -E").unwrap(), [(0, 20)]);
        assert_eq!(undone("+一 +二 -一").unwrap(), [(0, 20)]);
        assert_eq!(undone("+да +до -ДА").unwrap(), [(0, 20)]);
        assert_eq!(undone("+e +é -e"), None);
    }
}
