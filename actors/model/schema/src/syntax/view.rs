//! Parses the output of `SHOW CREATE VIEW`.

use super::{
    cursor::Cursor,
    token::{TokenKind, tokenize},
    view_functions,
    view_tables::{self, TableReference},
};
use crate::{NameMapping, SchemaError, TableName, ViewCheck, ViewDefinition};

impl ViewDefinition {
    /// Reads what `SHOW CREATE VIEW` of MySQL or MariaDB prints.
    ///
    /// # Errors
    /// Names the first construct that is not known and where it is.
    pub fn parse(source: &str) -> Result<Self, SchemaError> {
        let mut c = Cursor::new(source)?;
        c.expect("CREATE")?;
        let (mut algorithm, mut definer, mut invoker) = (None, None, false);
        loop {
            if c.accept("ALGORITHM") {
                c.expect_symbol("=")?;
                algorithm = Some(c.name()?.to_ascii_uppercase());
            } else if c.accept("DEFINER") {
                c.expect_symbol("=")?;
                let user = c.name()?;
                c.expect_symbol("@")?;
                definer = Some(format!("{user}@{}", c.name()?));
            } else if c.accept("SQL SECURITY") {
                invoker = c.accept("INVOKER");
                if !invoker {
                    c.expect("DEFINER")?;
                }
            } else {
                break;
            }
        }
        c.expect("VIEW")?;
        let mut name = c.name()?;
        if c.accept_symbol(".") {
            name = c.name()?;
        }
        let columns = if c.is_symbol(0, "(") {
            c.names_in_parentheses()?
        } else {
            Vec::new()
        };
        c.expect("AS")?;
        let (body, check) = split_check(c.rest())?;
        Ok(Self {
            name,
            algorithm,
            definer,
            invoker,
            columns,
            body,
            check,
        })
    }

    /// Tables and views that the query reads, each once, in the order of the text.
    ///
    /// # Errors
    /// When the text cannot be read.
    pub fn references(&self, database: &str) -> Result<Vec<TableName>, SchemaError> {
        let mut list = Vec::new();
        for found in view_tables::find(&self.body)? {
            let name = found.resolve(database);
            if !list.contains(&name) {
                list.push(name);
            }
        }
        Ok(list)
    }

    /// Stored functions that the query calls, each once, as (database, name).
    ///
    /// # Errors
    /// When the text cannot be read.
    pub fn functions(&self, database: &str) -> Result<Vec<TableName>, SchemaError> {
        let mut list = Vec::new();
        for call in view_functions::find(&self.body, database)? {
            if !list.contains(&call.name) {
                list.push(call.name);
            }
        }
        Ok(list)
    }

    /// The query with every table and stored function named in full by its name at the destination. `database` is the
    /// database of the view at the source.
    ///
    /// # Errors
    /// `NotRenamable` when the text does not say safely which names are tables.
    pub fn renamed_body(&self, database: &str, renames: &NameMapping) -> Result<String, SchemaError> {
        let found = view_tables::find(&self.body)?;
        check_ambiguity(&found, database, renames)?;
        let mut edits: Vec<(usize, usize, String)> = Vec::new();
        for reference in &found {
            let new = renames.table(&reference.resolve(database));
            let mut text = new.to_string();
            if !reference.has_alias && new.table != reference.table {
                // Columns of a table without an alias are qualified with the table's own name.
                text.push_str(&format!(" {}", super::identifier(&reference.table)));
            }
            edits.push((reference.start, reference.end, text));
        }
        for (start, end, text) in self.qualified_columns(&found, database)? {
            edits.push((start, end, text));
        }
        for call in view_functions::find(&self.body, database)? {
            let name = TableName::new(renames.database(&call.name.database), call.name.table);
            edits.push((call.start, call.end, name.to_string()));
        }
        edits.sort();
        let mut out = String::with_capacity(self.body.len() + 64);
        let mut from = 0;
        for (start, end, text) in edits {
            out.push_str(self.body.get(from..start).unwrap_or(""));
            out.push_str(&text);
            from = end;
        }
        out.push_str(self.body.get(from..).unwrap_or(""));
        Ok(out)
    }

    /// `db`.`table`.`column` becomes `table`.`column`. In place of `table` there may be an alias: MySQL 8 prints the
    /// database before the alias of a view, too.
    fn qualified_columns(
        &self,
        found: &[TableReference],
        database: &str,
    ) -> Result<Vec<(usize, usize, String)>, SchemaError> {
        let tokens = tokenize(&self.body)?;
        let mut edits = Vec::new();
        for window in tokens.windows(5) {
            let [a, dot, b, dot2, _] = window else { continue };
            let (Some(db), Some(table)) = (view_tables::name(Some(a)), view_tables::name(Some(b))) else {
                continue;
            };
            if dot.kind != TokenKind::Symbol(".") || dot2.kind != TokenKind::Symbol(".") {
                continue;
            }
            let name = TableName::new(db.clone(), table.clone());
            // Only the database distinguishes such tables, and `check_ambiguity` has ensured that they keep their names.
            let scopes = || found.iter().filter(|f| !f.has_alias && f.table == *table);
            let has_twin = |f: &TableReference| {
                scopes().any(|other| other.scope == f.scope && other.resolve(database) != name)
            };
            if scopes().any(|f| f.resolve(database) == name && has_twin(f)) {
                continue;
            }
            edits.push((a.start, b.end, super::identifier(table)));
        }
        Ok(edits)
    }
}

/// Two tables of the same name in different databases, both without an alias, can no longer be
/// told apart when the database is left out before their columns.
fn check_ambiguity(
    found: &[TableReference],
    database: &str,
    renames: &NameMapping,
) -> Result<(), SchemaError> {
    for (i, a) in found.iter().enumerate() {
        for b in found.iter().skip(i + 1) {
            let (x, y) = (a.resolve(database), b.resolve(database));
            if !a.has_alias && !b.has_alias && x != y && x.table == y.table && a.scope == b.scope {
                let moved = renames.table(&x) != x || renames.table(&y) != y;
                if moved {
                    let reason = format!("{x} and {y} have the same name and no alias");
                    return Err(SchemaError::NotRenamable { reason });
                }
            }
        }
    }
    Ok(())
}

/// Takes `WITH … CHECK OPTION` off the end of a query.
pub(super) fn split_check(body: &str) -> Result<(String, Option<ViewCheck>), SchemaError> {
    let tokens = tokenize(body)?;
    let words: Vec<_> = tokens
        .iter()
        .rev()
        .skip(1)
        .take(4)
        .map(|t| match &t.kind {
            TokenKind::Word(w) => w.to_ascii_uppercase(),
            _ => String::new(),
        })
        .collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (check, count) = match words.as_slice() {
        ["OPTION", "CHECK", "CASCADED", "WITH"] => (ViewCheck::Cascaded, 4),
        ["OPTION", "CHECK", "LOCAL", "WITH"] => (ViewCheck::Local, 4),
        ["OPTION", "CHECK", "WITH", ..] => (ViewCheck::Cascaded, 3),
        _ => return Ok((body.trim().to_owned(), None)),
    };
    let start = tokens.iter().rev().nth(count).map_or(0, |t| t.start);
    Ok((body.get(..start).unwrap_or("").trim().to_owned(), Some(check)))
}
