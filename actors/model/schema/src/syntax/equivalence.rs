//! Compares expressions, which servers print in different ways.

use std::collections::BTreeSet;

use super::{expression::tokens, token::TokenKind};

/// The result of comparing two expressions or definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Equivalence {
    /// Both have the same effect.
    Equal,
    /// A server may have rewritten one as the other.
    Unknown,
    /// The effects differ.
    Different,
}

impl From<bool> for Equivalence {
    fn from(is_equal: bool) -> Self {
        if is_equal { Self::Equal } else { Self::Different }
    }
}

/// Operators, from the lowest precedence to the highest.
const OPERATORS: [&str; 12] = [
    "or ||",
    "xor",
    "and &&",
    "not",
    "= <=> < <= > >= <> is like regexp rlike in between",
    "|",
    "&",
    "<< >>",
    "+ -",
    "* / % div mod",
    "^",
    "! ~ binary collate",
];
/// Other words after which a parenthesis does not begin arguments.
const KEYWORDS: &str =
    "select distinct from join straight_join on where by having union all case when then else interval";

fn precedence(word: &str) -> Option<usize> {
    OPERATORS
        .iter()
        .position(|level| level.split(' ').any(|operator| operator == word))
}

fn is_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// The tokens without backticks, introducers and case.
fn plain_tokens(expression: &str) -> Vec<String> {
    let (list, mut words) = (tokens(expression), Vec::new());
    for (at, token) in list.iter().enumerate() {
        let precedes_text = matches!(
            list.get(at + 1).map(|t| &t.kind),
            Some(TokenKind::Text(_) | TokenKind::Bits(_))
        );
        words.push(match &token.kind {
            TokenKind::End => continue,
            TokenKind::Word(word) if word.starts_with('_') && precedes_text => continue,
            TokenKind::Word(word)
                if ["now", "localtime", "localtimestamp"].contains(&word.to_lowercase().as_str()) =>
            {
                "current_timestamp".to_owned()
            }
            TokenKind::Word(text)
            | TokenKind::Quoted(text)
            | TokenKind::Number(text)
            | TokenKind::Bits(text) => text.to_lowercase(),
            TokenKind::Text(text) => super::text(text),
            TokenKind::Symbol("!=") => "<>".to_owned(),
            TokenKind::Symbol(symbol) => (*symbol).to_owned(),
        });
    }
    words
}

/// The precedence of the weakest operator outside of parentheses and CASE, apart from signs and the AND of BETWEEN.
fn weakest_operator(words: &[&str]) -> Option<usize> {
    let (mut depth, mut is_between, mut previous, mut found) = (0, false, "+", Vec::new());
    for word in words {
        match *word {
            "(" | "case" => depth += 1,
            ")" | "end" if depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            "-" | "+" if precedence(previous).is_some() => {}
            "and" if is_between => is_between = false,
            _ => {
                is_between |= *word == "between";
                found.extend(precedence(word));
            }
        }
        previous = word;
    }
    found.into_iter().min()
}

fn needs_parentheses(before: &str, inside: &[&str], after: &str) -> bool {
    let is_call =
        is_name(before) && precedence(before).is_none() && !KEYWORDS.split(' ').any(|word| word == before);
    let weakest = weakest_operator(inside).unwrap_or(usize::MAX);
    let is_associative = ["and", "or"].contains(&before);
    !inside.is_empty()
        && (is_call
            || before == "in"
            || precedence(after).is_some_and(|level| weakest < level)
            || precedence(before).is_some_and(|level| weakest < level || weakest == level && !is_associative))
}

/// An expression without what servers print in different ways: blanks, needless parentheses, backticks, introducers and case.
pub fn comparable(expression: &str) -> String {
    let words = plain_tokens(expression);
    let (mut kept, mut open) = (Vec::<&str>::new(), Vec::new());
    for (at, word) in words.iter().enumerate() {
        if word == "(" {
            open.push(kept.len());
        } else if word == ")"
            && let Some(start) = open.pop()
        {
            let (before, inside) = kept.split_at(start);
            if !needs_parentheses(
                before.last().unwrap_or(&""),
                inside.get(1..).unwrap_or_default(),
                words.get(at + 1).map_or("", String::as_str),
            ) {
                kept.remove(start);
                continue;
            }
        }
        kept.push(word);
    }
    kept.join(" ")
}

/// Compares two expressions. Servers rewrite functions and literals, so only the same words in another grouping, with other
/// operators or with other integers prove a difference.
pub(crate) fn compare_expressions(a: &str, b: &str) -> Equivalence {
    let is_kept_by_servers = |word: &String| {
        word.parse::<u64>().is_ok()
            || !is_name(word) && precedence(word).is_some()
            || word == "("
            || word == ")"
    };
    let others = |text| {
        plain_tokens(text)
            .into_iter()
            .filter(|word| !is_kept_by_servers(word))
            .collect::<BTreeSet<_>>()
    };
    if comparable(a) == comparable(b) {
        Equivalence::Equal
    } else if others(a) == others(b) {
        Equivalence::Different
    } else {
        Equivalence::Unknown
    }
}

#[cfg(test)]
mod tests {
    use super::{Equivalence::*, *};

    #[test]
    fn parentheses_count_where_they_change_the_value() {
        for (a, b, wanted) in [
            ("a+b*c", "(`a` + (`b` * `c`))", Equal),
            ("a-b-c", "((a - b) - c)", Equal),
            ("a * -1", "(a * -(1))", Equal),
            ("NOW()", "current_timestamp", Equal),
            (
                "not a > 1 and b is not null and c between 1 and 2",
                "((not((a > 1))) and ((b is not null) and (c between 1 and 2)))",
                Equal,
            ),
            (
                "2 * case when a > 1 then b + 1 end",
                "(2 * (case when (a > 1) then (b + 1) end))",
                Equal,
            ),
            ("a+b*c", "(a+b)*c", Different),
            ("a-b-c", "a-(b-c)", Different),
            ("abs(a)+b", "abs(a+b)", Different),
            ("-a+b", "-(a+b)", Different),
            ("a or b and c", "(a or b) and c", Different),
            ("not a and b", "not (a and b)", Different),
            ("a > 1", "a >= 2", Different),
            ("lower(a)", "lcase(a)", Unknown),
            ("not a < 1", "a >= 1", Unknown),
            ("a = true", "a = 1", Unknown),
        ] {
            assert_eq!(compare_expressions(a, b), wanted, "{a} and {b}");
        }
    }
}
