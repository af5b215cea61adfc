//! Debezium's lists of regular expressions, and their translation into the wildcards of match rules.

use regex::{Regex, RegexBuilder};

use super::{ConnectorSettings, TakeoverError};

/// A regular expression that matches whole names in any case, as Debezium's filters do.
pub(super) struct NamePattern {
    pub(super) text: String,
    regex: Regex,
}

impl NamePattern {
    pub(super) fn new(setting: &str, text: &str) -> Result<Self, TakeoverError> {
        Ok(Self {
            text: text.to_owned(),
            regex: whole_match(setting, text, true)?,
        })
    }

    /// Takes a setting that lists patterns between commas. `\,` is a comma within one.
    pub(super) fn list(settings: &mut ConnectorSettings, setting: &str) -> Result<Vec<Self>, TakeoverError> {
        let text = settings.take(setting)?.unwrap_or_default().replace("\\,", "\0");
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        parts
            .map(|part| Self::new(setting, &part.replace('\0', ",")))
            .collect()
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        self.regex.is_match(name)
    }

    /// The pattern as wildcards, split at its dots; `None` if wildcards cannot say the same.
    pub(super) fn wildcards(&self) -> Option<Vec<String>> {
        let text = self.text.replace("(.*)", ".*").replace("(.+)", ".+");
        let text = text.strip_prefix('^').unwrap_or(&text);
        let mut chars = text.strip_suffix('$').unwrap_or(text).chars().peekable();
        let (mut parts, mut part) = (Vec::new(), String::new());
        while let Some(c) = chars.next() {
            match c {
                '.' if chars.next_if_eq(&'*').is_some() => part.push('*'),
                '.' if chars.next_if_eq(&'+').is_some() => part.push_str("?*"),
                // Most configurations leave the dot between two names unescaped.
                '.' => parts.push(std::mem::take(&mut part)),
                '\\' => match chars.next()? {
                    '.' => parts.push(std::mem::take(&mut part)),
                    'd' => part.push_str("[0-9]"),
                    literal @ ('$' | '-' | '_') => part.push(literal),
                    _ => return None,
                },
                '[' => {
                    let set: String = chars.by_ref().take_while(|c| *c != ']').collect();
                    match set.as_str() {
                        "." => parts.push(std::mem::take(&mut part)),
                        set if set.chars().all(is_literal) => part.push_str(&format!("[{set}]")),
                        _ => return None,
                    }
                }
                c if is_literal(c) => part.push(c),
                _ => return None,
            }
        }
        parts.push(part);
        parts.iter().all(|part| !part.is_empty()).then_some(parts)
    }

    /// The pattern of `database.table` as wildcards for both.
    pub(super) fn table_wildcards(&self) -> Option<(String, String)> {
        match self.wildcards()?.as_slice() {
            [database, table] => Some((database.clone(), table.clone())),
            // In `shop.*` the wildcard covers the dot too, and also matches the database `shop2`.
            [one] if one.ends_with('*') && one.matches('*').count() == 1 && !one.contains('?') => {
                Some((one.clone(), "*".to_owned()))
            }
            _ => None,
        }
    }
}

fn is_literal(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-')
}

/// A match rule made of the results of [`NamePattern::wildcards`].
pub(super) struct WildcardRule {
    pub(super) text: String,
    pub(super) database: Regex,
    pub(super) table: Regex,
}

impl WildcardRule {
    pub(super) fn new((database, table): (String, String)) -> Option<Self> {
        let compiled = |wildcards: &str| {
            let text = wildcards.replace('?', ".").replace('*', ".*").replace('$', "\\$");
            whole_match("", &text, false).ok()
        };
        Some(Self {
            text: format!("{database}.{table}"),
            database: compiled(&database)?,
            table: compiled(&table)?,
        })
    }

    pub(super) fn matches(&self, database: &str, table: &str) -> bool {
        self.database.is_match(database) && self.table.is_match(table)
    }
}

pub(super) fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Compiles a regular expression as Java's `Matcher::matches` applies it.
pub(super) fn whole_match(setting: &str, text: &str, any_case: bool) -> Result<Regex, TakeoverError> {
    let built = RegexBuilder::new(&format!("^(?:{text})$"))
        .case_insensitive(any_case)
        .build();
    built.map_err(|_| {
        TakeoverError(format!(
            "`{setting}`: the regular expression `{text}` is malformed, or uses look-around, a back reference or \\Q; write it without these"
        ))
    })
}

/// An include list and an exclude list.
pub(super) struct NameFilter {
    pub(super) include: Vec<NamePattern>,
    pub(super) exclude: Vec<NamePattern>,
}

impl NameFilter {
    /// Takes `KIND.include.list` and `KIND.exclude.list`.
    pub(super) fn take(settings: &mut ConnectorSettings, kind: &str) -> Result<Self, TakeoverError> {
        for old in [format!("{kind}.whitelist"), format!("{kind}.blacklist")] {
            if settings.take(&old)?.is_some() {
                return Err(TakeoverError(format!(
                    "Debezium 1 obeys `{old}` and later releases ignore it; remove it, or rename it to `{kind}.include.list` or `{kind}.exclude.list`"
                )));
            }
        }
        let include = NamePattern::list(settings, &format!("{kind}.include.list"))?;
        let exclude = NamePattern::list(settings, &format!("{kind}.exclude.list"))?;
        if !include.is_empty() && !exclude.is_empty() {
            return Err(TakeoverError(format!(
                "Debezium does not take both `{kind}.include.list` and `{kind}.exclude.list`; remove one"
            )));
        }
        Ok(Self { include, exclude })
    }

    pub(super) fn passes(&self, name: &str) -> bool {
        let matches = |pattern: &NamePattern| pattern.matches(name);
        (self.include.is_empty() || self.include.iter().any(matches)) && !self.exclude.iter().any(matches)
    }

    pub(super) fn patterns(&self) -> impl Iterator<Item = &NamePattern> {
        self.include.iter().chain(&self.exclude)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.include.is_empty() && self.exclude.is_empty()
    }

    /// The name of the setting that is in use.
    pub(super) fn setting(&self, kind: &str) -> String {
        let list = if self.exclude.is_empty() {
            "include"
        } else {
            "exclude"
        };
        format!("{kind}.{list}.list")
    }
}
