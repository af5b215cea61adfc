//! Classifies a statement that was logged as text, and determines what it may have changed.

pub(super) mod access;
mod built_in;
mod client_charset;
pub(super) mod effects;
pub(super) mod inspector;
pub(super) mod statement_text;
mod stored_objects;
pub(super) mod tokens;
mod trigger_history;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use oms_core::{TableMap, TableName, table_rules::folded};

use self::{
    access::ObjectAccess,
    effects::IndirectWrites,
    tokens::{Token, after_any, qualified},
};

/// The project's table and database names, against which statements are matched. Matching ignores case, because a
/// server that folds names logs statements as they were typed.
#[derive(Debug)]
pub(crate) struct ProjectNames {
    tables: Arc<TableMap>,
    /// Built when a name is not found as it is written.
    folded: OnceLock<FoldedNames>,
    /// A database of which rows are followed, while definitions in it mean nothing.
    marks: Option<&'static str>,
}

/// The project's names in lower case.
#[derive(Debug)]
struct FoldedNames {
    tables: BTreeSet<TableName>,
    in_memory: BTreeSet<TableName>,
}

/// The classification of a statement by its effect on the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatementClass {
    /// The statement frames or divides a transaction.
    Framing,
    /// The statement undoes part of a transaction.
    PartialRollback,
    /// The statement is known to change no definition of the project. [`ProjectNames::describe_writes`] gives its
    /// effect on rows.
    Other,
    /// The statement changed, or may have changed, the definition of something of the project.
    Definition,
}

/// Kinds of objects that hold no rows: creating, altering and dropping them changes no table.
const WITHOUT_ROWS: [&str; 18] = [
    "USER",
    "ROLE",
    "VIEW",
    "TRIGGER",
    "PROCEDURE",
    "FUNCTION",
    "EVENT",
    "PACKAGE",
    "LIBRARY",
    "SEQUENCE",
    "SERVER",
    "TABLESPACE",
    "LOGFILE",
    "INSTANCE",
    "RESOURCE",
    "REFERENCE",
    "MASKING",
    "SYNONYM",
];

/// The tokens from the kind of object on, given those after CREATE, ALTER or DROP.
pub(crate) fn from_object_kind(mut tokens: &[Token]) -> &[Token] {
    let attributes = [
        "OR",
        "REPLACE",
        "ONLINE",
        "OFFLINE",
        "IGNORE",
        "TEMPORARY",
        "UNIQUE",
        "FULLTEXT",
        "SPATIAL",
        "VECTOR",
        "AGGREGATE",
        "UNDO",
        "SQL",
        "SECURITY",
        "INVOKER",
        "JSON",
        "RELATIONAL",
        "DUALITY",
    ];
    loop {
        tokens = match after_any(tokens, &attributes) {
            [word, Token::Symbol('='), _, rest @ ..] if word.is("ALGORITHM") => rest,
            [word, Token::Symbol('='), _, rest @ ..] if word.is("DEFINER") => match rest {
                [Token::Symbol('('), Token::Symbol(')'), rest @ ..] => rest,
                [Token::Symbol('@'), _, host @ ..] => {
                    // A host without quotes may have dots.
                    let mut rest = host;
                    while let [Token::Symbol('.'), _, more @ ..] = rest {
                        rest = more;
                    }
                    rest
                }
                _ => rest,
            },
            [word, rest @ ..] if word.is("DEFINER") => rest,
            rest => return rest,
        };
    }
}

impl ProjectNames {
    pub(crate) fn new(tables: Arc<TableMap>) -> Self {
        Self {
            tables,
            folded: OnceLock::new(),
            marks: None,
        }
    }

    fn folded(&self) -> &FoldedNames {
        self.folded.get_or_init(|| {
            let in_memory = self
                .tables
                .iter()
                .filter(|t| t.engine.eq_ignore_ascii_case("MEMORY"));
            FoldedNames {
                tables: self.tables.iter().map(|t| folded(&t.name, true)).collect(),
                in_memory: in_memory.map(|t| folded(&t.name, true)).collect(),
            }
        })
    }

    /// Also watches the rows of this database: a change of them that is logged as text cannot be read.
    pub(crate) fn with_marks(mut self, database: &'static str) -> Self {
        self.marks = Some(database);
        self
    }

    /// Whether rows in a database of this name matter.
    fn has_rows_in(&self, name: &str) -> bool {
        self.has_database(name) || self.marks.is_some_and(|marks| marks.eq_ignore_ascii_case(name))
    }

    fn has_database(&self, name: &str) -> bool {
        let start = TableName::new(name.to_lowercase(), "");
        let first = self.folded().tables.range(&start..).next();
        name.contains(char::REPLACEMENT_CHARACTER)
            || first.is_some_and(|table| table.database == start.database)
    }

    fn has_table(&self, database: &str, table: &str) -> bool {
        let unreadable = |n: &str| n.contains(char::REPLACEMENT_CHARACTER);
        let name = TableName::new(database, table);
        unreadable(database)
            || unreadable(table)
            || self.tables.find(&name).is_some()
            || self.folded().tables.contains(&folded(&name, true))
    }

    fn has_rows_of(&self, name: &TableName) -> bool {
        self.has_table(&name.database, &name.table)
            || self
                .marks
                .is_some_and(|marks| marks.eq_ignore_ascii_case(&name.database))
    }

    /// Describes what a statement that was logged as text may have written in the project; `None` if nothing.
    ///
    /// `effects` is what the capture found out about it. Without that, every table and function in a database of the
    /// project counts, since it may be a view or have triggers.
    pub(crate) fn describe_writes(
        &self,
        access: &ObjectAccess,
        effects: Option<&IndirectWrites>,
    ) -> Option<String> {
        if let Some(write) = access.writes.iter().find(|write| self.has_rows_of(&write.table)) {
            return Some(format!("writes {}", write.table));
        }
        if !access.understood {
            return Some("is not understood".to_owned());
        }
        let Some(effects) = effects else {
            let tables = access.writes.iter().map(|write| &write.table);
            let mut names = tables.chain(access.calls.iter().map(|call| &call.name));
            let name = names.find(|name| self.has_rows_in(&name.database))?;
            return Some(format!("uses {name}, which may write tables of the project"));
        };
        if let Some((table, way)) = effects.tables.iter().find(|(table, _)| self.has_rows_of(table)) {
            return Some(format!("may write {table} through {way}"));
        }
        if let Some((database, why)) = effects.databases.iter().find(|(name, _)| self.has_rows_in(name)) {
            return Some(format!("may write tables of `{database}`: {why}"));
        }
        let why = effects.anything.as_ref()?;
        Some(format!("may write any table: {why}"))
    }

    /// Whether a table is the project's, and a MEMORY table.
    pub(crate) fn is_in_memory(&self, name: &TableName) -> bool {
        self.folded().in_memory.contains(&folded(name, true))
    }

    /// Whether a statement may define, change or remove a table, a database or a stored program of whatever name.
    /// Temporary tables do not count.
    pub(crate) fn may_define_tables(tokens: &[Token]) -> bool {
        let Some(first) = tokens.first().filter(|_| !is_lookup_index(tokens)) else {
            return false;
        };
        let verbs = [
            "CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE", "START", "COMMIT", "ROLLBACK",
        ];
        if !verbs.iter().any(|verb| first.is(verb)) {
            return false;
        }
        let objects = [
            "TABLE",
            "TABLES",
            "DATABASE",
            "SCHEMA",
            "INDEX",
            "VIEW",
            "SEQUENCE",
            "TRIGGER",
            "PROCEDURE",
            "FUNCTION",
            "EVENT",
        ];
        let kind = from_object_kind(without_phase(tokens).get(1..).unwrap_or_default()).first();
        let named = first.is("TRUNCATE") || kind.is_some_and(|kind| kind.is_any(&objects));
        named && !tokens.iter().take(4).any(|t| t.is("TEMPORARY"))
    }

    /// Whether a statement creates a table that is not temporary.
    pub(crate) fn creates_table(tokens: &[Token]) -> bool {
        tokens.first().is_some_and(|t| t.is("CREATE"))
            && tokens.iter().take(4).any(|t| t.is("TABLE"))
            && !tokens.iter().take(4).any(|t| t.is("TEMPORARY"))
    }

    /// Judges a statement executed with a default database. What is not known to be harmless counts as a
    /// change of a definition.
    pub(crate) fn classify(&self, database: &str, tokens: &[Token]) -> StatementClass {
        if is_lookup_index(tokens) {
            return StatementClass::Other;
        }
        StatementClassifier {
            names: self,
            database,
            tokens: without_phase(tokens),
        }
        .classify()
    }
}

/// Whether the tokens are a statement by which a project that writes to this server adds or drops its temporary index.
fn is_lookup_index(tokens: &[Token]) -> bool {
    matches!(tokens, [verb, index, name, ..]
        if verb.is_any(&["CREATE", "DROP"]) && index.is("INDEX") && name.name() == Some(crate::sink::LOOKUP_INDEX))
}

/// MariaDB logs a long ALTER as two statements, which begin with what they are.
fn without_phase(tokens: &[Token]) -> &[Token] {
    match tokens {
        [a, b, Token::Word(n), rest @ ..]
            if a.is_any(&["START", "COMMIT", "ROLLBACK"])
                && b.is("ALTER")
                && n.bytes().all(|d| d.is_ascii_digit()) =>
        {
            rest
        }
        _ => tokens,
    }
}

struct StatementClassifier<'a> {
    names: &'a ProjectNames,
    database: &'a str,
    tokens: &'a [Token],
}

impl StatementClassifier<'_> {
    fn classify(mut self) -> StatementClass {
        let Some(Token::Word(verb)) = self.tokens.first() else {
            return match self.tokens {
                [] | [Token::Symbol('('), ..] => StatementClass::Other,
                _ => StatementClass::Definition,
            };
        };
        let verb = verb.to_ascii_uppercase();
        self.skip(1);
        match verb.as_str() {
            "BEGIN" | "COMMIT" | "ROLLBACK" if self.tokens.is_empty() => StatementClass::Framing,
            "SAVEPOINT" | "RELEASE" | "XA" => StatementClass::Framing,
            "START" if self.next_is("TRANSACTION") => StatementClass::Framing,
            "ROLLBACK" if self.next_is("TO") => StatementClass::PartialRollback,
            _ if ObjectAccess::is_verb(&verb) => StatementClass::Other,
            "CREATE" | "ALTER" | "DROP" => self.object(&verb),
            "TRUNCATE" => {
                self.skip_word("TABLE");
                self.tables(1)
            }
            "RENAME" if self.next_is("USER") => StatementClass::Other,
            "RENAME" => {
                if !self.skip_word("TABLE") && !self.skip_word("TABLES") {
                    return StatementClass::Definition;
                }
                self.any_table()
            }
            "GRANT" | "REVOKE" | "FLUSH" | "OPTIMIZE" | "REPAIR" | "CHECK" | "CHECKSUM" | "INSTALL"
            | "UNINSTALL" | "PURGE" | "USE" | "CACHE" => StatementClass::Other,
            _ => StatementClass::Definition,
        }
    }

    fn next_is(&self, keyword: &str) -> bool {
        self.tokens.first().is_some_and(|t| t.is(keyword))
    }

    fn skip(&mut self, n: usize) {
        self.tokens = self.tokens.get(n..).unwrap_or_default();
    }

    fn skip_word(&mut self, keyword: &str) -> bool {
        let found = self.next_is(keyword);
        if found {
            self.skip(1);
        }
        found
    }

    fn skip_if_exists(&mut self) {
        if self.skip_word("IF") {
            self.skip_word("NOT");
            self.skip_word("EXISTS");
        }
    }

    /// A name with or without database.
    fn qualified(&mut self) -> Option<(String, String)> {
        let (name, rest) = qualified(self.tokens, self.database)?;
        self.tokens = rest;
        Some((name.database, name.table))
    }

    /// Judges a list of at most `limit` tables.
    fn tables(&mut self, limit: usize) -> StatementClass {
        for _ in 0..limit {
            match self.qualified() {
                Some((database, table)) if !self.names.has_table(&database, &table) => {}
                _ => return StatementClass::Definition,
            }
            match self.tokens.first() {
                Some(Token::Symbol(',')) => self.skip(1),
                _ => return StatementClass::Other,
            }
        }
        StatementClass::Other
    }

    /// Whether any name in the rest could be a table of the project.
    fn any_table(&mut self) -> StatementClass {
        while !self.tokens.is_empty() {
            let before = self.tokens.len();
            if let Some((database, table)) = self.qualified()
                && self.names.has_table(&database, &table)
            {
                return StatementClass::Definition;
            }
            if self.tokens.len() == before {
                self.skip(1);
            }
        }
        StatementClass::Other
    }

    /// Judges the rest of a CREATE, ALTER or DROP.
    fn object(&mut self, verb: &str) -> StatementClass {
        let Some((kind, rest)) = from_object_kind(self.tokens).split_first() else {
            return StatementClass::Definition;
        };
        let attributes = self.tokens.get(..self.tokens.len() - rest.len());
        let has = |word| attributes.unwrap_or_default().iter().any(|t| t.is(word));
        let (temporary, replaces) = (has("TEMPORARY"), has("REPLACE"));
        self.tokens = rest;
        if temporary {
            return StatementClass::Other;
        }
        // MariaDB's sequences are tables: one can replace a table.
        if kind.is_any(&["TABLE", "TABLES"]) || kind.is("SEQUENCE") && replaces {
            self.skip_if_exists();
            return match verb {
                "ALTER" => self.alter_table(),
                "DROP" => self.tables(usize::MAX),
                _ => self.tables(1),
            };
        }
        if kind.is_any(&["DATABASE", "SCHEMA"]) {
            return match verb == "CREATE" && !replaces {
                true => StatementClass::Other,
                false => self.database_statement(),
            };
        }
        if kind.is("INDEX") {
            let Some(at) = self.tokens.iter().position(|t| t.is("ON")) else {
                return StatementClass::Definition;
            };
            self.skip(at + 1);
            return self.tables(1);
        }
        match kind.is_any(&WITHOUT_ROWS) {
            true => StatementClass::Other,
            false => StatementClass::Definition,
        }
    }

    fn alter_table(&mut self) -> StatementClass {
        if self.tables(1) == StatementClass::Definition {
            return StatementClass::Definition;
        }
        // Another table may take the name or the content of one of the project: RENAME, and EXCHANGE or CONVERT of a
        // partition.
        while let [word, rest @ ..] = self.tokens {
            self.tokens = rest;
            let renames = word.is("RENAME")
                && !rest
                    .first()
                    .is_some_and(|t| t.is_any(&["COLUMN", "INDEX", "KEY"]));
            if renames || word.is("TABLE") {
                let _ = self.skip_word("TO") || self.skip_word("AS");
                if self.tables(1) == StatementClass::Definition {
                    return StatementClass::Definition;
                }
            }
        }
        StatementClass::Other
    }

    fn database_statement(&mut self) -> StatementClass {
        self.skip_if_exists();
        // ALTER DATABASE without a name means the default one: its options follow at once.
        let named = self.tokens.first().and_then(Token::name);
        let concerns = named.is_none_or(|name| self.names.has_database(name))
            || self.names.has_database(self.database) && {
                let option = [
                    "DEFAULT",
                    "CHARACTER",
                    "CHARSET",
                    "COLLATE",
                    "ENCRYPTION",
                    "READ",
                    "COMMENT",
                ];
                option.iter().any(|o| self.next_is(o))
            };
        if concerns {
            StatementClass::Definition
        } else {
            StatementClass::Other
        }
    }
}

#[cfg(test)]
mod tests;
