//! Finds the constructs in a stored program that servers resolve only at run time.

use std::collections::BTreeSet;

use oms_mysql_family::catalog::ProgramDefinition;
use oms_sql::TokenKind;

use super::{body::CHARSETS, parts::RoutineParts, tokens::is_at};

/// Words after which a name with parentheses is no call of a function.
const BEFORE_OTHER_NAMES: [&str; 9] = [
    "@", "INTO", "INSERT", "REPLACE", "TABLE", "EXISTS", "INDEX", "KEY", "WITH",
];

/// Something that a server accepts in a program's text, and may refuse when it runs. Names are in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Construct {
    TemporaryTable,
    /// In `CONVERT(… USING name)` or before a literal.
    CharacterSet(String),
    SystemVariable(String),
    /// Stored or built in. Keywords and types that are followed by a parenthesis are among them.
    Function(String),
    Procedure(String),
}

/// The constructs in a program's body.
pub(crate) fn constructs(program: &ProgramDefinition) -> BTreeSet<Construct> {
    let mut found = BTreeSet::new();
    let Some(parts) = RoutineParts::parse(program) else {
        return found;
    };
    let body = parts.body();
    let is_charset = |name: &str| CHARSETS.iter().any(|c| name.starts_with(c));
    for (at, token) in body.iter().enumerate() {
        let Some(name) = token.name().map(|name| name.to_lowercase()) else {
            continue;
        };
        let after = |words: &[&str]| is_at(body, Some(at + 1), words);
        if after(&["."]) {
            continue;
        }
        // Where the name begins, with its database or scope.
        let start = match is_at(body, at.checked_sub(1), &["."]) {
            true => at.saturating_sub(2),
            false => at,
        };
        let before = |back: usize, words: &[&str]| is_at(body, start.checked_sub(back), words);
        let introduces = token.kind == TokenKind::Word && body.get(at + 1).is_some_and(|t| t.is_string());
        let introduced = name
            .strip_prefix('_')
            .filter(|rest| introduces && is_charset(rest));
        if let Some(charset) = introduced {
            found.insert(Construct::CharacterSet(charset.to_owned()));
        } else if token.is("TEMPORARY") && before(1, &["CREATE", "REPLACE"]) && after(&["TABLE"]) {
            found.insert(Construct::TemporaryTable);
        } else if before(1, &["USING"]) && after(&[")"]) && is_charset(&name) {
            found.insert(Construct::CharacterSet(name));
        } else if before(1, &["@"]) && before(2, &["@"]) {
            found.insert(Construct::SystemVariable(name));
        } else if before(1, &["CALL"]) {
            found.insert(Construct::Procedure(name));
        } else if after(&["("]) && !before(1, &BEFORE_OTHER_NAMES) {
            found.insert(Construct::Function(name));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constructs_are_found_outside_of_strings_and_comments() {
        let program = ProgramDefinition {
            kind: "procedure".into(),
            statement: "CREATE PROCEDURE p(a CHAR(3)) BEGIN CREATE TEMPORARY TABLE w (n INT); CALL d.`Q`(1); \
                        INSERT INTO d.t (n) SELECT d.f(_sjis'g()'), CONVERT(a USING GBK), @@session.x, @y /* h() */; END"
                .into(),
            ..ProgramDefinition::default()
        };
        let expected = [
            Construct::TemporaryTable,
            Construct::CharacterSet("gbk".into()),
            Construct::CharacterSet("sjis".into()),
            Construct::SystemVariable("x".into()),
            Construct::Function("convert".into()),
            Construct::Function("f".into()),
            Construct::Procedure("q".into()),
        ];
        assert_eq!(constructs(&program), BTreeSet::from(expected));
    }
}
