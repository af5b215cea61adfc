//! Numbers as Java writes them. Exact ones are copied digit by digit, never through a float.

use std::{
    fmt::{Arguments, LowerExp},
    io::Write,
    str::FromStr,
};

/// Appends an integer.
pub(crate) fn signed(value: i64, out: &mut Vec<u8>) {
    if value < 0 {
        out.push(b'-');
    }
    unsigned(value.unsigned_abs(), out);
}

/// Appends an integer.
pub(crate) fn unsigned(value: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// How an exact number is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecimalNotation {
    /// As `BigDecimal.toString`: with an exponent where it is below a millionth.
    Java,
    /// As `BigDecimal.toPlainString`: never with an exponent.
    Plain,
}

/// Appends an exact number in the canonical text of [`oms_core::Value::Decimal`]. All digits of the scale are kept.
pub(crate) fn decimal(text: &str, notation: DecimalNotation, out: &mut Vec<u8>) {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let leading = whole.trim_start_matches('0');
    let fraction_digits = fraction.trim_start_matches('0');
    let zero = leading.is_empty() && fraction_digits.is_empty();
    if negative && !zero {
        out.push(b'-');
    }
    let precision = if leading.is_empty() {
        fraction_digits.len().max(1)
    } else {
        leading.len() + fraction.len()
    };
    let below = fraction.len() + 1 - precision.min(fraction.len() + 1);
    if notation == DecimalNotation::Plain || below <= 6 {
        out.extend_from_slice(if leading.is_empty() {
            b"0"
        } else {
            leading.as_bytes()
        });
        if !fraction.is_empty() {
            out.push(b'.');
            out.extend_from_slice(fraction.as_bytes());
        }
        return;
    }
    scientific(
        if zero { "0" } else { fraction_digits },
        -(below as i64),
        true,
        out,
    );
}

/// `d[.ddd]E±n`.
fn scientific(digits: &str, exponent: i64, plus: bool, out: &mut Vec<u8>) {
    let (first, rest) = digits.split_at_checked(1).unwrap_or((digits, ""));
    out.extend_from_slice(first.as_bytes());
    if !rest.is_empty() {
        out.push(b'.');
        out.extend_from_slice(rest.as_bytes());
    }
    out.push(b'E');
    if plus && exponent >= 0 {
        out.push(b'+');
    }
    signed(exponent, out);
}

/// Significant digits of FLOAT in OMS's formats.
const FLOAT_DIGITS: usize = 7;
/// Significant digits of DOUBLE in OMS's formats.
const DOUBLE_DIGITS: usize = 16;

/// Appends a float rounded (half to even) to OMS's digits if that parses back to it, and else with the fewest digits that do.
/// The fraction has no trailing zeros, and whole numbers have no exponent unless it would stand for further digits.
/// `false`: it is not finite.
pub(crate) fn significant(value: FloatValue, notation: DecimalNotation, out: &mut Vec<u8>) -> bool {
    let (digits, wide) = match value {
        FloatValue::Single(v) => (FLOAT_DIGITS, f64::from(v)),
        FloatValue::Double(v) => (DOUBLE_DIGITS, v),
    };
    let exact = match value {
        _ if !wide.is_finite() => None,
        FloatValue::Single(v) => exact_digits(v.abs(), digits),
        FloatValue::Double(v) => exact_digits(v.abs(), digits),
    };
    let Some((mantissa, exponent)) = exact else {
        return false;
    };

    let text = mantissa.text();
    let text = text.trim_end_matches('0');
    if text.is_empty() {
        out.push(b'0');
        return true;
    }
    if wide < 0.0 {
        out.push(b'-');
    }
    let whole = exponent >= text.len() as i64 - 1;
    let plain = notation == DecimalNotation::Plain
        || if whole {
            exponent < digits.max(text.len()) as i64
        } else {
            exponent >= -6
        };
    if plain {
        place(text, exponent, out);
    } else {
        scientific(text, exponent, true, out);
    }
    true
}

/// The mantissa and exponent of a float: in so many digits if they parse back to it, and else in the fewest that do.
fn exact_digits<F: Copy + FromStr + LowerExp + PartialEq>(
    value: F,
    digits: usize,
) -> Option<(Mantissa, i64)> {
    let mut buffer = [0; 48];
    let rounded = formatted(format_args!("{value:.*e}", digits - 1), &mut buffer)?;
    if rounded.parse::<F>().is_ok_and(|parsed| parsed == value) {
        return parts(rounded);
    }

    parts(formatted(format_args!("{value:e}"), &mut buffer)?)
}

/// Formats without an allocation.
fn formatted<'b>(text: Arguments<'_>, buffer: &'b mut [u8; 48]) -> Option<&'b str> {
    let mut rest = &mut buffer[..];
    rest.write_fmt(text).ok()?;

    let free = rest.len();
    std::str::from_utf8(&buffer[..buffer.len() - free]).ok()
}

/// Appends a float as `Double.toString` and `Float.toString` do: the fewest digits that mean it, always a
/// fraction, an exponent below a thousandth and from ten millions on. `false`: it is not finite.
pub(crate) fn shortest(value: FloatValue, out: &mut Vec<u8>) -> bool {
    let buffer = &mut [0; 48];
    let (written, negative) = match value {
        FloatValue::Single(v) => (
            formatted(format_args!("{:e}", v.abs()), buffer),
            v.is_sign_negative(),
        ),
        FloatValue::Double(v) => (
            formatted(format_args!("{:e}", v.abs()), buffer),
            v.is_sign_negative(),
        ),
    };
    // `NaN` and `inf` have no exponent.
    let Some((mantissa, exponent)) = written.and_then(parts) else {
        return false;
    };
    if negative {
        out.push(b'-');
    }
    let text = mantissa.text();
    if text.bytes().all(|b| b == b'0') {
        out.extend_from_slice(b"0.0");
    } else if (-3..7).contains(&exponent) {
        place(text, exponent, out);
        if exponent >= text.len() as i64 - 1 {
            out.extend_from_slice(b".0");
        }
    } else {
        let (first, rest) = text.split_at_checked(1).unwrap_or((text, ""));
        out.extend_from_slice(first.as_bytes());
        out.push(b'.');
        out.extend_from_slice(if rest.is_empty() { b"0" } else { rest.as_bytes() });
        out.push(b'E');
        signed(exponent, out);
    }
    true
}

/// A single- or double-precision float.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FloatValue {
    /// FLOAT.
    Single(f32),
    /// DOUBLE.
    Double(f64),
}

impl FloatValue {
    /// Java's name of a value that JSON has no number for.
    pub(crate) fn non_finite_name(self) -> Option<&'static str> {
        let value = match self {
            Self::Single(v) => f64::from(v),
            Self::Double(v) => v,
        };
        match value {
            _ if value.is_finite() => None,
            _ if value.is_nan() => Some("NaN"),
            _ if value > 0.0 => Some("Infinity"),
            _ => Some("-Infinity"),
        }
    }
}

/// The digits of a mantissa without their point.
struct Mantissa {
    digits: [u8; 24],
    len: usize,
}

impl Mantissa {
    fn text(&self) -> &str {
        self.digits
            .get(..self.len)
            .and_then(|d| std::str::from_utf8(d).ok())
            .unwrap_or_default()
    }
}

/// Takes `d.ddde-x` apart.
fn parts(text: &str) -> Option<(Mantissa, i64)> {
    let (mantissa, exponent) = text.split_once('e')?;
    let mut digits = [0u8; 24];
    let mut len = 0;
    for byte in mantissa.bytes().filter(u8::is_ascii_digit) {
        *digits.get_mut(len)? = byte;
        len += 1;
    }
    Some((Mantissa { digits, len }, exponent.parse().ok()?))
}

/// Writes `d.ddd × 10^exponent` without an exponent.
fn place(digits: &str, exponent: i64, out: &mut Vec<u8>) {
    if exponent < 0 {
        out.extend_from_slice(b"0.");
        out.extend(std::iter::repeat_n(b'0', (-exponent - 1) as usize));
        out.extend_from_slice(digits.as_bytes());
        return;
    }
    let whole = exponent as usize + 1;
    match digits.split_at_checked(whole) {
        Some((front, "")) => out.extend_from_slice(front.as_bytes()),
        Some((front, fraction_digits)) => {
            out.extend_from_slice(front.as_bytes());
            out.push(b'.');
            out.extend_from_slice(fraction_digits.as_bytes());
        }
        None => {
            out.extend_from_slice(digits.as_bytes());
            out.extend(std::iter::repeat_n(b'0', whole - digits.len()));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text(f: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut out = Vec::new();
        f(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn decimals_are_those_of_java() {
        // Results of BigDecimal(x).toString() and toPlainString().
        for (given, java, plain) in [
            ("12.5000", "12.5000", "12.5000"),
            ("0.0000", "0.0000", "0.0000"),
            ("0.00000000", "0E-8", "0.00000000"),
            ("0.000000", "0.000000", "0.000000"),
            ("0.0000000", "0E-7", "0.0000000"),
            ("-0.00000012", "-1.2E-7", "-0.00000012"),
            ("0.00000123", "0.00000123", "0.00000123"),
            ("0.000000123", "1.23E-7", "0.000000123"),
            ("-0.00", "0.00", "0.00"),
            ("0", "0", "0"),
            (
                "18446744073709551615.0000000001",
                "18446744073709551615.0000000001",
                "18446744073709551615.0000000001",
            ),
            (
                "-99999999999999999999999999999999999999",
                "-99999999999999999999999999999999999999",
                "-99999999999999999999999999999999999999",
            ),
        ] {
            assert_eq!(text(|o| decimal(given, DecimalNotation::Java, o)), java);
            assert_eq!(text(|o| decimal(given, DecimalNotation::Plain, o)), plain);
        }
    }

    #[test]
    fn floats_have_the_digits_of_oms_where_those_are_exact() {
        use DecimalNotation::{Java, Plain};
        use FloatValue::{Double, Single};

        for (value, notation, expected) in [
            (Single(0.1), Java, "0.1"),
            (Single(1e7), Java, "1E+7"),
            (Double(1e23), Java, "9.999999999999999E+22"),
            (Double(-0.0), Java, "0"),
            (Double(100.0), Java, "100"),
            (Double(1e15), Java, "1000000000000000"),
            (Double(1e16), Java, "1E+16"),
            (Double(-1.5e20), Java, "-1.5E+20"),
            (Double(-1.5e20), Plain, "-150000000000000000000"),
            (Double(1.5e-7), Java, "1.5E-7"),
            (Double(1.5e-7), Plain, "0.00000015"),
            (Double(1.5e-6), Java, "0.0000015"),
        ] {
            assert_eq!(text(|o| assert!(significant(value, notation, o))), expected);
        }
        assert!(!significant(Double(f64::NAN), Java, &mut Vec::new()));
    }

    #[test]
    fn floats_have_more_digits_where_they_need_them() {
        use FloatValue::{Double, Single};

        for (value, expected) in [
            (Single(16_777_215.0), "16777215"),
            (Single(-123_456.78), "-123456.78"),
            (Single(4_194_304.5), "4194304.5"),
            (Single(f32::MAX), "3.4028235E+38"),
            (Double(0.1 + 0.2), "0.30000000000000004"),
            (Double(f64::MAX), "1.7976931348623157E+308"),
        ] {
            let written = text(|o| assert!(significant(value, DecimalNotation::Java, o)));
            assert_eq!(written, expected);
        }
    }

    #[test]
    fn shortest_floats_are_those_of_java() {
        let f = |v| text(|o| assert!(shortest(FloatValue::Double(v), o)));
        for (v, java) in [
            (0.0, "0.0"),
            (-0.0, "-0.0"),
            (1.0, "1.0"),
            (0.001, "0.001"),
            (0.00099, "9.9E-4"),
            (9_999_999.5, "9999999.5"),
            (1e7, "1.0E7"),
            (1.25e-10, "1.25E-10"),
            (123.456, "123.456"),
            (f64::MAX, "1.7976931348623157E308"),
        ] {
            assert_eq!(f(v), java);
        }
        assert_eq!(text(|o| assert!(shortest(FloatValue::Single(0.1), o))), "0.1");
    }

    proptest! {
        #[test]
        fn significant_comes_back(
            single in any::<f32>().prop_filter("finite", |v| v.is_finite()),
            double in any::<f64>().prop_filter("finite", |v| v.is_finite()),
        ) {
            for notation in [DecimalNotation::Java, DecimalNotation::Plain] {
                let written = |value| text(|o| assert!(significant(value, notation, o)));
                prop_assert_eq!(written(FloatValue::Single(single)).parse::<f32>(), Ok(single));
                prop_assert_eq!(written(FloatValue::Double(double)).parse::<f64>(), Ok(double));
            }
        }

        #[test]
        fn shortest_comes_back(v in any::<f64>().prop_filter("finite", |v| v.is_finite())) {
            let out = text(|o| assert!(shortest(FloatValue::Double(v), o)));
            prop_assert_eq!(out.parse::<f64>().unwrap().to_bits(), v.to_bits());
        }

        #[test]
        fn integers_are_exact(v in any::<i64>(), u in any::<u64>()) {
            prop_assert_eq!(text(|o| signed(v, o)), v.to_string());
            prop_assert_eq!(text(|o| unsigned(u, o)), u.to_string());
        }
    }
}
