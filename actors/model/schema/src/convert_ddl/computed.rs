//! Corrects or guards expressions that a statement evaluates for existing rows, where the destination may evaluate them
//! differently from the source.

use super::{
    DdlStep,
    alteration::{AlteredColumn, TableAlteration},
    existing_rows::RECOPY_ADVICE,
    recode::{self, Recoding},
};
use crate::{
    ColumnDefinition, DataType, Flavor,
    convert::{BYTE_FUNCTIONS, Divergence, DivergenceFinder},
    syntax,
};

/// Printable ASCII and CJK ideographs.
const PLAIN_CHARACTERS: &str = " -~\u{4e00}-\u{9fa5}";
/// Letters of Latin-1 that are a letter of ASCII with an accent.
const ACCENTED_LETTERS: &str = "À-ÅÇ-ÏÑ-ÖÙ-Ýà-åç-ïñ-öù-ý";
/// Ranges with letters whose other case is unknown to `utf8mb4_general_ci`.
const NEWER_CASES: &str = "\u{180}\u{19a}\u{19e}\u{220}\u{23a}-\u{2af}\u{370}-\u{37f}\u{3cf}-\u{3ff}\u{48a}-\u{48f}\u{4c0}-\u{4cf}\
    \u{4f6}-\u{52f}\u{10a0}-\u{10cd}\u{13a0}-\u{13fd}\u{1c80}-\u{1dbf}\u{1e9c}-\u{1e9f}\u{1efa}-\u{1eff}\u{2132}\u{214e}\u{2183}\u{2184}\
    \u{2c00}-\u{2d2f}\u{a640}-\u{abbf}\u{10400}-\u{1e943}";

/// An expression that gives the source's values at the destination, if the source's own does not. Guards are added for the rows for
/// which there is none.
pub(super) fn corrected(
    a: &TableAlteration<'_>,
    column: &AlteredColumn<'_>,
    expression: &str,
    guards: &mut Vec<DdlStep>,
) -> Option<String> {
    let divergences = DivergenceFinder {
        table: a.source.after,
        source: a.r.source,
        destination: a.r.destination,
        charsets: &a.r.options.charsets,
    };
    let is_written = column.new.generated.is_none();
    let mut value = expression.to_owned();
    for divergence in divergences.find(expression, &column.new.ty) {
        let source = match divergence {
            Divergence::Bytes(input) | Divergence::Case(input) | Divergence::Comparison(input) => input,
            Divergence::JsonDecimal if a.r.destination.flavor == Flavor::OceanBase => {
                value =
                    syntax::json_decimals_as_text(&value, matches!(column.new.ty, DataType::Decimal { .. }));
                continue;
            }
            // No condition identifies the rows; the conversion has a note.
            Divergence::JsonDecimal | Divergence::Server | Divergence::Key => continue,
        };
        let Some(input) = a.columns.iter().find(|c| c.source_new == Some(source)) else {
            continue;
        };
        let [from, to] = [input.new, source].map(|c| c.charset.as_deref().unwrap_or_default());
        if matches!(divergence, Divergence::Bytes(_))
            && is_written
            && syntax::is_only_argument_of(expression, &source.name, BYTE_FUNCTIONS)
            && let Some(recoding) = Recoding::new(from, to, a.r.destination)
        {
            let bytes = |name: &str| {
                (a.source.after.column(name) == Some(source))
                    .then(|| recoding.converted_bytes(&syntax::identifier(name)))
            };
            value = syntax::replace_columns(&value, &bytes);
            continue;
        }
        let rows = match (divergence, input.old) {
            (_, None) if source.default.is_none() && source.generated.is_none() => continue,
            (_, None) => None,
            (Divergence::Bytes(_), Some(old)) => Some(recode::affected(old, [from, to])),
            (_, Some(old)) => Some(unusual_strings(
                old,
                source,
                input.new,
                matches!(divergence, Divergence::Case(_)),
            )),
        };
        let reason = format!(
            "column {:?} {}, so existing rows may get other values; {RECOPY_ADVICE}",
            column.new.name,
            divergence.reason()
        );
        guards.push(DdlStep::guard(a.to, rows.as_deref(), reason));
    }
    (is_written && value != expression).then_some(value)
}

/// The condition for strings of the column `old` that the collations of `source` and `new` may compare, or map to the other case,
/// differently.
fn unusual_strings(
    old: &ColumnDefinition,
    source: &ColumnDefinition,
    new: &ColumnDefinition,
    maps_case: bool,
) -> String {
    let [from, to] = [source, new].map(|c| c.collation.as_deref().unwrap_or_default());
    let is_untailored = from.contains("_unicode_")
        || ["utf8mb4_0900_", "utf8mb4_uca1400_ai"]
            .iter()
            .any(|start| from.starts_with(start));
    let pattern = match maps_case {
        _ if from.contains("turkish") => format!("[^{PLAIN_CHARACTERS}]|[iI]"),
        true if from.starts_with("utf") => format!("[{NEWER_CASES}]"),
        true => format!("[^{PLAIN_CHARACTERS}{ACCENTED_LETTERS}[:space:]]"),
        false if from.ends_with("_ci") != to.ends_with("_ci") => ".".to_owned(),
        false if is_untailored => format!("[^{PLAIN_CHARACTERS}{ACCENTED_LETTERS}[:space:]]| $"),
        false => format!("[^{PLAIN_CHARACTERS}[:space:]]| $"),
    };
    format!(
        "CONVERT({} USING utf8mb4) COLLATE utf8mb4_bin REGEXP {}",
        syntax::identifier(&old.name),
        syntax::text(&pattern)
    )
}
