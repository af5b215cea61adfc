//! The catalogue's titles and advice in Chinese.

use super::ErrorCode;

/// One line per code: `CODE | title | advice`. The console shows these texts, so they name operations, not shell commands.
const TEXTS: &str = include_str!("zh.txt");

impl ErrorCode {
    /// [`ErrorCode::title`] in Chinese.
    pub fn title_zh(self) -> &'static str {
        self.chinese().map_or(self.title(), |(title, _)| title)
    }

    /// [`ErrorCode::action`] in Chinese.
    pub fn action_zh(self) -> &'static str {
        self.chinese().map_or(self.action(), |(_, action)| action)
    }

    fn chinese(self) -> Option<(&'static str, &'static str)> {
        TEXTS.lines().find_map(|line| {
            line.strip_prefix(self.as_str())?
                .strip_prefix(" | ")?
                .split_once(" | ")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue;

    #[test]
    fn every_code_has_a_chinese_title_and_advice() {
        let is_translated = |code: &ErrorCode| {
            code.chinese()
                .is_some_and(|(title, action)| !title.is_ascii() && action.ends_with('。'))
        };
        let missing: Vec<_> = catalogue().filter(|code| !is_translated(code)).collect();
        assert!(missing.is_empty(), "add them to zh.txt: {missing:?}");
    }
}
