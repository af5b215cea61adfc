//! Looks up at the source the triggers, views and routines that a statement uses.

use std::{collections::BTreeMap, sync::Arc};

use mysql_async::{Error, Row};
use oms_core::{Failure, TableName};

use super::{
    access::{ObjectAccess, RoutineCall},
    tokens::{ANSI_QUOTES, NO_BACKSLASH_ESCAPES, Token, tokenize},
    trigger_history::Trigger,
};
use crate::{
    connection::{Conn, Endpoint, Side, connect, failure, unless_lost},
    precheck::Grants,
};

/// How many lookups of each kind are cached.
const MAX_CACHED: usize = 10_000;

/// The result of looking up a table name in the current catalog.
#[derive(Clone, Debug)]
pub(super) enum RelationLookup {
    /// Nothing that the account sees.
    Missing {
        /// The account would see a table of that name.
        may_read: bool,
        /// The account would see that table's triggers.
        sees_triggers: bool,
    },
    /// A view. `None`: the account may not see its definition.
    View(Option<Arc<ObjectAccess>>),
    Table {
        /// `None`: the account may not see them.
        triggers: Option<Vec<Trigger>>,
        /// The table has the columns of a checksum tool's results: `db`, `tbl` and a CRC.
        holds_checksums: bool,
        in_memory: bool,
    },
}

/// The result of looking up a routine name in the current catalog.
#[derive(Clone, Debug)]
pub(super) enum RoutineLookup {
    Missing,
    /// The account may not see whether it exists, or what it does.
    Hidden,
    Found(Arc<ObjectAccess>),
}

/// Catalog lookups at a source, cached until the next DDL statement.
#[derive(Debug, Default)]
pub(super) struct StoredObjects {
    session: Option<(Conn, Grants)>,
    relations: BTreeMap<TableName, RelationLookup>,
    routines: BTreeMap<RoutineCall, RoutineLookup>,
}

impl StoredObjects {
    pub(super) fn forget(&mut self) {
        self.relations.clear();
        self.routines.clear();
    }

    /// Releases the connection. Statements as text are rare, and an idle connection may not survive until the next.
    pub(crate) fn close(&mut self) {
        self.session = None;
    }

    async fn session(&mut self, endpoint: &Endpoint) -> Result<&mut (Conn, Grants), Failure> {
        if self.relations.len().max(self.routines.len()) >= MAX_CACHED {
            self.forget();
        }
        let session = match self.session.take() {
            Some(session) => session,
            None => {
                // The grants decide whether an object is absent or hidden.
                endpoint.pool.recheck();
                let mut conn = connect(endpoint, Side::Source).await?;
                let grants = await_answer(endpoint, Grants::query(&mut conn)).await?;
                (conn, grants)
            }
        };
        Ok(self.session.insert(session))
    }

    pub(super) async fn relation(
        &mut self,
        endpoint: &Endpoint,
        name: &TableName,
    ) -> Result<RelationLookup, Failure> {
        if let Some(known) = self.relations.get(name) {
            return Ok(known.clone());
        }
        let (conn, grants) = self.session(endpoint).await?;
        let found = await_answer(endpoint, relation(conn, grants, name)).await?;
        self.relations.insert(name.clone(), found.clone());
        Ok(found)
    }

    pub(super) async fn routine(
        &mut self,
        endpoint: &Endpoint,
        call: &RoutineCall,
    ) -> Result<RoutineLookup, Failure> {
        if let Some(known) = self.routines.get(call) {
            return Ok(known.clone());
        }
        let (conn, grants) = self.session(endpoint).await?;
        let found = await_answer(endpoint, routine(conn, grants, call)).await?;
        self.routines.insert(call.clone(), found.clone());
        Ok(found)
    }
}

async fn await_answer<T>(
    endpoint: &Endpoint,
    query: impl Future<Output = Result<T, Error>>,
) -> Result<T, Failure> {
    let answer = async {
        let context = "looking up what a statement that was logged as text writes";
        query.await.map_err(|e| failure(e, Side::Source).context(context))
    };
    Box::pin(unless_lost(endpoint, Side::Source, answer)).await
}

async fn relation(conn: &mut Conn, grants: &Grants, name: &TableName) -> Result<RelationLookup, Error> {
    let key = (&name.database, &name.table);
    let sees_triggers = grants.has_on_table("TRIGGER", name);
    let query =
        "SELECT table_type, engine FROM information_schema.tables WHERE table_schema = ? AND table_name = ?";
    let Some(row) = conn.exec_first::<Row, _, _>(query, key).await? else {
        return Ok(RelationLookup::Missing {
            may_read: grants.has_on_table("SELECT", name),
            sees_triggers,
        });
    };

    if text(&row, 0).is_some_and(|kind| kind == "VIEW") {
        let shown = show(conn, "VIEW", name).await?;
        let definition = shown.and_then(|row| text(&row, 1));
        return Ok(RelationLookup::View(
            definition.map(|text| body(&name.database, tokenize(&text, 0))),
        ));
    }

    let query =
        "SELECT LOWER(column_name) FROM information_schema.columns WHERE table_schema = ? AND table_name = ?";
    let columns: Vec<Row> = conn.exec(query, key).await?;
    let columns: Vec<String> = columns.iter().filter_map(|row| text(row, 0)).collect();
    let has = |wanted: &str| columns.iter().any(|column| column == wanted);
    Ok(RelationLookup::Table {
        triggers: if sees_triggers {
            triggers(conn, name).await?
        } else {
            None
        },
        holds_checksums: has("db") && has("tbl") && columns.iter().any(|column| column.ends_with("crc")),
        in_memory: text(&row, 1).is_some_and(|engine| engine.eq_ignore_ascii_case("MEMORY")),
    })
}

async fn triggers(conn: &mut Conn, table: &TableName) -> Result<Option<Vec<Trigger>>, Error> {
    let query = "SELECT trigger_name FROM information_schema.triggers \
                 WHERE event_object_schema = ? AND event_object_table = ?";
    let names: Vec<Row> = conn.exec(query, (&table.database, &table.table)).await?;
    let mut all = Vec::new();
    for name in names.iter().filter_map(|row| text(row, 0)) {
        // The bodies in information_schema have lost their escapes.
        let name = TableName::new(&table.database, name);
        let tokens = show(conn, "TRIGGER", &name)
            .await?
            .and_then(|row| program_tokens(&row));
        match tokens
            .flatten()
            .and_then(|tokens| Trigger::parse(&table.database, &tokens))
        {
            Some(trigger) => all.push(trigger),
            None => return Ok(None),
        }
    }
    Ok(Some(all))
}

async fn routine(conn: &mut Conn, grants: &Grants, call: &RoutineCall) -> Result<RoutineLookup, Error> {
    let kind = if call.procedure { "PROCEDURE" } else { "FUNCTION" };
    let sees_all =
        grants.has_global("SHOW_ROUTINE") || grants.has_on_table("SELECT", &TableName::new("mysql", "proc"));
    Ok(
        match show(conn, kind, &call.name)
            .await?
            .map(|row| program_tokens(&row))
        {
            Some(Some(tokens)) => RoutineLookup::Found(body(&call.name.database, tokens)),
            None if sees_all => RoutineLookup::Missing,
            Some(None) | None => RoutineLookup::Hidden,
        },
    )
}

/// The row of a SHOW CREATE. `None`: there is no such object, or the account may not see it.
async fn show(conn: &mut Conn, kind: &str, name: &TableName) -> Result<Option<Row>, Error> {
    const ABSENT_OBJECT_ERRORS: [u16; 12] = [
        1044, 1049, 1059, 1102, 1142, 1146, 1227, 1305, 1345, 1360, 1370, 1458,
    ];
    match conn.query_first(format!("SHOW CREATE {kind} {name}")).await {
        Err(Error::Server(e)) if ABSENT_OBJECT_ERRORS.contains(&e.code) => Ok(None),
        other => other,
    }
}

/// The tokens of a trigger or routine in its own `sql_mode`, if the row shows its text.
fn program_tokens(row: &Row) -> Option<Option<Vec<Token>>> {
    let modes = text(row, 1).unwrap_or_default();
    let bit = |name: &str, bit: u64| {
        if modes.split(',').any(|mode| mode == name) {
            bit
        } else {
            0
        }
    };
    let sql_mode = bit("ANSI_QUOTES", ANSI_QUOTES) | bit("NO_BACKSLASH_ESCAPES", NO_BACKSLASH_ESCAPES);
    let text = text(row, 2).filter(|text| !text.is_empty())?;
    Some(tokenize(&text, sql_mode))
}

fn body(database: &str, tokens: Option<Vec<Token>>) -> Arc<ObjectAccess> {
    Arc::new(tokens.map_or_else(ObjectAccess::unknown, |tokens| {
        ObjectAccess::of_body(database, &tokens)
    }))
}

fn text(row: &Row, index: usize) -> Option<String> {
    match row.as_ref(index)? {
        mysql_async::Value::Bytes(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        _ => None,
    }
}
