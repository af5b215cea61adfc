//! Randomized tests that also run by hand for as long as one likes: fault injection and the differential test.

pub mod differential;
pub mod nemesis;
