//! The answers of a source about its comparisons.
//!
//! Checking a filter does no I/O: it notes the questions that have no answer yet, and is repeated once they have one. So the
//! source is asked only what the filter needs, and nothing for a filter over numbers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_charset::Collation;
use oms_core::{CollationName, Comparisons, Failure, SqlSettings};
use parking_lot::Mutex;

/// What one source has answered so far.
#[derive(Debug, Default)]
pub struct SourceFacts {
    known: Mutex<Answers>,
}

#[derive(Debug, Default)]
struct Answers {
    settings: Option<SqlSettings>,
    collations: BTreeMap<CollationName, Option<Arc<Collation>>>,
    like_matches: BTreeMap<(CollationName, char), Option<Vec<char>>>,
    utc_offsets: BTreeMap<i64, Option<i64>>,
}

/// A call of [`Comparisons`].
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Question {
    Settings,
    Collation(CollationName),
    LikeMatches(CollationName, char),
    UtcOffset(i64),
}

impl SourceFacts {
    pub(super) async fn ask(&self, source: &dyn Comparisons, question: Question) -> Result<(), Failure> {
        match question {
            Question::Settings => {
                let answer = source.settings().await?;
                self.known.lock().settings = Some(answer);
            }
            Question::Collation(name) => {
                let answer = source.collation(&name).await?;
                self.known.lock().collations.insert(name, answer);
            }
            Question::LikeMatches(name, character) => {
                let answer = source.like_matches(&name, character).await?;
                self.known.lock().like_matches.insert((name, character), answer);
            }
            Question::UtcOffset(seconds) => {
                let answer = source.utc_offset(seconds).await?;
                self.known.lock().utc_offsets.insert(seconds, answer);
            }
        }
        Ok(())
    }
}

/// Looks up answers. Each method returns `None` and notes the question if it has not been asked yet.
pub(super) struct Inquiry<'f> {
    facts: &'f SourceFacts,
    pub(super) open: BTreeSet<Question>,
}

impl<'f> Inquiry<'f> {
    pub(super) fn new(facts: &'f SourceFacts) -> Self {
        Self {
            facts,
            open: BTreeSet::new(),
        }
    }

    pub(super) fn settings(&mut self) -> Option<SqlSettings> {
        let answer = self.facts.known.lock().settings;
        self.or_note(answer, Question::Settings)
    }

    pub(super) fn collation(&mut self, name: &CollationName) -> Option<Option<Arc<Collation>>> {
        let answer = self.facts.known.lock().collations.get(name).cloned();
        self.or_note(answer, Question::Collation(name.clone()))
    }

    pub(super) fn like_matches(
        &mut self,
        name: &CollationName,
        character: char,
    ) -> Option<Option<Vec<char>>> {
        let key = (name.clone(), character);
        let answer = self.facts.known.lock().like_matches.get(&key).cloned();
        self.or_note(answer, Question::LikeMatches(key.0, character))
    }

    pub(super) fn utc_offset(&mut self, seconds: i64) -> Option<Option<i64>> {
        let answer = self.facts.known.lock().utc_offsets.get(&seconds).copied();
        self.or_note(answer, Question::UtcOffset(seconds))
    }

    fn or_note<T>(&mut self, answer: Option<T>, question: Question) -> Option<T> {
        if answer.is_none() {
            self.open.insert(question);
        }
        answer
    }
}
