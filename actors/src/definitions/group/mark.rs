//! The comment by which links recognize replicated DDL in a site's log.

use oms_core::Position;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "omsnode_group ";

/// The comment that a table gets just before a link drops it. Servers rewrite DROP TABLE in the log, without the mark.
pub(crate) const DROP_NOTICE: &str = "omsnode drops this table";

/// The origin of a statement that a link executes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupMark {
    pub(crate) group: String,
    /// The id of the data source at which the user ran it.
    pub(crate) site: String,
    /// The statement's place in that site's log, as in [`oms_core::LoggedDdl`].
    pub(crate) position: Position,
    pub(crate) in_transaction: bool,
}

impl GroupMark {
    /// Puts the mark before a statement.
    pub(crate) fn apply(&self, statement: &str) -> String {
        // JSON has an asterisk only inside a string. Escaped, it cannot end the comment.
        let json = serde_json::to_string(self).unwrap_or_default();
        format!("/* {PREFIX}{} */ {statement}", json.replace('*', "\\u002a"))
    }

    /// Finds a mark among the leading comments of a statement, and returns it with the text after it.
    pub(crate) fn find(statement: &str) -> Option<(Self, &str)> {
        let mut text = statement;
        loop {
            let (comment, rest) = text.trim_start().strip_prefix("/*")?.split_once("*/")?;
            if let Some(json) = comment.trim().strip_prefix(PREFIX) {
                return Some((serde_json::from_str(json).ok()?, rest.trim_start()));
            }
            text = rest;
        }
    }

    /// Whether a link from the statement's site has passed it at this checkpoint.
    pub(crate) fn is_passed_at(&self, checkpoint: &Position) -> bool {
        // The links from a polled site end their cycles at different SCNs, so only the statement's own SCN compares.
        if let (Position::Scn(marked), Position::Scn(reached)) = (&self.position, checkpoint)
            && let Some(statement) = marked.defined
        {
            return reached.scn >= statement.scn || reached.defined >= Some(statement);
        }

        // A statement that begins a transaction has the position before it.
        if self.in_transaction {
            *checkpoint > self.position
        } else {
            *checkpoint >= self.position
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::tests::at;

    fn mark(in_transaction: bool) -> GroupMark {
        GroupMark {
            group: "g".into(),
            site: "a */ b".into(),
            position: at(20),
            in_transaction,
        }
    }

    #[test]
    fn a_group_mark_is_found_only_before_the_statement() {
        let marked = mark(false).apply("TRUNCATE t");
        let logged = format!("/* omsnode_ddl_00 */ {marked}");
        assert_eq!(GroupMark::find(&logged), Some((mark(false), "TRUNCATE t")));
        assert_eq!(
            GroupMark::find(&format!("ALTER TABLE t COMMENT '{marked}'")),
            None
        );
        assert_eq!(GroupMark::find("/* omsnode_group { */ TRUNCATE t"), None);
        assert_eq!(GroupMark::find("/* open"), None);
    }

    #[test]
    fn a_group_mark_of_a_polled_site_is_passed_by_its_statement() {
        let position = |scn, statement: Option<u64>| {
            Position::from(oms_core::ScnPosition {
                server: "s".into(),
                scn,
                shape: String::new(),
                defined: statement.map(|scn| oms_core::ScnStatement { scn, place: 1 }),
                proof: oms_core::ContinuityProof::default(),
            })
        };
        let mark = GroupMark {
            position: position(10, Some(20)),
            ..mark(false)
        };
        assert_eq!(GroupMark::find(&mark.apply("x")), Some((mark.clone(), "x")));
        let passed = [(15, None), (15, Some(18)), (5, Some(20)), (20, None)]
            .map(|(scn, statement)| mark.is_passed_at(&position(scn, statement)));
        assert_eq!(passed, [false, false, true, true]);
    }

    #[test]
    fn a_group_mark_of_a_transaction_has_the_position_before_it() {
        let passed = |in_transaction| [19, 20, 21].map(|n| mark(in_transaction).is_passed_at(&at(n)));
        assert_eq!(passed(false), [false, true, true]);
        assert_eq!(passed(true), [false, false, true]);
    }
}
