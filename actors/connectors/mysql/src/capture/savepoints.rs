//! Tracks which records of a transaction were rolled back to a savepoint.

use std::{collections::VecDeque, ops::Range};

use super::event::error::EventError;

/// Savepoints that are remembered, and rollbacks. The log does not show when a savepoint is released.
const MAX_SAVEPOINTS: usize = 500_000;

/// The savepoints of one transaction. Records are known by their number in it.
#[derive(Debug, Default)]
pub(super) struct Savepoints {
    /// Oldest first. A name that is used again hides its earlier use.
    set: VecDeque<(Box<str>, u64)>,
    /// Ascending, without overlaps.
    undone: Vec<Range<u64>>,
}

impl Savepoints {
    pub(super) fn set(&mut self, name: &str, number: u64) {
        if self.set.len() == MAX_SAVEPOINTS {
            self.set.pop_front();
        }
        self.set.push_back((name.to_lowercase().into(), number));
    }

    /// The savepoint stays, later ones go.
    pub(super) fn roll_back(&mut self, name: &str, number: u64) -> Result<(), EventError> {
        let refuse = |why: &str| EventError::unknown(format!("a rollback to savepoint `{name}`, {why}"));
        let wanted = name.to_lowercase();
        let mut candidates =
            (self.set.iter().enumerate().rev()).filter(|(_, (set, _))| may_be_equal(set, &wanted));
        let Some((at, (found, from))) = candidates.next() else {
            return Err(refuse("which is not among those of the transaction"));
        };
        if **found != *wanted && candidates.any(|(_, (other, _))| other != found) {
            return Err(refuse(
                "which differs from another one only in letters outside ASCII",
            ));
        }
        let from = *from;
        self.set.truncate(at + 1);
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

/// Servers compare the names without regard to accents, which only scripts below U+2000 have.
fn may_be_equal(a: &str, b: &str) -> bool {
    let cyrillic = |c: char| ('а'..='я').contains(&c);
    let alike = |(x, y): (char, char)| {
        let letters = [x, y].iter().all(|c| c.is_alphabetic() && *c < '\u{2000}');
        x == y || letters && !(x.is_ascii() && y.is_ascii()) && !(cyrillic(x) && cyrillic(y))
    };
    a.chars().count() == b.chars().count() && a.chars().zip(b.chars()).all(alike)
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
