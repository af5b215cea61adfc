//! Comparisons of texts and LIKE, under the collations of the source.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_charset::{Collation, Padding};
use oms_core::CollationName;

use super::{
    SourceChecker,
    operand::{Class, Operand, TextKind},
    truth,
};
use crate::condition::{
    expression::{Expression, ExpressionKind},
    like::{self, PatternPart},
    syntax::{Comparison, Node},
};

impl SourceChecker<'_> {
    pub(super) fn compare_texts(
        &mut self,
        node: &Node,
        comparison: Comparison,
        left: Operand,
        right: Operand,
    ) -> Option<Expression> {
        let (name, kind) = self.text_class(node, &left)?;
        if !comparison.is_equality() && self.is_postgres() {
            return self.refuse(
                node,
                "the order of texts depends on the source's locale: use `=`, IN or LIKE",
            );
        }
        if !comparison.is_equality() && kind == TextKind::Label {
            return self.refuse(
                node,
                "the source orders an ENUM by label or by number: name its labels with IN",
            );
        }

        let collation = self.collation(node, &name, kind)?;
        if matches!(right.class, Class::Quoted(_)) {
            self.constant_key(node, &collation, kind, &right)?;
        } else if right.class != left.class || kind == TextKind::Label {
            return self.refuse(
                node,
                "two columns of texts can be compared only if their kinds and collations are the same",
            );
        }

        let op =
            ExpressionKind::CompareTexts(comparison, Box::new(left.value), Box::new(right.value), collation);
        Some(truth(node.at, op))
    }

    pub(super) fn among_texts(
        &mut self,
        node: &Node,
        inner: Operand,
        members: &[Operand],
    ) -> Option<Expression> {
        let (name, kind) = self.text_class(node, &inner)?;
        let collation = self.collation(node, &name, kind)?;

        let keys = members
            .iter()
            .map(|member| self.constant_key(node, &collation, kind, member))
            .collect::<Option<BTreeSet<_>>>()?;
        Some(truth(
            node.at,
            ExpressionKind::AmongTexts(Box::new(inner.value), keys, collation),
        ))
    }

    pub(super) fn like(&mut self, node: &Node, text: &Node, pattern: &str) -> Option<Expression> {
        let text = self.operand(text)?;
        let (name, kind) = self.text_class(node, &text)?;
        self.collation(node, &name, kind)?;

        let parts = like::parts(pattern);
        if let Some(why) = self.pattern_obstacle(pattern, &parts, kind)? {
            return self.refuse(node, why);
        }

        let mut answers = BTreeMap::new();
        for part in &parts {
            if let PatternPart::Character(character) = *part {
                answers.insert(character, self.inquiry.like_matches(&name, character));
            }
        }
        let mut matches = BTreeMap::new();
        for (character, answer) in answers {
            let Some(matched) = answer? else {
                let why = format!("what {character:?} matches under {} is not known", name.collation);
                return self.refuse(node, why);
            };
            matches.insert(character, matched);
        }

        let compiled = like::compile(node.at, &parts, |c| matches.get(&c).cloned().unwrap_or_default());
        let compiled = compiled.map_err(|m| self.types.mistakes.push(m)).ok()?;
        Some(truth(
            node.at,
            ExpressionKind::Like(Box::new(text.value), compiled),
        ))
    }

    /// Why the source may read a pattern otherwise.
    fn pattern_obstacle(
        &mut self,
        pattern: &str,
        parts: &[PatternPart],
        kind: TextKind,
    ) -> Option<Option<&'static str>> {
        let has = |part| parts.contains(&part);
        let may_meet_padding = parts.last() != Some(&PatternPart::Any)
            || has(PatternPart::One)
            || has(PatternPart::Character(' '));

        Some(if has(PatternPart::LastBackslash) {
            Some("the pattern ends with a backslash that escapes nothing")
        } else if kind == TextKind::Padded && may_meet_padding {
            Some(
                "LIKE sees the spaces that fill a `char(n)`: end the pattern with `%`, and use no `_` or space in it",
            )
        } else if pattern.contains('\\') && self.inquiry.settings()?.other_backslashes {
            Some("a pattern cannot have a backslash under the source's `NO_BACKSLASH_ESCAPES`")
        } else if pattern.is_empty() && self.inquiry.settings()?.empty_is_null {
            Some("the source's `sql_mode` may take '' for NULL")
        } else if has(PatternPart::One) && self.is_postgres() && self.inquiry.settings()?.counts_bytes {
            Some("`_` matches a byte in the source's encoding")
        } else {
            None
        })
    }

    fn text_class(&mut self, node: &Node, operand: &Operand) -> Option<(CollationName, TextKind)> {
        match &operand.class {
            Class::Text(name, kind) => Some((name.clone(), *kind)),
            _ => self.refuse(node, "this takes a column of texts"),
        }
    }

    fn collation(&mut self, node: &Node, name: &CollationName, kind: TextKind) -> Option<Arc<Collation>> {
        if kind == TextKind::Padded {
            return Some(Arc::new(Collation::by_code_points(Padding::Trimmed)));
        }

        let answer = self.inquiry.collation(name)?;
        answer.or_else(|| {
            let why = format!(
                "texts cannot be compared as the source does under {}",
                name.collation
            );
            self.refuse(node, why)
        })
    }

    fn constant_key(
        &mut self,
        node: &Node,
        collation: &Collation,
        kind: TextKind,
        constant: &Operand,
    ) -> Option<Vec<u8>> {
        let Class::Quoted(text) = &constant.class else {
            return self.refuse(node, "put the value in quotes");
        };
        if kind == TextKind::Label && !self.is_label(node, text) && text.trim().parse::<u16>().is_ok() {
            return self.refuse(
                node,
                "the source may take the text for the number of a label: write the label",
            );
        }

        collation
            .key(text)
            .or_else(|| self.refuse(node, "its character set lacks a character of the text"))
    }

    /// Whether a text is a label of an ENUM column that the node reads.
    fn is_label(&self, node: &Node, text: &str) -> bool {
        let mut names = Vec::new();
        node.columns(&mut names);

        let table = self.types.table;
        let mut columns = names
            .iter()
            .filter_map(|name| table.columns.get(table.column_index(name)?));
        columns.any(|column| {
            matches!(&column.ty, oms_core::ColumnType::Enum { members, .. } if members.iter().any(|label| label == text))
        })
    }
}
