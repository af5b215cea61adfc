//! The kinds of behaviour that a conversion can lose.

use serde::{Deserialize, Serialize};

/// A behaviour of the source that a converted object lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    /// A column has no default.
    Default,
    /// A column is no longer computed.
    Generated,
    /// A column compares by bytes.
    CaseInsensitive,
    /// A column ignores accents, too.
    Accents,
    /// A unique key is checked for each row.
    Deferrable,
    /// A unique key is not enforced.
    Unique,
    /// A unique key lets NULL repeat.
    EqualNulls,
    /// A check is not enforced.
    Check,
    /// A foreign key is not enforced.
    ForeignKey,
    /// A foreign key is checked for each row.
    DeferredForeignKey,
    /// A foreign key accepts NULL in some of its columns.
    MatchFull,
    /// Every account finds all rows.
    RowSecurity,
    /// Rows no longer expire.
    Expiry,
    /// A row-level policy is not enforced.
    Policy,
    /// Statements are not rewritten.
    Rule,
    /// A view is missing.
    View,
    /// A view may give other values.
    ViewResult,
    /// A view reads with its definer's rights.
    ViewSecurity,
    /// A column has got a length in order to keep its default.
    TextLength,
    /// Existing rows get the destination's time in an added column.
    FillTime,
}
