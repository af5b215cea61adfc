//! Parses command-line arguments into the API's enum values.

use clap::builder::{PossibleValuesParser, TypedValueParser};

/// Takes one of an enum's short names.
pub(crate) fn one_of<T: Clone + Default + Send + Sync + 'static>(
    names: &'static [&'static str],
    from_name: fn(&str) -> Option<T>,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(names).map(move |name| from_name(&name).unwrap_or_default())
}
