//! Determines which changes of a column's type keep every value as it is.

/// A type's OID and its modifier (`atttypmod`).
pub(crate) type DeclaredType = (u32, i32);

const TEXT_OID: u32 = 25;
const VARCHAR_OID: u32 = 1043;
const NUMERIC_OID: u32 = 1700;
/// `int2`, `int4` and `int8`.
const INTEGER_OIDS: [u32; 3] = [21, 23, 20];

/// Whether the server changes the type without rewriting the table, and the values keep their text.
pub(crate) fn widens(before: DeclaredType, after: DeclaredType) -> bool {
    // The modifier counts a header of four bytes, and has the precision above the scale.
    let scale = |modifier: i32| modifier.wrapping_sub(4) & 0xffff;
    match (before, after) {
        ((TEXT_OID | VARCHAR_OID, _), (TEXT_OID | VARCHAR_OID, -1)) => true,
        ((VARCHAR_OID, from @ 0..), (VARCHAR_OID, to)) => from <= to,
        ((NUMERIC_OID, from @ 0..), (NUMERIC_OID, to)) => from <= to && scale(from) == scale(to),
        _ => false,
    }
}

/// Whether the text of every value is one of the later type, too.
pub(crate) fn can_read_as(before: DeclaredType, after: DeclaredType) -> bool {
    let size = |(oid, _): DeclaredType| INTEGER_OIDS.iter().position(|integer| *integer == oid);
    let is_larger_integer = size(before).zip(size(after)).is_some_and(|(from, to)| from <= to);
    is_larger_integer || [TEXT_OID, VARCHAR_OID].contains(&after.0) || widens(before, after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_more_room_for_the_same_values_widens() {
        let (varchar, text) = (|length: i32| (VARCHAR_OID, length + 4), (TEXT_OID, -1));
        let numeric = |precision: i32, scale: i32| (NUMERIC_OID, (precision << 16 | scale) + 4);
        for (before, after, expected) in [
            (varchar(10), varchar(20), true),
            (varchar(20), varchar(10), false),
            (varchar(10), text, true),
            (text, varchar(10), false),
            ((VARCHAR_OID, -1), varchar(10), false),
            (numeric(8, 2), numeric(12, 2), true),
            (numeric(8, 2), numeric(12, 3), false),
            (numeric(8, 2), (NUMERIC_OID, -1), false),
            ((23, -1), (20, -1), false),
        ] {
            assert_eq!(widens(before, after), expected, "{before:?} {after:?}");
        }
        assert!(can_read_as((23, -1), (20, -1)) && !can_read_as((20, -1), (23, -1)));
    }
}
