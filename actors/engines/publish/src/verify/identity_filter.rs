//! Selects the rows that a repair sends, in bounded memory.

use std::collections::HashSet;

/// Identities that are held exactly.
const MAX_EXACT: usize = 1_000_000;
/// The words of the Bloom filter: 32 MiB.
const WORDS: usize = 1 << 22;

/// A set of row identities, which are random hashes. A large one becomes a Bloom filter, and then contains some others too.
#[derive(Debug)]
pub(super) enum IdentityFilter {
    Exact(HashSet<u128>),
    Bloom(Vec<u64>),
}

impl IdentityFilter {
    pub(super) fn new() -> Self {
        Self::Exact(HashSet::new())
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Exact(identities) if identities.is_empty())
    }

    pub(super) fn insert(&mut self, identity: u128) {
        match self {
            Self::Bloom(words) => words[word_of(identity)] |= bits_of(identity),
            Self::Exact(identities) if identities.len() < MAX_EXACT => {
                identities.insert(identity);
            }
            Self::Exact(identities) => {
                let earlier = std::mem::take(identities);
                *self = Self::Bloom(vec![0; WORDS]);
                for identity in earlier.into_iter().chain([identity]) {
                    self.insert(identity);
                }
            }
        }
    }

    pub(super) fn contains(&self, identity: u128) -> bool {
        match self {
            Self::Exact(identities) => identities.contains(&identity),
            Self::Bloom(words) => words[word_of(identity)] & bits_of(identity) == bits_of(identity),
        }
    }
}

fn word_of(identity: u128) -> usize {
    (identity >> 64) as usize % WORDS
}

fn bits_of(identity: u128) -> u64 {
    let [a, b, c, ..] = identity.to_le_bytes();
    (1 << (a % 64)) | (1 << (b % 64)) | (1 << (c % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(number: usize) -> u128 {
        let mixed = (number as u128).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        (mixed ^ (mixed >> 67)).wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645)
    }

    #[test]
    fn a_large_set_loses_no_identity_and_adds_few() {
        let count = MAX_EXACT + 1_000;
        let mut filter = IdentityFilter::new();
        for number in 0..count {
            filter.insert(identity(number));
        }

        assert!(matches!(filter, IdentityFilter::Bloom(_)));
        assert!((0..count).all(|number| filter.contains(identity(number))));
        let others = (count..count + 100_000).filter(|number| filter.contains(identity(*number)));
        assert!(others.count() < 100);
    }
}
