//! Gives decimal numbers the canonical text of [`crate::Value::Decimal`].

/// A number with exactly so many fractional digits; `None` if that would lose a digit.
pub fn exact(text: &str, scale: usize) -> Option<String> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction = fraction.trim_end_matches('0');
    let all_digits = |t: &str| t.bytes().all(|b| b.is_ascii_digit());
    if !all_digits(whole) || !all_digits(fraction) || fraction.len() > scale || digits.is_empty() {
        return None;
    }
    let whole = whole.trim_start_matches('0');
    let is_zero = whole.is_empty() && fraction.is_empty();
    let mut out = String::with_capacity(digits.len() + 2);
    if negative && !is_zero {
        out.push('-');
    }
    out.push_str(if whole.is_empty() { "0" } else { whole });
    if scale > 0 {
        out.push('.');
        out.push_str(fraction);
        out.extend(std::iter::repeat_n('0', scale - fraction.len()));
    }
    Some(out)
}

/// A number with exactly so many fractional digits, rounded half away from zero.
pub fn rounded(number: &str, scale: usize) -> Option<String> {
    if number.contains(['e', 'E']) {
        return rounded(&number.parse::<f64>().ok()?.to_string(), scale);
    }
    let unsigned = number.trim_start_matches(['-', '+']);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let mut digits = format!("0{whole}{fraction:0<width$}", width = scale + 1).into_bytes();
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    digits.truncate(whole.len() + scale + 2);
    if digits.pop()? >= b'5' {
        for digit in digits.iter_mut().rev() {
            *digit = if *digit == b'9' { b'0' } else { *digit + 1 };
            if *digit != b'0' {
                break;
            }
        }
    }
    digits.insert(whole.len() + 1, b'.');
    if number.starts_with('-') {
        digits.insert(0, b'-');
    }
    exact(std::str::from_utf8(&digits).ok()?, scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_canonical() {
        let is = |text: &str, scale, want: Option<&str>| {
            assert_eq!(exact(text, scale).as_deref(), want, "{text}");
        };
        is("000123.40", 2, Some("123.40"));
        is("-0.50", 2, Some("-0.50"));
        is("-0.00", 2, Some("0.00"));
        is(".5", 1, Some("0.5"));
        is("7", 3, Some("7.000"));
        is("00", 0, Some("0"));
        is("1.234", 2, None);
        is("1e3", 0, None);
        is("", 0, None);
    }

    #[test]
    fn decimals_get_their_scale_and_lose_no_digit() {
        for (text, scale, wanted) in [
            ("129012.1230000", 3, Some("129012.123")),
            ("-0.5", 2, Some("-0.50")),
            ("-0.00", 2, Some("0.00")),
            ("007", 0, Some("7")),
            ("1.25", 1, None),
            ("1e3", 0, None),
            ("", 0, None),
        ] {
            assert_eq!(exact(text, scale).as_deref(), wanted, "{text}");
        }
    }
}
