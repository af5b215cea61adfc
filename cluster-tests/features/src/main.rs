//! Cargo needs a target in every package; only this package's manifest matters.
//!
//! Cargo chooses a library's features by the selected packages, and compiles it again for each choice. Selecting this
//! package as well gives every selection the same features. `deploy/test` fails if one is missing here.

fn main() {}
