//! Encodes binary values for messages: Base64, hex, bit fields and unscaled decimals.

use std::io::Write as _;

use base64::{engine::general_purpose::STANDARD, write::EncoderWriter};

const HEX: &[u8; 16] = b"0123456789ABCDEF";

/// Appends base64 of RFC 4648, padded.
pub(crate) fn base64(bytes: &[u8], out: &mut Vec<u8>) {
    let mut writer = EncoderWriter::new(out, &STANDARD);
    // Writing to a vector cannot fail.
    let _ = writer.write_all(bytes).and_then(|()| writer.finish());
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

/// Bytes that hold every exact number of 65 digits with its sign.
const MAX_UNSCALED_BYTES: usize = 28;

/// The digits of an exact number as one integer, in two's complement and big-endian, and where its shortest form
/// begins. `None`: it is no number, or has more digits than there can be.
pub(crate) fn unscaled(text: &str) -> Option<([u8; MAX_UNSCALED_BYTES], usize)> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let mut limbs = [0u32; MAX_UNSCALED_BYTES / 4];
    for digit in digits.bytes().filter(|b| *b != b'.') {
        let mut carry = u64::from(char::from(digit).to_digit(10)?);
        for limb in limbs.iter_mut().rev() {
            let wide = u64::from(*limb) * 10 + carry;
            *limb = wide as u32;
            carry = wide >> 32;
        }
        if carry != 0 || limbs[0] >> 31 != 0 {
            return None;
        }
    }
    if negative {
        let mut carry = true;
        for limb in limbs.iter_mut().rev() {
            (*limb, carry) = (!*limb).overflowing_add(u32::from(carry));
        }
    }
    let mut bytes = [0u8; MAX_UNSCALED_BYTES];
    for (four, limb) in bytes.as_chunks_mut::<4>().0.iter_mut().zip(limbs) {
        *four = limb.to_be_bytes();
    }
    // A leading byte is redundant if it only repeats the sign of the next.
    let idle = bytes
        .iter()
        .zip(bytes.iter().skip(1))
        .take_while(|(first, next)| matches!((first, *next >> 7), (0, 0) | (0xff, 1)))
        .count();
    Some((bytes, idle))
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
        let whole = |text: &str| super::unscaled(text).map(|(bytes, start)| bytes[start..].to_vec());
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
        assert_eq!(whole(&"9".repeat(68)), None);
        assert_eq!(whole("1e5"), None);
    }

    proptest! {
        #[test]
        fn unscaled_numbers_come_back(value in any::<i128>()) {
            let (bytes, start) = super::unscaled(&value.to_string()).unwrap();
            let short = &bytes[start..];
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
