//! The seeds of random tests.

/// The number in the environment variable `variable`, or else in `TEST_SEED`, which the long tier draws, or else `fixed`.
///
/// # Errors
/// The variable holds no number.
pub fn seed(variable: &str, fixed: u64) -> Result<u64, std::num::ParseIntError> {
    let given = std::env::var(variable).or_else(|_| std::env::var("TEST_SEED"));
    given.map_or(Ok(fixed), |text| text.parse())
}
