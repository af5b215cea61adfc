//! Randomized tests that can also be run by hand for any duration: fault injection and the differential test.

pub mod differential;
pub mod nemesis;
