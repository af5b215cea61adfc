//! Rescales and trims PostgreSQL `numeric` and `money` values as text, at any length.

use std::borrow::Cow;

/// Whether the text is a number in plain notation, unlike NaN and the infinities.
pub(crate) fn is_finite(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    !whole.is_empty() && whole.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit())
}

/// The digits after the point.
pub(crate) fn scale(text: &str) -> usize {
    text.split_once('.').map_or(0, |(_, fraction)| fraction.len())
}

/// The number without zeros at the end of its fraction.
pub(crate) fn trimmed(text: &str) -> &str {
    match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.'),
        false => text,
    }
}

/// A finite number with so many digits after its point, rounded half away from zero.
pub(crate) fn rescaled(text: &str, wanted: usize) -> Cow<'_, str> {
    if scale(text) == wanted {
        return Cow::Borrowed(text);
    }
    oms_core::decimal_text::rounded(text, wanted).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// The amount of `-$1,234.56`, whose digits are the stored integer wherever the application's locale has the point.
pub(crate) fn money(text: &str, scale: usize) -> String {
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let is_negative = text.starts_with(['-', '(']);
    let digits = digits.trim_start_matches('0');
    let sign = if is_negative && !digits.is_empty() {
        "-"
    } else {
        ""
    };
    let mut number = format!(
        "{sign}{}{digits}",
        "0".repeat((scale + 1).saturating_sub(digits.len()))
    );
    if scale > 0 {
        number.insert(number.len() - scale, '.');
    }
    number
}
