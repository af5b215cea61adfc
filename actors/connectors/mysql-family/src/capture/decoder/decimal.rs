//! Decodes DECIMAL values: groups of nine digits in four bytes, big endian, complemented when negative, with the sign
//! in the top bit (the servers' `decimal2bin`).

use crate::capture::{bytes_reader::BytesReader, event::error::EventError};

/// The size of a group in bytes, by its number of digits.
const PARTIAL_GROUP_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

/// The exclusive upper bound of a group, by its number of digits.
const GROUP_BOUNDS: [u32; 10] = [
    1,
    10,
    100,
    1_000,
    10_000,
    100_000,
    1_000_000,
    10_000_000,
    100_000_000,
    1_000_000_000,
];

fn group_bytes(digits: usize) -> usize {
    PARTIAL_GROUP_BYTES.get(digits).copied().unwrap_or_default()
}

/// The stored size of a number, in bytes.
pub(crate) fn stored_length(precision: u8, scale: u8) -> usize {
    let whole = usize::from(precision.saturating_sub(scale));
    let scale = usize::from(scale);
    whole / 9 * 4 + group_bytes(whole % 9) + scale / 9 * 4 + group_bytes(scale % 9)
}

/// A buffer for the text of any DECIMAL that a server stores: 81 digits, a leading zero, sign and point.
pub(crate) type DecimalBuffer = [u8; 96];

/// Reads a number, and writes its canonical text into `text`.
///
/// Groups are written from the last to the first, each with nine digits. The next group overwrites the excess of a short one.
pub(crate) fn read<'t>(
    reader: &mut BytesReader<'_>,
    precision: u8,
    scale: u8,
    text: &'t mut DecimalBuffer,
) -> Result<&'t str, EventError> {
    let stored = reader.take(stored_length(precision, scale))?;
    let Some(first) = stored.first() else {
        return Err(EventError::corrupt("a decimal without digits"));
    };
    let negative = first & 0x80 == 0;
    let whole = usize::from(precision.saturating_sub(scale));
    let scale = usize::from(scale);

    let mut digits = DigitDecoder {
        stored,
        flip: if negative { u8::MAX } else { 0 },
        start: text.len(),
        text,
    };
    digits.group(scale % 9)?;
    (0..scale / 9).try_for_each(|_| digits.group(9))?;
    if scale > 0 {
        digits.put(b'.')?;
    }

    let point = digits.start;
    (0..whole / 9).try_for_each(|_| digits.group(9))?;
    digits.group(whole % 9)?;

    // Leading zeros are left out, but one digit stays before the point.
    while digits.start < point && digits.text.get(digits.start) == Some(&b'0') {
        digits.start += 1;
    }
    if digits.start == point {
        digits.put(b'0')?;
    }
    if negative {
        digits.put(b'-')?;
    }

    let written = digits.text.get(digits.start..).unwrap_or_default();
    std::str::from_utf8(written).map_err(|_| EventError::corrupt("a decimal is no text"))
}

/// Converts a stored number to text, from its last digit to its first.
struct DigitDecoder<'s, 't> {
    /// The groups that are not written yet.
    stored: &'s [u8],
    /// The mask that undoes the complement.
    flip: u8,
    text: &'t mut DecimalBuffer,
    /// Where the text so far begins.
    start: usize,
}

impl DigitDecoder<'_, '_> {
    /// Writes the last of the groups, which has the given number of digits.
    #[inline(always)]
    fn group(&mut self, digits: usize) -> Result<(), EventError> {
        if digits == 0 {
            return Ok(());
        }
        let length = group_bytes(digits);
        let (front, group) = self.stored.split_at(self.stored.len().saturating_sub(length));
        self.stored = front;

        let mut value = group
            .iter()
            .fold(0, |value, byte| value << 8 | u32::from(byte ^ self.flip));
        // The first group holds the sign bit.
        if front.is_empty() {
            value ^= 1 << (8 * length - 1);
        }
        if GROUP_BOUNDS.get(digits).is_none_or(|bound| value >= *bound) {
            return Err(EventError::corrupt("a decimal has a digit group out of range"));
        }

        let [first, rest @ ..] = self.reserve::<9>()?;
        *first = b'0' + (value / 100_000_000) as u8;
        *rest = eight_digits(value % 100_000_000);
        self.start -= digits;
        Ok(())
    }

    #[inline(always)]
    fn put(&mut self, byte: u8) -> Result<(), EventError> {
        *self.reserve()? = [byte];
        self.start -= 1;
        Ok(())
    }

    #[inline(always)]
    fn reserve<const N: usize>(&mut self) -> Result<&mut [u8; N], EventError> {
        let room = self
            .text
            .get_mut(..self.start)
            .and_then(|free| free.last_chunk_mut());
        room.ok_or_else(|| EventError::corrupt("a decimal is too long"))
    }
}

/// The digits of a number below 10⁸. They are split into halves three times, with all parts side by side in one word. The
/// multiplications and shifts divide by 100 and by 10.
#[inline(always)]
fn eight_digits(n: u32) -> [u8; 8] {
    let fours = u64::from(n / 10_000) | u64::from(n % 10_000) << 32;
    let high = ((fours * 10_486) >> 20) & 0x0000_007f_0000_007f;
    let twos = high | (fours - high * 100) << 16;
    let high = ((twos * 103) >> 10) & 0x000f_000f_000f_000f;
    (high | (twos - high * 10) << 8 | 0x3030_3030_3030_3030).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8], precision: u8, scale: u8) -> String {
        read(&mut BytesReader::new(bytes), precision, scale, &mut [0; _])
            .unwrap()
            .to_owned()
    }

    #[test]
    fn both_halves_of_eight_digits() {
        for half in 0..10_000 {
            let n = half * 10_000 + (9_999 - half);
            assert_eq!(eight_digits(n), format!("{n:08}").as_bytes());
        }
    }

    #[test]
    fn every_precision_and_scale() {
        for pattern in ["9", "1234567890", "00000000000705"] {
            for (precision, scale) in (1..=81).flat_map(|p| (0..=p).map(move |s| (p, s))) {
                let digits = &pattern.repeat(precision)[..precision];
                let (whole, fraction) = digits.split_at(precision - scale);
                let mut stored = Vec::new();
                for group in whole
                    .as_bytes()
                    .rchunks(9)
                    .rev()
                    .chain(fraction.as_bytes().chunks(9))
                {
                    let n: u32 = std::str::from_utf8(group).unwrap().parse().unwrap();
                    stored.extend(&n.to_be_bytes()[4 - PARTIAL_GROUP_BYTES[group.len()]..]);
                }
                stored[0] ^= 0x80;
                let wanted = format!("{:0>1}.{fraction}", whole.trim_start_matches('0'));
                let wanted = wanted.trim_end_matches('.');
                assert_eq!(text(&stored, precision as u8, scale as u8), wanted);
                let negative: Vec<u8> = stored.iter().map(|byte| !byte).collect();
                assert_eq!(
                    text(&negative, precision as u8, scale as u8),
                    format!("-{wanted}")
                );
            }
        }
    }

    #[test]
    fn the_example_of_the_servers_source() {
        // 1234567890.1234 in DECIMAL(14,4).
        assert_eq!(
            text(&[0x81, 0x0d, 0xfb, 0x38, 0xd2, 0x04, 0xd2], 14, 4),
            "1234567890.1234"
        );
        assert_eq!(
            text(&[0x7e, 0xf2, 0x04, 0xc7, 0x2d, 0xfb, 0x2d], 14, 4),
            "-1234567890.1234"
        );
    }

    #[test]
    fn zeros_and_small_numbers() {
        assert_eq!(text(&[0x80, 0], 3, 1), "0.0");
        assert_eq!(text(&[0x80], 2, 0), "0");
        assert_eq!(text(&[0x80 | 5], 2, 2), "0.05");
        assert_eq!(text(&[0x80, 0, 0, 0, 0x07], 10, 0), "7");
    }

    #[test]
    fn impossible_digits_are_refused() {
        let mut out = [0; _];
        let long = [&[0x80][..], &[0; 200]].concat();
        assert!(read(&mut BytesReader::new(&long), 255, 0, &mut out).is_err());
        assert!(
            read(
                &mut BytesReader::new(&[0xff, 0xff, 0xff, 0xff, 0xff]),
                10,
                0,
                &mut out
            )
            .is_err()
        );
        assert!(read(&mut BytesReader::new(&[0x80]), 65, 30, &mut out).is_err());
    }
}
