//! A model of a topology: databases, links that decide provisionally, applications, and the component that runs anti-entropy.

mod adapter;
mod component;
mod database;
mod world;

pub(crate) use component::ModelComponent;
pub(crate) use database::{Action, Key, Operation, Row, Table};
pub(crate) use world::{TopologyModel, Workload};

/// SplitMix64, so that a seed names the same history in every build.
#[derive(Debug)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    pub(crate) fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == 0
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}
