//! Parses keys and constraints.

use super::{DdlParser, Result};
use crate::{
    ForeignKeyDefinition, ForeignKeySpec, IndexAlgorithm, IndexDefinition, IndexKind, IndexPart,
    IndexPartKey, ReferenceAction, TableElement,
    syntax::{cursor::Cursor, unwrap_parentheses},
};

/// An index about which nothing is said but its kind and name.
pub(super) fn empty(kind: IndexKind, name: String) -> IndexDefinition {
    IndexDefinition {
        kind,
        name,
        parts: Vec::new(),
        algorithm: None,
        key_block_size: None,
        parser: None,
        comment: String::new(),
        invisible: false,
    }
}

/// A key or constraint, and whether it says IF NOT EXISTS.
pub(super) struct ParsedConstraint {
    pub(super) element: TableElement,
    pub(super) if_not_exists: bool,
}

impl DdlParser<'_> {
    /// A key or constraint, if one begins here.
    pub(super) fn constraint(&mut self) -> Result<Option<ParsedConstraint>> {
        let mut if_not_exists = false;
        let mut symbol = None;
        let mut is_constraint = false;
        if self.c.is_word(0, "CONSTRAINT") {
            self.c.advance();
            is_constraint = true;
            if_not_exists = self.if_not_exists();
            let unnamed = ["PRIMARY", "UNIQUE", "FOREIGN", "CHECK"]
                .iter()
                .any(|w| self.c.is_word(0, w));
            if !unnamed {
                symbol = Some(self.c.name()?);
            }
        }
        if self.c.is_word(0, "CHECK") && (is_constraint || self.c.is_symbol(1, "(")) {
            let element = TableElement::Check(self.check(symbol)?);
            return Ok(Some(ParsedConstraint {
                element,
                if_not_exists,
            }));
        }
        if self.c.is_word(0, "FOREIGN") && self.c.is_word(1, "KEY") {
            self.c.accept("FOREIGN KEY");
            return self.foreign_key(symbol, if_not_exists).map(Some);
        }
        let Some(kind) = self.key_kind() else {
            return if is_constraint {
                self.c.refuse("a constraint")
            } else {
                Ok(None)
            };
        };
        if_not_exists |= self.if_not_exists();
        let mut index = empty(kind, String::new());
        let is_type = (self.c.is_word(0, "USING") || self.c.is_word(0, "TYPE")) && !self.c.is_symbol(1, "(");
        if !(self.c.is_symbol(0, "(") || is_type) {
            index.name = self.c.name()?;
        } else if let Some(symbol) = symbol {
            index.name = symbol;
        }
        if kind == IndexKind::Primary {
            index.name = String::new();
        }
        self.index_type(&mut index)?;
        self.key_parts(&mut index)?;
        self.index_options(&mut index)?;
        Ok(Some(ParsedConstraint {
            element: TableElement::Index(index),
            if_not_exists,
        }))
    }

    /// The words of a kind of key, if a key begins here.
    fn key_kind(&mut self) -> Option<IndexKind> {
        if self.c.accept("PRIMARY KEY") {
            return Some(IndexKind::Primary);
        }
        for (word, kind) in [
            ("UNIQUE", IndexKind::Unique),
            ("FULLTEXT", IndexKind::FullText),
            ("SPATIAL", IndexKind::Spatial),
        ] {
            if self.c.accept(word) {
                let _ = self.c.accept("KEY") || self.c.accept("INDEX");
                return Some(kind);
            }
        }
        (self.c.accept("KEY") || self.c.accept("INDEX")).then_some(IndexKind::Plain)
    }

    /// Parses a REFERENCES clause, and normalizes the parent's name as the server does.
    pub(super) fn references(&mut self, name: String, columns: Vec<String>) -> Result<ForeignKeyDefinition> {
        let mut key = references(&mut self.c, name, columns)?;
        if self.context.lower_case_names {
            key.table = key.table.to_lowercase();
            key.database = key.database.map(|database| database.to_lowercase());
        }
        Ok(key)
    }

    fn foreign_key(&mut self, symbol: Option<String>, mut if_not_exists: bool) -> Result<ParsedConstraint> {
        if_not_exists |= self.if_not_exists();
        let index = if self.c.is_symbol(0, "(") {
            None
        } else {
            Some(self.c.name()?)
        };
        let columns = self.c.names_in_parentheses()?;
        let key = self.references(symbol.unwrap_or_default(), columns)?;
        Ok(ParsedConstraint {
            element: TableElement::ForeignKey(ForeignKeySpec {
                key,
                index,
                if_not_exists,
            }),
            if_not_exists,
        })
    }

    /// `USING BTREE`, and the old `TYPE BTREE`.
    pub(super) fn index_type(&mut self, index: &mut IndexDefinition) -> Result<()> {
        if self.c.accept("USING") || self.c.accept("TYPE") {
            index.algorithm = Some(self.index_algorithm()?);
        }
        Ok(())
    }

    fn index_algorithm(&mut self) -> Result<IndexAlgorithm> {
        for algorithm in [IndexAlgorithm::BTree, IndexAlgorithm::Hash, IndexAlgorithm::RTree] {
            if self.c.accept(algorithm.word()) {
                return Ok(algorithm);
            }
        }
        self.c.refuse("an index algorithm")
    }

    pub(super) fn key_parts(&mut self, index: &mut IndexDefinition) -> Result<()> {
        self.c.expect_symbol("(")?;
        loop {
            let mut part = key_part(&mut self.c)?;
            if let IndexPartKey::Expression(text) = &mut part.key {
                *text = self.without_modes(text)?;
            }
            index.parts.push(part);
            if self.c.accept_symbol(")") {
                return Ok(());
            }
            self.c.expect_symbol(",")?;
        }
    }

    pub(super) fn index_options(&mut self, index: &mut IndexDefinition) -> Result<()> {
        let of_oceanbase = self.printed || self.context.flavor == crate::Flavor::OceanBase;
        loop {
            if self.c.accept("USING") || self.c.accept("TYPE") {
                index.algorithm = Some(self.index_algorithm()?);
            } else if self.c.accept("KEY_BLOCK_SIZE") {
                self.c.accept_symbol("=");
                index.key_block_size = Some(self.c.integer()?);
            } else if self.c.accept("WITH PARSER") {
                index.parser = Some(self.c.name()?);
                if self.printed && self.c.accept("PARSER_PROPERTIES") {
                    self.c.accept_symbol("=");
                    self.c.parenthesized()?;
                }
            } else if of_oceanbase && self.c.accept("BLOCK_SIZE") {
                // OceanBase prints how it keeps every index.
                self.c.accept_symbol("=");
                self.c.integer::<u64>()?;
            } else if of_oceanbase && (self.c.accept("LOCAL") || self.c.accept("GLOBAL")) {
                // How the index is partitioned has no effect on what it holds.
            } else if self.c.accept("COMMENT") {
                index.comment = self.c.text()?;
            } else if self.c.accept("INVISIBLE") || self.c.accept("IGNORED") {
                index.invisible = true;
            } else if self.c.accept("VISIBLE") || self.c.accept("NOT IGNORED") {
                index.invisible = false;
            } else if self.c.accept("CLUSTERING") {
                self.c.expect_symbol("=")?;
                self.c.name()?;
            } else if self.c.accept("ENGINE_ATTRIBUTE") || self.c.accept("SECONDARY_ENGINE_ATTRIBUTE") {
                self.c.accept_symbol("=");
                self.c.text()?;
            } else {
                return Ok(());
            }
        }
    }
}

fn key_part(c: &mut Cursor<'_>) -> Result<IndexPart> {
    let key = if c.is_symbol(0, "(") {
        IndexPartKey::Expression(unwrap_parentheses(&c.parenthesized()?))
    } else {
        IndexPartKey::Column(c.name()?)
    };
    let mut part = IndexPart {
        key,
        prefix: None,
        descending: false,
        without_overlaps: false,
    };
    if c.accept_symbol("(") {
        part.prefix = Some(c.integer()?);
        c.expect_symbol(")")?;
    }
    if c.accept("DESC") {
        part.descending = true;
    } else {
        c.accept("ASC");
    }
    part.without_overlaps = c.accept("WITHOUT OVERLAPS");
    Ok(part)
}

/// Parses a REFERENCES clause.
fn references(c: &mut Cursor<'_>, name: String, columns: Vec<String>) -> Result<ForeignKeyDefinition> {
    c.expect("REFERENCES")?;
    let mut database = None;
    let mut table = c.name()?;
    if c.accept_symbol(".") {
        database = Some(std::mem::replace(&mut table, c.name()?));
    }
    let referenced = if c.is_symbol(0, "(") {
        c.names_in_parentheses()?
    } else {
        // The primary key of the table.
        Vec::new()
    };
    // InnoDB knows one way to match and accepts the words of the others.
    let _ = c.accept("MATCH FULL") || c.accept("MATCH PARTIAL") || c.accept("MATCH SIMPLE");
    let (mut on_delete, mut on_update) = (None, None);
    loop {
        if c.accept("ON DELETE") {
            on_delete = Some(action(c)?);
        } else if c.accept("ON UPDATE") {
            on_update = Some(action(c)?);
        } else {
            return Ok(ForeignKeyDefinition {
                name,
                columns,
                database,
                table,
                referenced,
                on_delete,
                on_update,
            });
        }
    }
}

fn action(c: &mut Cursor<'_>) -> Result<ReferenceAction> {
    use ReferenceAction::*;
    for action in [Restrict, Cascade, SetNull, NoAction, SetDefault] {
        if c.accept(action.words()) {
            return Ok(action);
        }
    }
    c.refuse("an action")
}
