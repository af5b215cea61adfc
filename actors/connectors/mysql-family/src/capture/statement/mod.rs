//! Classifies a statement that was logged as text, and determines what it may have changed.
//!
//! Such a statement has no row images, so it may be skipped only if it cannot have changed the project. Every doubt
//! therefore counts against it. A statement that is not known to be harmless is DDL of the project, names match regardless
//! of case, and a name that could not be decoded matches every table. Without the capture's record of its indirect writes,
//! a statement may have written the project through any table or routine in one of the project's databases.

pub(super) mod access;
mod built_in;
mod client_charset;
pub(super) mod effects;
pub(super) mod inspector;
pub(super) mod redaction;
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
    /// The database of the loop-prevention markers. Its rows matter, but its DDL does not.
    marker_database: Option<&'static str>,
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

/// Words that may stand between CREATE, ALTER or DROP and the kind of object.
const OBJECT_MODIFIERS: [&str; 18] = [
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

/// Skips to the kind of object, given the tokens after CREATE, ALTER or DROP.
pub(crate) fn from_object_kind(mut tokens: &[Token]) -> &[Token] {
    loop {
        tokens = match after_any(tokens, &OBJECT_MODIFIERS) {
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
            marker_database: None,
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
    pub(crate) fn with_marker_database(mut self, database: &'static str) -> Self {
        self.marker_database = Some(database);
        self
    }

    /// Whether rows in a database of this name matter.
    fn has_rows_in(&self, name: &str) -> bool {
        self.has_database(name)
            || self
                .marker_database
                .is_some_and(|marker_database| marker_database.eq_ignore_ascii_case(name))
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
                .marker_database
                .is_some_and(|marker_database| marker_database.eq_ignore_ascii_case(&name.database))
    }

    /// Describes what a statement that was logged as text may have written in the project; `None` if nothing.
    ///
    /// `effects` are its indirect writes, as the capture recorded them. Without them, every table and function in a
    /// database of the project counts, since it may be a view or have triggers.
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

        if let Some((table, object)) = effects.tables.iter().find(|(table, _)| self.has_rows_of(table)) {
            return Some(format!("may write {table} through {object}"));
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

    /// Classifies a statement executed with a default database. What is not known to be harmless counts as a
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

/// Removes the prefix that names the phase of an ALTER which MariaDB logs in two phases.
fn without_phase(tokens: &[Token]) -> &[Token] {
    match tokens {
        [phase, verb, Token::Word(id), rest @ ..]
            if phase.is_any(&["START", "COMMIT", "ROLLBACK"])
                && verb.is("ALTER")
                && id.bytes().all(|byte| byte.is_ascii_digit()) =>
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

    /// Classifies a list of at most `limit` tables.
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

    /// Classifies the remaining tokens as DDL of the project if any name among them could be one of its tables.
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

    /// Classifies the rest of a CREATE, ALTER or DROP.
    fn object(&mut self, verb: &str) -> StatementClass {
        let Some((kind, rest)) = from_object_kind(self.tokens).split_first() else {
            return StatementClass::Definition;
        };
        let attributes = self.tokens.get(..self.tokens.len() - rest.len());
        let has = |word| attributes.unwrap_or_default().iter().any(|t| t.is(word));
        let temporary = has("TEMPORARY");
        let replaces = has("REPLACE");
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
            if verb == "CREATE" && !replaces {
                return StatementClass::Other;
            }
            return self.database_statement();
        }
        if kind.is("INDEX") {
            let Some(on) = self.tokens.iter().position(|t| t.is("ON")) else {
                return StatementClass::Definition;
            };
            self.skip(on + 1);
            return self.tables(1);
        }

        if kind.is_any(&WITHOUT_ROWS) {
            StatementClass::Other
        } else {
            StatementClass::Definition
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
        const OPTIONS: [&str; 7] = [
            "DEFAULT",
            "CHARACTER",
            "CHARSET",
            "COLLATE",
            "ENCRYPTION",
            "READ",
            "COMMENT",
        ];

        self.skip_if_exists();
        let name = self.tokens.first().and_then(Token::name);
        // ALTER DATABASE without a name means the default one: its options follow at once.
        let may_mean_default = OPTIONS.iter().any(|option| self.next_is(option));

        if name.is_none_or(|name| self.names.has_database(name))
            || may_mean_default && self.names.has_database(self.database)
        {
            StatementClass::Definition
        } else {
            StatementClass::Other
        }
    }
}

#[cfg(test)]
mod tests;
