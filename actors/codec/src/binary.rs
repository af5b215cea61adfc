//! Encodes binary values for messages: Base64, hex, bit fields and unscaled decimals.

use std::io::Write as _;

use base64::{engine::general_purpose::STANDARD, write::EncoderWriter};

use crate::connect::ValueWriter;

const HEX: &[u8; 16] = b"0123456789ABCDEF";

/// Appends base64 of RFC 4648, padded.
pub(crate) fn base64(bytes: &[u8], out: &mut Vec<u8>) {
    let mut writer = EncoderWriter::new(out, &STANDARD);
    // Writing to a vector cannot fail.
    let _ = writer.write_all(bytes).and_then(|()| writer.finish());
}

/// The extended WKB of a stored geometry, which has the SRID after its type. `None` if the SRID is 0, or the bytes are no geometry.
pub(crate) fn extended_wkb(geometry: &[u8]) -> Option<Vec<u8>> {
    const HAS_SRID: u32 = 0x2000_0000;

    let (srid, wkb) = geometry.split_first_chunk::<4>()?;
    let (&byte_order, rest) = wkb.split_first()?;
    let (kind, shape) = rest.split_first_chunk::<4>()?;
    let srid = Some(u32::from_le_bytes(*srid)).filter(|srid| *srid != 0)?;

    let head = match byte_order {
        0 => [u32::from_be_bytes(*kind) | HAS_SRID, srid].map(u32::to_be_bytes),
        _ => [u32::from_le_bytes(*kind) | HAS_SRID, srid].map(u32::to_le_bytes),
    };
    Some([&[byte_order][..], head.as_flattened(), shape].concat())
}

/// Appends base 16, upper case.
pub(crate) fn hex(bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() * 2);
    for byte in bytes {
        out.push(HEX[usize::from(byte >> 4)]);
        out.push(HEX[usize::from(byte & 15)]);
    }
}

/// The big-endian bytes of a bit field of so many bits: all of them, or without leading zeros. At least one.
pub(crate) fn bit_bytes(value: &[u8; 8], bits: u8, whole: bool) -> &[u8] {
    let wanted = if whole {
        usize::from(bits.clamp(1, 64)).div_ceil(8)
    } else {
        let zeros = value.iter().take_while(|b| **b == 0).count();
        8 - zeros.min(7)
    };
    value.get(8 - wanted..).unwrap_or(value)
}

/// Writes the digits of a number as one integer in its shortest two's complement, the highest byte first. `None` if it is no number.
pub(crate) fn write_unscaled(text: &str, writer: &mut ValueWriter<'_>) -> Option<()> {
    with_unscaled(text, |bytes| writer.bytes(bytes))
}

fn with_unscaled<T>(text: &str, take: impl FnOnce(&[u8]) -> T) -> Option<T> {
    let mut digits = text
        .strip_prefix('-')
        .unwrap_or(text)
        .chars()
        .filter(|c| *c != '.');
    // Most numbers need no allocation.
    match digits.try_fold(0i64, |sum, digit| {
        sum.checked_mul(10)?.checked_add(digit.to_digit(10)?.into())
    }) {
        Some(size) => {
            let number = if text.starts_with('-') { -size } else { size };
            let sign_bits = number.leading_zeros().max(number.leading_ones()) as usize;
            number.to_be_bytes().get((sign_bits - 1) / 8..).map(take)
        }
        None => Some(take(
            &text
                .replace('.', "")
                .parse::<num_bigint::BigInt>()
                .ok()?
                .to_signed_bytes_be(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn base64_is_that_of_others(bytes in prop::collection::vec(any::<u8>(), 0..70)) {
            let mut out = Vec::new();
            super::base64(&bytes, &mut out);
            let theirs = base64::engine::general_purpose::STANDARD.encode(&bytes);
            prop_assert_eq!(String::from_utf8(out).unwrap(), theirs);
        }
    }

    #[test]
    fn unscaled_numbers_are_those_of_java() {
        // BigDecimal(x).unscaledValue().toByteArray()
        let whole = |text: &str| super::with_unscaled(text, <[u8]>::to_vec);
        for (text, bytes) in [
            ("0.0000", &[0][..]),
            ("-0.5000", &[0xec, 0x78]),
            ("1.28", &[0, 0x80]),
            ("-1.28", &[0x80]),
            ("12.5000", &[1, 0xe8, 0x48]),
            ("-99999", &[0xfe, 0x79, 0x61]),
        ] {
            assert_eq!(whole(text).as_deref(), Some(bytes), "{text}");
        }
        assert_eq!(whole(&"9".repeat(65)).map(|b| b.len()), Some(28));
        assert_eq!(whole(&"9".repeat(68)).map(|b| b.len()), Some(29));
        assert_eq!(whole("1e5"), None);
    }

    proptest! {
        #[test]
        fn unscaled_numbers_come_back(value in any::<i128>(), shift in 0..128u32) {
            let value = value >> shift;
            let short = &super::with_unscaled(&value.to_string(), <[u8]>::to_vec).unwrap();
            let sign = if value < 0 { 0xff } else { 0 };
            let mut wide = [sign; 16];
            wide[16 - short.len()..].copy_from_slice(short);
            prop_assert_eq!(i128::from_be_bytes(wide), value);
        }
    }

    #[test]
    fn bits_lose_leading_zero_bytes_only_where_wanted() {
        let five = 5u64.to_be_bytes();
        assert_eq!(super::bit_bytes(&five, 16, false), [5]);
        assert_eq!(super::bit_bytes(&five, 16, true), [0, 5]);
        assert_eq!(super::bit_bytes(&[0; 8], 16, false), [0]);
        assert_eq!(super::bit_bytes(&[255; 8], 64, false), [255; 8]);
    }
}
