//! Changes a column from text to binary, or from binary to text, when its character set differs at the destination.
//!
//! Both servers keep the stored bytes, but the same text has different bytes on each. So the destination's bytes are
//! transcoded first, through a staging column, which makes each UPDATE idempotent.

use oms_charset::Decoder;

use super::{
    DdlPart, DdlPostcondition, DdlStep,
    alteration::{AlteredColumn, TableAlteration},
    diff::{ChangeOrder, TableChange},
    existing_rows::{RECOPY_ADVICE, kept_times},
};
use crate::{
    ColumnDefinition, DataType, DestinationTraits, TableDefinition, convert::same_bytes,
    definition::column_clause, syntax,
};

const STAGING_COLUMN: &str = "omsnode_recoded";

/// A conversion of bytes from one character set to another, as SQL for the destination.
pub(super) enum Recoding<'c> {
    /// The destination has both.
    Convert(&'c str, &'c str),
    /// Recodes between a single-byte set and UTF-8: each character's bytes before and after. They are percent-encoded
    /// in between, so that no replacement matches the result of another.
    Replace(Vec<(u8, [Vec<u8>; 2])>),
}

impl<'c> Recoding<'c> {
    /// `None`: the destination cannot do it.
    pub(super) fn new(from: &'c str, to: &'c str, destination: &DestinationTraits) -> Option<Self> {
        if destination.has_charset(from) && destination.has_charset(to) {
            return Some(Self::Convert(from, to));
        }
        let encodes = from.starts_with("utf8");
        let (single, unicode) = if encodes { (to, from) } else { (from, to) };
        if !unicode.starts_with("utf8") || crate::difference::capacity::character_bytes(single) > 1 {
            return None;
        }
        let decoder = Decoder::find(single).filter(Decoder::is_ascii_compatible)?;
        let characters = std::iter::once(b'%').chain(128..=255).filter_map(|byte| {
            let text = decoder.decode(&[byte]).ok()?.into_bytes();
            match encodes {
                // armscii8 repeats some characters of ASCII.
                true => (byte == b'%' || !text.is_ascii()).then(|| (byte, [text, vec![byte]])),
                false => Some((byte, [vec![byte], text])),
            }
        });
        Some(Self::Replace(characters.collect()))
    }

    /// The first half.
    fn stage(&self, value: &str) -> String {
        // OceanBase refuses to CAST a long value.
        let bytes = format!("CONVERT({value} USING binary)");
        match self {
            Self::Convert(from, to) => {
                format!("CONVERT(CONVERT(CONVERT({bytes} USING {from}) USING {to}) USING binary)")
            }
            Self::Replace(characters) => characters.iter().fold(bytes, |sql, (code, [before, _])| {
                format!("REPLACE({sql},{},'%{code:02X}')", hex(before))
            }),
        }
    }

    /// The second half.
    fn finish(&self, staged: String) -> String {
        match self {
            Self::Convert(..) => staged,
            Self::Replace(characters) => characters.iter().rev().fold(staged, |sql, (code, [_, after])| {
                format!("REPLACE({sql},'%{code:02X}',{})", hex(after))
            }),
        }
    }

    /// The converted bytes of a value.
    pub(super) fn converted_bytes(&self, value: &str) -> String {
        self.finish(self.stage(value))
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02X}")).collect();
    format!("x'{}'", digits.concat())
}

/// The condition for values whose bytes may differ between two character sets.
pub(super) fn affected(column: &ColumnDefinition, charsets: [&str; 2]) -> String {
    let name = syntax::identifier(&column.name);
    if !charsets
        .iter()
        .all(|charset| Decoder::find(charset).is_some_and(|d| d.is_ascii_compatible()))
    {
        return format!("LENGTH({name}) > 0");
    }
    match column.ty.is_character() {
        true => format!("LENGTH(CONVERT({name} USING utf8mb4)) <> CHAR_LENGTH({name})"),
        // Invalid UTF-8 is cut off, replaced or NULL.
        false => format!(
            "NOT (CONVERT(CONVERT({name} USING utf8mb4) USING binary) <=> {name} AND CHAR_LENGTH(CONVERT({name} USING utf8mb4)) <=> LENGTH({name}))"
        ),
    }
}

/// The character sets from and to which the bytes of a column must be converted.
fn charsets<'a>(column: &AlteredColumn<'a>) -> Option<[&'a str; 2]> {
    let (old, source_new) = (column.old?, column.source_new.filter(|c| c.generated.is_none())?);
    let (from, to) = match (old.ty.is_binary(), column.new.ty.is_binary()) {
        (false, true) => (old, column.source_old?),
        (true, false) => (source_new, column.new),
        _ => return None,
    };
    let (from, to) = (from.charset.as_deref()?, to.charset.as_deref()?);
    (!same_bytes(from, to)).then_some([from, to])
}

/// The steps that convert the bytes. `before` gets the binary types that the columns have afterwards. Where the destination cannot
/// convert, a guard stops at the first value that needs it.
pub(super) fn changes(
    a: &TableAlteration<'_>,
    before: &mut TableDefinition,
    guards: &mut Vec<DdlStep>,
) -> Vec<TableChange> {
    let mut list = Vec::new();
    for column in &a.columns {
        let (Some(old), Some([from, to])) = (column.old, charsets(column)) else {
            continue;
        };
        let Some(recoding) =
            Recoding::new(from, to, a.r.destination).filter(|_| before.column(STAGING_COLUMN).is_none())
        else {
            let reason = format!(
                "column {:?} changes between text and bytes, and the destination cannot convert its values from {from} to {to}; {RECOPY_ADVICE}",
                old.name
            );
            guards.push(DdlStep::guard(a.to, Some(&affected(old, [from, to])), reason));
            continue;
        };
        let wide = ColumnDefinition {
            nullable: old.nullable,
            ..ColumnDefinition::new(&old.name, wide_enough(&old.ty))
        };
        let (name, kept) = (syntax::identifier(&old.name), kept_times(before, &old.name, ""));
        let alter = |clause: String, staged: Option<bool>| {
            let fact = staged
                .map(|there| DdlPostcondition::new(a.to, DdlPart::Column(STAGING_COLUMN.to_owned()), there));
            TableChange::new(ChangeOrder::Prepare, clause, Vec::from_iter(fact)).alone()
        };
        let update = |column: &str, value: String, rows: String| {
            TableChange::statement(
                ChangeOrder::Prepare,
                format!("UPDATE {} SET {column} = {value}{kept} WHERE {rows}", a.to),
                Vec::new(),
            )
        };
        // In an UPDATE, strict mode refuses to read bytes as text.
        let rows = if old.ty.is_binary() {
            format!("{name} IS NOT NULL")
        } else {
            affected(old, [from, to])
        };
        list.extend([
            alter(format!("ADD COLUMN {STAGING_COLUMN} longblob"), Some(true)),
            update(STAGING_COLUMN, recoding.stage(&name), rows),
            alter(
                format!("MODIFY COLUMN {}", column_clause(&wide, a.r.destination.flavor)),
                None,
            ),
            update(
                &name,
                recoding.finish(STAGING_COLUMN.to_owned()),
                format!("{STAGING_COLUMN} IS NOT NULL"),
            ),
            alter(format!("DROP COLUMN {STAGING_COLUMN}"), Some(false)),
        ]);
        if let Some(now) = before.columns.iter_mut().find(|c| c.name == old.name) {
            *now = wide;
        }
    }
    list
}

/// A binary type that holds a column's values in any character set, and can stay in its keys.
fn wide_enough(ty: &DataType) -> DataType {
    use DataType as T;
    match ty {
        T::Char(n) | T::VarChar(n) | T::Binary(n) | T::VarBinary(n) if *n <= 4096 => T::VarBinary(4 * n),
        T::Enum(_) => T::VarBinary(4 * 255),
        _ => T::Blob(4),
    }
}
