//! Extracts from SQL text the tables that it writes and reads and the routines that it calls. Pure.
//!
//! This is a scan of tokens, not a parser, and when in doubt it lists too much. The verbs that write are reserved
//! words, so each is found wherever it stands. If the targets of a multi-table statement cannot be told apart, all its
//! tables count as written. If no target can be found, the result is marked as not understood.

use std::collections::BTreeSet;

use oms_core::TableName;

use super::{
    built_in::is_built_in,
    from_object_kind,
    tokens::{Token, after_any, qualified},
};

/// Kinds of row changes, which decide what triggers fire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChangeKinds(u8);

impl ChangeKinds {
    const INSERT: Self = Self(1);
    const UPDATE: Self = Self(2);
    const DELETE: Self = Self(4);
    const ALL: Self = Self(7);

    /// The kinds of change that keywords among these tokens name.
    pub(crate) fn from_keywords(tokens: &[Token]) -> Self {
        let kinds = [
            ("INSERT", Self::INSERT),
            ("UPDATE", Self::UPDATE),
            ("DELETE", Self::DELETE),
        ];
        let named = kinds.iter().filter(|(word, _)| tokens.iter().any(|t| t.is(word)));
        Self(named.fold(0, |all, (_, kind)| all | kind.0))
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// A table or view that is written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TableWrite {
    pub(crate) table: TableName,
    pub(crate) changes: ChangeKinds,
}

/// A call of what may be a stored routine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RoutineCall {
    pub(crate) name: TableName,
    pub(crate) procedure: bool,
    /// The callee cannot be a built-in or loadable function.
    pub(crate) is_stored: bool,
}

/// The tables and routines that a statement, or the body of a trigger, view or routine, refers to. When in doubt it
/// lists too many.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ObjectAccess {
    pub(crate) writes: BTreeSet<TableWrite>,
    pub(crate) reads: BTreeSet<TableName>,
    pub(crate) calls: BTreeSet<RoutineCall>,
    /// False: it may write tables that are not listed.
    pub(crate) understood: bool,
}

/// Words that end a list of tables.
const CLAUSES: [&str; 12] = [
    "SET",
    "WHERE",
    "GROUP",
    "ORDER",
    "LIMIT",
    "HAVING",
    "UNION",
    "RETURNING",
    "FROM",
    "SELECT",
    "INTO",
    "WINDOW",
];
/// Words after a table that are not its alias.
const JOINS: [&str; 15] = [
    "JOIN",
    "STRAIGHT_JOIN",
    "INNER",
    "CROSS",
    "LEFT",
    "RIGHT",
    "NATURAL",
    "ON",
    "USING",
    "USE",
    "FORCE",
    "IGNORE",
    "FOR",
    "PARTITION",
    "LOCK",
];
const MODIFIERS: [&str; 7] = [
    "LOW_PRIORITY",
    "HIGH_PRIORITY",
    "DELAYED",
    "IGNORE",
    "QUICK",
    "INTO",
    "TABLE",
];

impl ObjectAccess {
    /// Whether statements that begin with this word, in upper case, change no definitions and at most the rows that
    /// [`ObjectAccess::of_statement`] determines. MariaDB's ANALYZE runs the statement that follows it.
    pub(crate) fn is_verb(word: &str) -> bool {
        [
            "INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "WITH", "SELECT", "DO", "CALL", "TABLE",
            "VALUES", "SET", "ANALYZE",
        ]
        .contains(&word)
    }

    /// Analyzes a logged statement. `None`: it changes no rows.
    pub(crate) fn of_statement(database: &str, tokens: &[Token]) -> Option<Self> {
        let (first, rest) = tokens.split_first()?;
        let body = match first {
            Token::Symbol('(') => tokens,
            _ if first.is("CREATE") && from_object_kind(rest).first()?.is("TABLE") => {
                tokens.get(tokens.iter().position(|t| t.is("SELECT"))?..)?
            }
            _ if first.is("SET") && rest.first()?.is_any(&["PASSWORD", "DEFAULT", "ROLE"]) => return None,
            _ if first.is("SET") && rest.first()?.is("STATEMENT") => return Some(Self::unknown()),
            _ if first.is("ANALYZE") => {
                let next = after_any(rest, &["NO_WRITE_TO_BINLOG", "LOCAL"]).first()?;
                if next.is_any(&["TABLE", "TABLES"]) {
                    return None;
                }
                rest
            }
            Token::Word(word) if Self::is_verb(&word.to_ascii_uppercase()) => tokens,
            _ => return None,
        };

        let access = Self::of_body(database, body);
        let is_empty = access.writes.is_empty() && access.reads.is_empty() && access.calls.is_empty();
        (!is_empty || !access.understood).then_some(access)
    }

    /// The access of a text that cannot be parsed.
    pub(crate) fn unknown() -> Self {
        Self {
            understood: false,
            ..Self::of_body("", &[])
        }
    }

    /// Analyzes any number of statements. Triggers and functions, and the procedures that they call, can run neither dynamic
    /// SQL nor DDL, so their text shows all that they write.
    pub(crate) fn of_body(database: &str, tokens: &[Token]) -> Self {
        let mut access = Self {
            writes: BTreeSet::new(),
            reads: BTreeSet::new(),
            calls: BTreeSet::new(),
            understood: true,
        };

        // The end of the name after the last verb. A parenthesis after that name does not make it a function call.
        let mut name_end = 0;
        for (index, token) in tokens.iter().enumerate() {
            let rest = tokens.get(index + 1..).unwrap_or_default();
            let before = index.checked_sub(1).and_then(|index| tokens.get(index));
            if token.name().is_none() || before == Some(&Token::Symbol('.')) {
                continue;
            }

            let follows = |words: &[&str]| before.is_some_and(|t| t.is_any(words));
            let is_called = rest.first() == Some(&Token::Symbol('('));

            if token.is_any(&["INSERT", "REPLACE"]) && !is_called && !follows(&["OR"]) {
                let changes = insert_changes(token, rest);
                name_end = tokens.len() - access.write_first(database, rest, changes).len();
            } else if token.is("LOAD") && rest.first().is_some_and(|t| t.is_any(&["DATA", "XML"])) {
                let into = rest
                    .iter()
                    .position(|t| t.is("INTO"))
                    .and_then(|index| rest.get(index..));
                let after = access.write_first(database, into.unwrap_or_default(), ChangeKinds::ALL);
                name_end = tokens.len() - after.len();
            } else if token.is("UPDATE") && !follows(&["FOR", "KEY", "ON"]) {
                access.update(database, to_statement_end(rest));
            } else if token.is("DELETE") && !follows(&["ON"]) {
                access.delete(database, to_statement_end(rest));
            } else if token.is_any(&["FROM", "TABLE"]) {
                access
                    .reads
                    .extend(tables(database, rest).0.into_iter().map(|(name, _)| name));
            } else if token.is("CALL") {
                if let Some((name, after)) = qualified(rest, database) {
                    name_end = tokens.len() - after.len();
                    access.call(name, true, true);
                }
            } else if index >= name_end
                && let Some((name, [Token::Symbol('('), ..])) =
                    tokens.get(index..).and_then(|t| qualified(t, database))
                && !follows(&["TABLE", "VIEW", "EXISTS", "REFERENCES", "FUNCTION", "PROCEDURE"])
                && (!is_called || !matches!(token, Token::Word(word) if is_built_in(word)))
            {
                access.call(name, false, !is_called);
            }
        }
        access
    }

    fn call(&mut self, name: TableName, procedure: bool, is_stored: bool) {
        // Without a default database only built-in functions can be called by their name alone.
        if !name.database.is_empty() {
            self.calls.insert(RoutineCall {
                name,
                procedure,
                is_stored,
            });
        }
    }

    /// Notes the table at the front as written, and gives what follows it.
    fn write_first<'t>(&mut self, database: &str, tokens: &'t [Token], changes: ChangeKinds) -> &'t [Token] {
        let Some((table, after)) = qualified(after_any(tokens, &MODIFIERS), database) else {
            self.understood = false;
            return tokens;
        };
        self.writes.insert(TableWrite { table, changes });
        after
    }

    /// A multi-table UPDATE writes the tables whose columns it sets.
    fn update(&mut self, database: &str, tokens: &[Token]) {
        let (listed, rest) = tables(database, after_any(tokens, &MODIFIERS));
        let mut targets = Vec::new();
        let mut rest = rest
            .get(1..)
            .filter(|_| rest.first().is_some_and(|t| t.is("SET")));
        while let Some(assignment) = rest {
            let end = assignment.iter().position(|t| *t == Token::Symbol('='));
            targets.push(match end.and_then(|end| assignment.get(..end)) {
                Some([.., table, Token::Symbol('.'), _]) => table.name(),
                _ => None,
            });
            rest = after_comma(assignment);
        }
        self.write_among(listed, &targets, changes_of(tokens, ChangeKinds::UPDATE));
    }

    /// Analyzes what follows DELETE: `FROM t`, `a, b FROM tables` or `FROM a, b USING tables`.
    fn delete(&mut self, database: &str, tokens: &[Token]) {
        let mut tokens = after_any(tokens, &MODIFIERS);
        let mut separator = "FROM";
        if let [first, rest @ ..] = tokens
            && first.is("FROM")
        {
            tokens = rest;
            separator = "USING";
        }

        let end = tokens
            .iter()
            .position(|t| t.is(separator) || t.is_any(&CLAUSES) || t.is_any(&JOINS));
        let changes = changes_of(tokens, ChangeKinds::DELETE);
        match end.map(|end| tokens.split_at(end)) {
            Some((named, [word, rest @ ..])) if word.is(separator) => {
                let targets: Vec<_> = (named.split(|t| *t == Token::Symbol(',')))
                    .map(|target| target.iter().rev().find_map(Token::name))
                    .collect();
                self.write_among(tables(database, rest).0, &targets, changes);
            }
            _ => self.write_among(tables(database, tokens).0, &[], changes),
        }
    }

    /// Notes the tables with these names or aliases as written; all of them unless each target is found.
    fn write_among(&mut self, listed: Vec<AliasedTable<'_>>, targets: &[Option<&str>], changes: ChangeKinds) {
        let is_named = |(name, alias): &AliasedTable<'_>, target: &Option<&str>| {
            target.is_some_and(|target| target.to_lowercase() == alias.unwrap_or(&name.table).to_lowercase())
        };
        let writes_all = targets.is_empty()
            || !targets
                .iter()
                .all(|target| listed.iter().any(|table| is_named(table, target)));
        self.understood &= !listed.is_empty();

        for table in listed {
            if writes_all || targets.iter().any(|target| is_named(&table, target)) {
                self.writes.insert(TableWrite {
                    table: table.0,
                    changes,
                });
            } else {
                self.reads.insert(table.0);
            }
        }
    }
}

/// The tokens before the next semicolon.
fn to_statement_end(tokens: &[Token]) -> &[Token] {
    tokens
        .split(|token| *token == Token::Symbol(';'))
        .next()
        .unwrap_or_default()
}

/// The changes of an INSERT, which may also update, or of a REPLACE. `rest` follows the verb.
fn insert_changes(verb: &Token, rest: &[Token]) -> ChangeKinds {
    if verb.is("INSERT") {
        ChangeKinds(ChangeKinds::INSERT.0 | ChangeKinds::from_keywords(to_statement_end(rest)).0)
    } else {
        ChangeKinds::ALL
    }
}

/// The changes of an UPDATE or DELETE: the `usual` ones, or all with MariaDB's FOR PORTION OF, which also inserts.
fn changes_of(statement: &[Token], usual: ChangeKinds) -> ChangeKinds {
    if statement.iter().any(|t| t.is("PORTION")) {
        ChangeKinds::ALL
    } else {
        usual
    }
}

/// A table and its alias.
type AliasedTable<'t> = (TableName, Option<&'t str>);

/// The tables of a list with commas and joins, and the tokens after the list. Subqueries are left out.
fn tables<'t>(database: &str, mut tokens: &'t [Token]) -> (Vec<AliasedTable<'t>>, &'t [Token]) {
    let mut listed = Vec::new();
    let mut expects_table = true;
    let mut depth = 0usize;

    while let [token, rest @ ..] = tokens {
        let is_query = rest
            .first()
            .is_some_and(|t| t.is_any(&["SELECT", "WITH", "VALUES", "TABLE"]));
        tokens = match token {
            Token::Symbol('(') if expects_table && !is_query => {
                depth += 1;
                rest
            }
            Token::Symbol('(') => {
                expects_table = false;
                after_parenthesis(rest)
            }
            Token::Symbol(')') if depth > 0 => {
                depth -= 1;
                rest
            }
            Token::Symbol(')' | ';') => break,

            // A column may be named like a keyword; an index hint may be FOR JOIN or FOR ORDER BY.
            _ if *token == Token::Symbol('.') || token.is("FOR") => rest.get(1..).unwrap_or_default(),
            _ if token.is_any(&CLAUSES) && depth == 0 => break,
            _ if *token == Token::Symbol(',') || token.is_any(&["JOIN", "STRAIGHT_JOIN"]) => {
                expects_table = true;
                rest
            }
            _ => match qualified(tokens, database).filter(|_| expects_table && !token.is("OJ")) {
                Some((name, after)) => {
                    expects_table = false;
                    let alias = after_any(after, &["AS"]).first();
                    let alias = alias.filter(|t| !t.is_any(&CLAUSES) && !t.is_any(&JOINS));
                    listed.push((name, alias.and_then(Token::name)));
                    after
                }
                None => rest,
            },
        };
    }
    (listed, tokens)
}

/// The tokens after the parenthesis that closes one which is open.
fn after_parenthesis(mut tokens: &[Token]) -> &[Token] {
    let mut depth = 1usize;
    while depth > 0
        && let [token, rest @ ..] = tokens
    {
        match token {
            Token::Symbol('(') => depth += 1,
            Token::Symbol(')') => depth -= 1,
            _ => {}
        }
        tokens = rest;
    }
    tokens
}

/// The tokens after the next comma of this clause outside of parentheses.
fn after_comma(mut tokens: &[Token]) -> Option<&[Token]> {
    loop {
        tokens = match tokens {
            [Token::Symbol(','), rest @ ..] => return Some(rest),
            [Token::Symbol('('), rest @ ..] => after_parenthesis(rest),
            [Token::Symbol('.'), _, rest @ ..] => rest,
            [token, rest @ ..] if !token.is_any(&["WHERE", "ORDER", "LIMIT"]) => rest,
            _ => return None,
        };
    }
}

/// The table of a `DELETE FROM db.t` and nothing more, with which servers log that a restart has emptied a MEMORY table.
pub(crate) fn emptied_at_start(tokens: &[Token]) -> Option<TableName> {
    match tokens {
        [
            delete,
            from,
            Token::Quoted(database),
            Token::Symbol('.'),
            Token::Quoted(table),
        ] if delete.is("DELETE") && from.is("FROM") => Some(TableName::new(database, table)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tokens::tokenize, *};

    fn access(statement: &str) -> Option<ObjectAccess> {
        ObjectAccess::of_statement("d", &tokenize(statement, 0).unwrap())
    }

    fn names<'n>(names: impl Iterator<Item = &'n TableName>) -> String {
        let names: Vec<_> = names.map(|n| format!("{}.{}", n.database, n.table)).collect();
        names.join(" ")
    }

    #[test]
    fn statements_are_judged_by_their_targets() {
        for (statement, written) in [
            (
                "INSERT LOW_PRIORITY IGNORE o.x (a) SELECT a FROM t ON DUPLICATE KEY UPDATE a = 1",
                "o.x",
            ),
            (
                "REPLACE INTO x SELECT REPLACE(a, 'a', 'b') FROM t FOR UPDATE",
                "d.x",
            ),
            ("UPDATE o.x SET a = (SELECT a FROM t), b = 2", "o.x"),
            (
                "UPDATE o.x AS s JOIN t USING (id) SET s.a = IF(t.a, 1, 2), s.b = 1",
                "o.x",
            ),
            (
                "UPDATE o.x s JOIN t ON s.id = t.id SET s.a = 1, t.a = 2",
                "d.t o.x",
            ),
            ("UPDATE o.x t, d.t x SET x.a = 1", "d.t"),
            (
                "UPDATE (o.x, t USE INDEX FOR ORDER BY (i)), u SET a = 1",
                "d.t d.u o.x",
            ),
            (
                "UPDATE o.x JOIN (SELECT a FROM t) q ON x.order = q.a SET a = 1",
                "o.x",
            ),
            (
                "DELETE QUICK FROM o.x WHERE a IN (SELECT a FROM t JOIN u USING (a))",
                "o.x",
            ),
            ("DELETE s FROM o.x s LEFT JOIN t ON s.a = t.a", "o.x"),
            ("DELETE o.x.*, t FROM o.x, t, u", "d.t o.x"),
            ("DELETE FROM a USING o.x JOIN t AS a USING (id)", "d.t"),
            ("DELETE HISTORY FROM t", "d.t"),
            ("WITH c AS (SELECT 1) UPDATE t SET a = 1", "d.t"),
            ("ANALYZE FORMAT=JSON DELETE FROM t", "d.t"),
            (
                "LOAD DATA INFILE 'f' REPLACE INTO TABLE `t` FIELDS TERMINATED BY ',' (a)",
                "d.t",
            ),
        ] {
            let access = access(statement).unwrap();
            assert!(access.understood, "{statement}");
            assert_eq!(
                names(access.writes.iter().map(|w| &w.table)),
                written,
                "{statement}"
            );
        }
        for statement in [
            "ANALYZE TABLE t UPDATE HISTOGRAM ON a",
            "GRANT INSERT, UPDATE ON d.t TO a",
            "CREATE PROCEDURE p() DELETE FROM t",
            "CREATE TABLE x (a INT, KEY k (a))",
            "SET PASSWORD FOR a = OLD_PASSWORD('b')",
        ] {
            assert_eq!(access(statement), None, "{statement}");
        }
    }

    #[test]
    fn calls_and_reads_are_found() {
        let found =
            access("INSERT INTO o.x (a) SELECT f(a), o.`g`(), COUNT(*) FROM t, (o.v JOIN u)").unwrap();
        assert_eq!(names(found.calls.iter().map(|c| &c.name)), "d.f o.g");
        assert_eq!(names(found.reads.iter()), "d.t d.u o.v");
        let found = access("CREATE TEMPORARY TABLE x (a INT) SELECT f() a").unwrap();
        assert_eq!(names(found.calls.iter().map(|c| &c.name)), "d.f");
    }

    #[test]
    fn bodies_hold_several_statements() {
        let body = "BEGIN IF NEW.update THEN UPDATE t SET a = 1; ELSE CALL o.p(1); END IF; INSERT INTO x VALUES (1); END";
        let found = ObjectAccess::of_body("d", &tokenize(body, 0).unwrap());
        let changes: Vec<_> = found
            .writes
            .iter()
            .map(|w| (w.table.table.as_str(), w.changes))
            .collect();
        assert_eq!(changes, [("t", ChangeKinds::UPDATE), ("x", ChangeKinds::INSERT)]);
        assert!(found.calls.iter().map(|c| c.procedure).eq([true]));
    }
}
