//! Prints a double of a JSON document as MySQL and OceanBase do.

/// A double has no exponent if its point is so many places after the start of its first digit.
const PLAIN_POINTS: std::ops::RangeInclusive<i32> = -14..=15;

/// The shortest digits that give the same number. The text never looks like an integer. `None` unless it is finite.
pub fn double_text(number: f64) -> Option<String> {
    let sign = if number.is_sign_negative() { "-" } else { "" };
    if number == 0.0 {
        return Some(format!("{sign}0.0"));
    }

    let (digits, point) = shortest_digits(number.abs())?;
    let places = point.unsigned_abs() as usize;
    let has_point_inside = point > 0 && places < digits.len();

    Some(if has_point_inside {
        let (whole, fraction) = digits.split_at(places);
        format!("{sign}{whole}.{fraction}")
    } else if !PLAIN_POINTS.contains(&point) {
        let (first, rest) = digits.split_at_checked(1)?;
        let separator = if rest.is_empty() { "" } else { "." };
        format!("{sign}{first}{separator}{rest}e{}", point - 1)
    } else if point > 0 {
        format!("{sign}{digits:0<places$}.0")
    } else {
        format!("{sign}0.{}{digits}", "0".repeat(places))
    })
}

/// The digits without zeros at their ends, and the place of the point. Like the server, and unlike `Display`, Ryu takes the even
/// one of two last digits that are equally near.
fn shortest_digits(magnitude: f64) -> Option<(String, i32)> {
    let mut buffer = ryu::Buffer::new();
    let text = magnitude
        .is_finite()
        .then(|| buffer.format_finite(magnitude).to_owned())?;
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

    let all = [whole, fraction].concat();
    let significant = all.trim_start_matches('0');
    let point = exponent.parse::<i32>().ok()? + significant.len() as i32 - fraction.len() as i32;
    Some((significant.trim_end_matches('0').to_owned(), point))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_as_the_server_prints_them() {
        let cases = [
            (1.0, "1.0"),
            (-1.5, "-1.5"),
            (0.1, "0.1"),
            (123456789012345.0, "123456789012345.0"),
            (1e15, "1e15"),
            (1234567890123456.8, "1234567890123456.8"),
            (562949953421312.0 + 0.25, "562949953421312.2"),
            (1e20, "1e20"),
            (1.25e-7, "0.000000125"),
            (1e-20, "1e-20"),
            (1.7976931348623157e308, "1.7976931348623157e308"),
            (3.0e100, "3e100"),
        ];
        for (n, text) in cases {
            assert_eq!(double_text(n).as_deref(), Some(text));
        }
        assert_eq!(double_text(f64::NAN), None);
    }
}
