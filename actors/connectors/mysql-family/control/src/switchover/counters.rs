//! Advances the destination's AUTO_INCREMENT counters and sequences. Replicating rows is not enough: a number may have
//! been given to a row that was since deleted.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, codes};
use oms_mysql_family::{
    catalog::ObjectType,
    connection::{Endpoint, Flavor, Side},
};
use oms_plan::{ItemKind, items};
use oms_proto::v1::SwitchoverItem;
use oms_sql::{Dialect, Lexer};

use super::{SwitchoverServers, inventory};
use crate::server::{ServerSession, StatementRefusal, StatementResult};

/// A table's counter, from `SHOW CREATE TABLE`. MySQL caches the one in `information_schema`; OceanBase has none there.
#[derive(Debug, Default, PartialEq, Eq)]
struct AutoIncrementCounter {
    /// The AUTO_INCREMENT column, in quotes.
    column: Option<String>,
    /// The number that comes next.
    next: u128,
    /// Whether a rollback takes a row away again.
    transactional: bool,
    /// Each node of OceanBase gives numbers from a range of its own, below `next`.
    cached: bool,
}

impl AutoIncrementCounter {
    fn from_ddl(definition: &str) -> Self {
        let mut counter = Self::default();
        for line in definition.lines() {
            let mut lexer = Lexer::new(line, Dialect::CLIENT);
            let tokens = Vec::from_iter(std::iter::from_fn(|| lexer.next_token().ok()?));
            if line.starts_with(')') {
                let value = |name| Some(tokens.iter().skip_while(|token| !token.is(name)).nth(2)?.text);
                counter.next = value("AUTO_INCREMENT").and_then(|n| n.parse().ok()).unwrap_or(1);
                counter.transactional = value("ENGINE").is_none_or(|engine| engine == "InnoDB");
                counter.cached = value("AUTO_INCREMENT_MODE") == Some("'NOORDER'");
                break;
            }
            if tokens.iter().any(|token| token.is("AUTO_INCREMENT")) {
                counter.column = tokens.first().map(|name| name.text.to_owned());
            }
        }
        counter
    }

    /// The counter of each table.
    async fn read(
        server: &mut ServerSession,
        tables: &[TableName],
    ) -> Result<Vec<Result<Self, StatementRefusal>>, Failure> {
        let queries: Vec<String> = tables
            .iter()
            .map(|table| format!("SHOW CREATE TABLE {table}"))
            .collect();
        let counter =
            |rows: Vec<Vec<String>>| Self::from_ddl(rows.concat().get(1).map_or("", String::as_str));
        Ok(server
            .rows_of_each(&queries)
            .await?
            .into_iter()
            .map(|rows| rows.map(counter))
            .collect())
    }
}

/// Raises the destination's counters to those of the source, never lowers one, and says how many were raised.
pub(super) async fn raise(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    left: &mut Vec<SwitchoverItem>,
) -> Result<usize, Failure> {
    // Merged tables get their highest counter.
    let mut wanted: BTreeMap<TableName, u128> = BTreeMap::new();
    let (sources, destinations): (Vec<_>, Vec<_>) = ends.all_tables().into_iter().unzip();
    let counters = AutoIncrementCounter::read(source, &sources).await?;
    for ((from, to), counter) in sources.iter().zip(destinations).zip(counters) {
        match counter {
            Ok(counter) if counter.next > 1 => {
                let next = wanted.entry(to).or_default();
                *next = counter.next.max(*next);
            }
            Ok(_) => {}
            Err(refusal) => left.push(items::left(
                item(&to),
                raise_description(&to),
                &[],
                format!("reading {from}: {refusal}"),
            )),
        }
    }
    raise_to(&ends.destination, ends.is_read_back, wanted, left).await
}

fn item(table: &TableName) -> String {
    ItemKind::Counter
        .item_in(&table.database, &table.table)
        .to_string()
}

fn raise_description(table: &TableName) -> String {
    format!("raise the AUTO_INCREMENT counter of {table} at the destination to the source's")
}

/// The number that each of these tables gives next, with its column; tables without AUTO_INCREMENT have no entry.
pub(crate) async fn read_counters(
    endpoint: &Endpoint,
    side: Side,
    tables: &[TableName],
) -> Result<BTreeMap<TableName, (String, u128)>, Failure> {
    let mut server = ServerSession::open(endpoint, side).await?;
    let mut found = BTreeMap::new();
    for (table, counter) in tables
        .iter()
        .zip(AutoIncrementCounter::read(&mut server, tables).await?)
    {
        let counter = counter.map_err(|refusal| {
            let code = match side {
                Side::Source => codes::src::STATEMENT_FAILED,
                Side::Destination => codes::dst::STATEMENT_FAILED,
            };
            Failure::new(code, format!("reading the counter of {table}: {refusal}"))
        })?;
        if let Some(quoted) = &counter.column {
            let bare = quoted.strip_prefix('`').and_then(|name| name.strip_suffix('`'));
            found.insert(
                table.clone(),
                (bare.unwrap_or(quoted).replace("``", "`"), counter.next),
            );
        }
    }
    Ok(found)
}

/// Raises counters to these numbers. `is_read_back`: a project reads the server's log, and would stop at DDL.
pub(crate) async fn raise_to(
    endpoint: &Endpoint,
    is_read_back: bool,
    wanted: BTreeMap<TableName, u128>,
    left: &mut Vec<SwitchoverItem>,
) -> Result<usize, Failure> {
    let mut destination = ServerSession::open(endpoint, Side::Destination).await?;
    let mut raised = 0;
    let counters =
        AutoIncrementCounter::read(&mut destination, &Vec::from_iter(wanted.keys().cloned())).await?;
    let mut obstacle = is_read_back.then_some(AlterObstacle::ReadBack);
    for ((table, next), now) in wanted.into_iter().zip(counters) {
        let outcome = match now {
            Ok(now) => raise_one(&mut obstacle, &mut destination, &table, now, next).await?,
            Err(refusal) => Err(refusal.to_string()),
        };
        match outcome {
            Ok(was_raised) => raised += usize::from(was_raised),
            Err(error) => left.push(items::left(
                item(&table),
                raise_description(&table),
                &[alter(&table, next)],
                error,
            )),
        }
    }
    Ok(raised)
}

fn alter(table: &TableName, next: u128) -> String {
    format!("ALTER TABLE {table} AUTO_INCREMENT = {next}")
}

/// Why counters are raised without ALTER TABLE.
#[derive(Clone, Copy)]
enum AlterObstacle {
    ReadBack,
    /// A reader locks a table. A backup locks all, and waiting for each would prolong the write stop.
    Locked,
}

/// Whether the counter had to be raised, or why it could not be.
async fn raise_one(
    obstacle: &mut Option<AlterObstacle>,
    server: &mut ServerSession,
    table: &TableName,
    now: AutoIncrementCounter,
    next: u128,
) -> Result<Result<bool, String>, Failure> {
    let Some(column) = now.column.filter(|_| now.next < next || now.cached) else {
        return Ok(Ok(false));
    };

    let statement = alter(table, next.max(now.next));
    let altered = match *obstacle {
        Some(AlterObstacle::ReadBack) => None,
        _ if !now.transactional || !server.has_metadata_locks() => Some(server.execute(&statement).await?),
        Some(AlterObstacle::Locked) => None,
        None => server.execute_unless_locked(&statement).await?,
    };
    let error = match altered {
        Some(Ok(())) => return Ok(Ok(true)),
        Some(Err(refusal)) => refusal.to_string(),
        None => match obstacle.get_or_insert(AlterObstacle::Locked) {
            AlterObstacle::ReadBack => {
                "ALTER TABLE would stop the project that reads the destination".to_owned()
            }
            AlterObstacle::Locked => "ALTER TABLE would wait for another session's lock".to_owned(),
        },
    };
    if !now.transactional {
        return Ok(Err(error));
    }

    // A row that is rolled back leaves the counter raised. That needs no privilege but INSERT, and is not logged.
    let statements = [
        "SET SESSION sql_mode = ''".to_owned(),
        "START TRANSACTION".to_owned(),
        format!("INSERT IGNORE INTO {table} ({column}) VALUES ({})", next - 1),
    ];
    let inserted = server.execute_all(&statements).await?;
    let rolled_back = server.execute("ROLLBACK").await?;
    let now = AutoIncrementCounter::read(server, std::slice::from_ref(table)).await?;
    let is_raised = inserted.and(rolled_back).is_ok() && now.iter().flatten().any(|now| now.next >= next);
    Ok(if is_raised { Ok(true) } else { Err(error) })
}

/// Creates the sequences of the project's databases at the destination, after every number that the source may have given.
pub(super) async fn advance_sequences(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    destination: &mut ServerSession,
    all: &mut Vec<SwitchoverItem>,
) -> Result<(), Failure> {
    if source.info.flavor != Flavor::MariaDb {
        return Ok(());
    }
    let renames = inventory::renames(ends, destination);
    for database in renames.databases.keys() {
        for object in source.catalog().objects(database).await? {
            let name = ItemKind::Sequence
                .item_in(database, &object.name.table)
                .to_string();
            let is_sequence = matches!(&object.object_type, ObjectType::Other(kind) if kind == "SEQUENCE");
            if !is_sequence || items::is_done_by_user(ends.items(), &name) {
                continue;
            }
            let to = renames.table(&object.name);
            let what = format!(
                "create the sequence {to} at the destination, after the numbers that the source has given"
            );
            all.push(
                match sequence(source, &object.name, &to, destination.info.flavor).await? {
                    Err(refusal) => items::left(name, what, &[], refusal.to_string()),
                    Ok(statements) => match advance(destination, &statements).await? {
                        Ok(()) => items::done(name, "advanced to the source's".to_owned()),
                        Err(refusal) => items::left(name, what, &statements, refusal.to_string()),
                    },
                },
            );
        }
    }
    Ok(())
}

/// Items for the sequences of the project's databases, for a cut-over after which their last numbers are not known.
pub(super) async fn sequence_items(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    destination: &ServerSession,
) -> Result<Vec<SwitchoverItem>, Failure> {
    let mut all = Vec::new();
    if source.info.flavor != Flavor::MariaDb {
        return Ok(all);
    }
    let renames = inventory::renames(ends, destination);
    for database in renames.databases.keys() {
        for object in source.catalog().objects(database).await? {
            if !matches!(&object.object_type, ObjectType::Other(kind) if kind == "SEQUENCE") {
                continue;
            }
            let to = renames.table(&object.name);
            let statements = sequence(source, &object.name, &to, destination.info.flavor).await?;
            all.push(items::left(
                ItemKind::Sequence.item_in(database, &object.name.table).to_string(),
                format!("create the sequence {to} at the destination, and advance it past the numbers that its rows use"),
                &statements.unwrap_or_default(),
                "the source may have given more numbers since it was last read".to_owned(),
            ));
        }
    }
    Ok(all)
}

/// Where the sequence is there already, SETVAL alone is enough, and the account need not be allowed to create it.
async fn advance(destination: &mut ServerSession, statements: &[String]) -> StatementResult<()> {
    if let [_, set] = statements
        && destination.execute(set).await?.is_ok()
    {
        return Ok(Ok(()));
    }
    destination.execute_all(statements).await
}

/// The statements that create a sequence and advance it. SETVAL never goes back.
async fn sequence(
    source: &mut ServerSession,
    from: &TableName,
    to: &TableName,
    flavor: Flavor,
) -> StatementResult<Vec<String>> {
    let columns = "next_not_cached_value, minimum_value, maximum_value, start_value, increment, cache_size, cycle_option, cycle_count";
    let rows = source.rows(&format!("SELECT {columns} FROM {from}")).await?;
    Ok(rows.map(|rows| {
        let part = |i: usize| rows.first().and_then(|row| row.get(i)).map_or("", String::as_str);
        let cache = match part(5) {
            "0" | "1" => "NOCACHE".to_owned(),
            size => format!("CACHE {size}"),
        };
        let cycle = if part(6) == "0" { "NOCYCLE" } else { "CYCLE" };

        let create = |start: &str| {
            let (least, most, step) = (part(1), part(2), part(4));
            format!("CREATE SEQUENCE {to} START WITH {start} INCREMENT BY {step} MINVALUE {least} MAXVALUE {most} {cache} {cycle}")
        };
        match flavor {
            Flavor::MariaDb => vec![create(part(3)), format!("SELECT SETVAL({to}, {}, 0, {})", part(0), part(7))],
            _ => vec![create(part(0))],
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::AutoIncrementCounter;

    #[test]
    fn counters_are_read_outside_names_and_comments() {
        let mysql = "CREATE TABLE `t` (\n  `a b``` bigint NOT NULL AUTO_INCREMENT,\n  `c` int COMMENT 'it\\'s AUTO_INCREMENT ',\n  \
                     PRIMARY KEY (`a`)\n) ENGINE=MyISAM AUTO_INCREMENT=18446744073709551615 COMMENT=' AUTO_INCREMENT=2'";
        let expected = AutoIncrementCounter {
            column: Some("`a b```".into()),
            next: u64::MAX.into(),
            transactional: false,
            cached: false,
        };
        assert_eq!(AutoIncrementCounter::from_ddl(mysql), expected);
        let oceanbase = AutoIncrementCounter::from_ddl(
            "CREATE TABLE `t` (\n  `id` int AUTO_INCREMENT\n) AUTO_INCREMENT = 51 AUTO_INCREMENT_MODE = 'NOORDER'",
        );
        assert_eq!(
            (oceanbase.next, oceanbase.transactional, oceanbase.cached),
            (51, true, true)
        );
        let without = AutoIncrementCounter::from_ddl(
            "CREATE TABLE `t` (\n  `id` int\n) ENGINE=InnoDB COMMENT=' AUTO_INCREMENT=9 '",
        );
        assert_eq!((without.column, without.next), (None, 1));
    }
}
