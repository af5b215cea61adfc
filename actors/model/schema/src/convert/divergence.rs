//! Expressions for which the destination may compute other values than the source.
//!
//! The differences between servers were measured on MySQL 8.0, MariaDB 10.11 and seekdb 1.4.

use oms_core::GeneratedKind;

use super::{CharsetRules, ConvertOptions, charset::same_bytes, report::ConversionReport, time_zone};
use crate::{
    ColumnDefinition, DataType, DestinationTraits, Flavor, IndexDefinition, ReferenceAction, SourceTraits,
    TableDefinition, syntax,
};

/// Functions of a string's bytes, which give the same for a binary string.
pub(crate) const BYTE_FUNCTIONS: &[&str] = &[
    "md5",
    "sha",
    "sha1",
    "sha2",
    "crc32",
    "crc32c",
    "length",
    "octet_length",
    "lengthb",
    "bit_length",
    "hex",
    "to_base64",
    "ascii",
];
const ENCODING_FUNCTIONS: &[&str] = &["binary", "ord", "compress", "aes_encrypt", "unhex", "from_base64"];
const CASE_FUNCTIONS: &[&str] = &["upper", "ucase", "lower", "lcase"];
const COLLATION_FUNCTIONS: &[&str] = &[
    "locate",
    "instr",
    "position",
    "field",
    "find_in_set",
    "strcmp",
    "greatest",
    "least",
    "nullif",
    "regexp_like",
    "regexp_instr",
    "regexp_substr",
    "regexp_replace",
];
/// MariaDB allows these in virtual columns, which then have no value that could be stored.
const VOLATILE_FUNCTIONS: &[&str] = &[
    "now",
    "current_timestamp",
    "curdate",
    "current_date",
    "curtime",
    "sysdate",
    "utc_date",
    "utc_timestamp",
    "rand",
    "uuid",
    "user",
    "current_user",
    "database",
];

/// A reason why the destination may evaluate an expression differently from the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Divergence<'t> {
    /// The expression reads the bytes of a column whose character set is converted.
    Bytes(&'t ColumnDefinition),
    /// The expression changes the case of a column whose collation is converted.
    Case(&'t ColumnDefinition),
    /// The expression compares such a column.
    Comparison(&'t ColumnDefinition),
    /// OceanBase rounds a JSON number to a DECIMAL by its binary value, MySQL by its digits: 1.005 is 1.00 or 1.01.
    JsonDecimal,
    /// The servers implement a function or a conversion differently.
    Server,
    /// The column identifies rows, so changes must write it.
    Key,
}

impl Divergence<'_> {
    /// The reason, as the end of "an expression that …".
    pub(crate) fn reason(self) -> String {
        match self {
            Self::Bytes(input) => format!(
                "reads the bytes of `{}`, whose character set is converted",
                input.name
            ),
            Self::Case(input) | Self::Comparison(input) => {
                format!("depends on the collation of `{}`, which is converted", input.name)
            }
            Self::Key => "identifies the rows".to_owned(),
            Self::JsonDecimal => "rounds a JSON number".to_owned(),
            Self::Server => "the destination may compute differently".to_owned(),
        }
    }
}

/// Finds divergences in the expressions of one source table.
pub(crate) struct DivergenceFinder<'t> {
    pub(crate) table: &'t TableDefinition,
    pub(crate) source: &'t SourceTraits,
    pub(crate) destination: &'t DestinationTraits,
    pub(crate) charsets: &'t CharsetRules,
}

impl<'t> DivergenceFinder<'t> {
    /// Finds the divergences of an expression whose value is stored in a column of type `result`.
    pub(crate) fn find(&self, expression: &str, result: &DataType) -> Vec<Divergence<'t>> {
        let operations = syntax::operations(expression);
        let uses = |names: &[&str]| operations.iter().any(|name| names.contains(&name.as_str()));
        let inputs = self.inputs(expression);
        let is_no_string = |name: &str| self.table.column(name).is_some_and(|c| !c.ty.is_character());
        let reads_bytes = uses(BYTE_FUNCTIONS)
            || uses(ENCODING_FUNCTIONS)
            || result.is_binary()
            || inputs.iter().any(|c| c.ty.is_binary());
        let mut found = Vec::new();
        for input in inputs.iter().filter(|c| c.ty.is_character()) {
            let (charset, collation) = self
                .table
                .column_charset(input, &|charset| self.source.default_collation(charset));
            let mapped = self.charsets.map(&charset, &collation, self.destination);
            let is_recoded = !same_bytes(&charset, &mapped.charset);
            if is_recoded && reads_bytes {
                found.push(Divergence::Bytes(input));
            }
            if (is_recoded || !mapped.equivalent) && uses(CASE_FUNCTIONS) {
                found.push(Divergence::Case(input));
            }
            if !mapped.equivalent
                && (uses(COLLATION_FUNCTIONS) || syntax::compares_strings(expression, &is_no_string))
            {
                found.push(Divergence::Comparison(input));
            }
        }
        if self.source.flavor != self.destination.flavor {
            let is_decimal = matches!(result, DataType::Decimal { .. });
            if syntax::json_decimals_as_text(expression, is_decimal) != expression {
                found.push(Divergence::JsonDecimal);
            }
            if self.servers_differ(&operations, &inputs, result) {
                found.push(Divergence::Server);
            }
        }
        found
    }

    fn inputs(&self, expression: &str) -> Vec<&'t ColumnDefinition> {
        let words: Vec<String> = syntax::words(expression)
            .iter()
            .map(|word| word.to_lowercase())
            .collect();
        self.table
            .columns
            .iter()
            .filter(|c| words.contains(&c.name.to_lowercase()))
            .collect()
    }

    fn servers_differ(&self, operations: &[String], inputs: &[&ColumnDefinition], result: &DataType) -> bool {
        use DataType as T;
        let uses = |names: &[&str]| operations.iter().any(|name| names.contains(&name.as_str()));
        let reads = |test: &dyn Fn(&T) -> bool| inputs.iter().any(|column| test(&column.ty));
        let is_printed = result.is_character() || uses(BYTE_FUNCTIONS);
        // MariaDB keeps JSON as text, and converts its values as text.
        let of_mariadb = [self.source.flavor, self.destination.flavor].contains(&Flavor::MariaDb)
            && (uses(&["->", "->>", "regexp_substr", "regexp_replace"])
                || operations.iter().any(|name| name.starts_with("json_")));
        // One server rounds the fraction of a second where another cuts it off.
        let loses_fraction = reads(&|ty| matches!(ty, T::Time(1..) | T::DateTime(1..)) && ty != result)
            && (uses(&["timestampdiff", "time_to_sec"])
                || matches!(result, T::Time(_) | T::DateTime(_))
                || *result == T::Date && !uses(&["date", "cast"]));
        of_mariadb
            || loses_fraction
            || uses(&["soundex", "weight_string", "compress"])
            || uses(&["returning"]) && uses(&["decimal"])
            || operations.iter().filter(|name| *name == "/").count() > 1
            || is_printed && reads(&|ty| matches!(ty, T::Real { double: false, .. }))
            || is_printed
                && reads(&|ty| matches!(ty, T::Decimal { .. }))
                && uses(&["if", "case", "greatest", "least"])
    }

    /// The generated columns that become ordinary ones and take the source's values, each with the reason. Divergent columns that
    /// cannot are reported. `computed` names those that an existing table of the destination generates.
    pub(super) fn copied(
        &self,
        options: &ConvertOptions,
        computed: &[&str],
        report: &mut ConversionReport,
    ) -> Vec<(&'t ColumnDefinition, Divergence<'t>)> {
        let mut copied = Vec::new();
        for column in &self.table.columns {
            let Some(generated) = column
                .generated
                .as_ref()
                .filter(|_| !time_zone::column_depends(self.table, column, 0))
            else {
                continue;
            };
            let changes_case = options.has_own_case_rules
                && CASE_FUNCTIONS
                    .iter()
                    .any(|function| syntax::has_function(&generated.expression, function));
            let found = self.find(&generated.expression, &column.ty).first().copied();
            let is_key = options.native_defaults
                && self
                    .table
                    .primary_key()
                    .and_then(IndexDefinition::whole_columns)
                    .is_some_and(|key| key.contains(&column.name.as_str()));
            let Some(divergence) = found
                .or(is_key.then_some(Divergence::Key))
                .or(changes_case.then_some(Divergence::Server))
            else {
                continue;
            };
            if !options.keep_generated
                && self.source.logged_generated.contains(&generated.kept)
                && !self.changes_unlogged(column)
                && !computed
                    .iter()
                    .any(|name| name.eq_ignore_ascii_case(&column.name))
            {
                copied.push((column, divergence));
            } else {
                report.weakened(
                    &format!("column {}", syntax::identifier(&column.name)),
                    &format!("generated column that {}", divergence.reason()),
                    "the source's values",
                    "the destination's, which verification compares",
                );
            }
        }
        copied
    }

    /// Whether the value of a virtual column can change without a logged row: by the clock, or by the action of a foreign key.
    fn changes_unlogged(&self, column: &'t ColumnDefinition) -> bool {
        let mut read = vec![column];
        let mut next = 0;
        while let Some(&column) = read.get(next) {
            next += 1;
            if let Some(generated) = column
                .generated
                .as_ref()
                .filter(|g| g.kept == GeneratedKind::Virtual)
            {
                if VOLATILE_FUNCTIONS
                    .iter()
                    .any(|function| syntax::has_function(&generated.expression, function))
                {
                    return true;
                }
                let mut inputs = self.inputs(&generated.expression);
                inputs.retain(|input| !read.contains(input));
                read.extend(inputs);
            }
        }
        let updating = self.table.foreign_keys.iter().filter(|key| {
            key.on_delete == Some(ReferenceAction::SetNull)
                || matches!(
                    key.on_update,
                    Some(ReferenceAction::Cascade | ReferenceAction::SetNull)
                )
        });
        updating
            .flat_map(|key| &key.columns)
            .any(|name| read.iter().any(|c| c.name.eq_ignore_ascii_case(name)))
    }
}
