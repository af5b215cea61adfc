//! Numbers in JSON documents that are neither a DECIMAL nor a double, so that a JSON column would round them.

use super::{
    sql::DECIMAL_DIGITS,
    syntax::{JsonNumber, JsonToken, JsonTokens},
};

/// Only doubles are printed with an exponent.
fn is_long(text: &str) -> bool {
    let Some(number) = JsonNumber::parse(text).filter(|number| number.exponent.is_none()) else {
        return false;
    };
    let scale = number.fraction.len();
    if number.whole.len() + scale <= DECIMAL_DIGITS.0 && scale <= DECIMAL_DIGITS.1 {
        return false;
    }
    let trimmed = match scale {
        0 => text,
        _ => text.trim_end_matches('0').trim_end_matches('.'),
    };
    !text
        .parse::<f64>()
        .is_ok_and(|double| double.to_string() == trimmed)
}

fn long_numbers(text: &str) -> impl Iterator<Item = (usize, &str)> {
    JsonTokens::new(text).filter_map(|(at, token)| match token {
        JsonToken::Number(number) if number.len() > DECIMAL_DIGITS.1 && is_long(number) => Some((at, number)),
        _ => None,
    })
}

/// Whether a JSON column would round a number of the document.
pub fn has_long_number(text: &str) -> bool {
    long_numbers(text).next().is_some()
}

/// Replaces each number that a JSON column would round.
pub fn replace_long_numbers(text: &str, replacement: impl Fn(&str) -> String) -> String {
    let (mut out, mut done) = (String::with_capacity(text.len()), 0);
    for (at, number) in long_numbers(text) {
        out.push_str(text.get(done..at).unwrap_or_default());
        out.push_str(&replacement(number));
        done = at + number.len();
    }
    out.push_str(text.get(done..).unwrap_or_default());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_long_only_if_it_loses_digits() {
        let long = "18.975331119544592030360531309297912713";
        for exact in [
            format!("\"{long}\""),
            format!("0.{}", "3".repeat(30)),
            "9".repeat(65),
            format!("1{}", "0".repeat(100)),
            format!("0.{}15", "0".repeat(40)),
            format!("1.5{}", "0".repeat(40)),
        ] {
            assert!(!has_long_number(&exact), "{exact}");
        }
        assert!(has_long_number(&"9".repeat(66)));
        let document = format!("{{\"a\": [1, -{long}], \"b\": \"{long}\"}}");
        assert_eq!(
            replace_long_numbers(&document, |_| "0".to_owned()),
            format!("{{\"a\": [1, 0], \"b\": \"{long}\"}}")
        );
    }
}
