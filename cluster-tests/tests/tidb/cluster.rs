//! The stand-in of a TiDB cluster: its tables, and the net changes of its transactions, as TiKV would hand them to TiCDC.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
};

use oms_testbed::{Client, RawValue, Server, ServerKind, ServerOptions};
use tokio::task::JoinSet;

use super::stand_in::{self, StandInState, seconds};

/// The zone in which changes are printed.
pub(crate) const ZONE: &str = "+08:00";

#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// As `information_schema` names it.
    pub(super) data_type: String,
    pub(super) is_key: bool,
}

/// A table without its virtual columns.
#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) database: &'static str,
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
}

pub(super) type Row = Vec<RawValue>;

#[derive(Clone, Debug)]
pub(super) enum Change {
    Row { before: Option<Row>, after: Option<Row> },
    Ddl(String),
}

#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) tso: u64,
    pub(super) table: Arc<Table>,
    pub(super) change: Change,
}

pub(crate) struct Cluster {
    /// The MariaDB behind the stand-in.
    pub(crate) server: Server,
    pub(crate) port: u16,
    pub(super) state: Arc<StandInState>,
    /// In commit order.
    pub(super) events: Mutex<Vec<Event>>,
    client: tokio::sync::Mutex<Client>,
    tables: Mutex<Vec<Arc<Table>>>,
    _tasks: JoinSet<()>,
}

impl Cluster {
    /// One of this release with an empty database `shop`, that listens at `host`.
    pub(crate) async fn start(release: (u32, u32), host: Ipv4Addr) -> Arc<Self> {
        let server = Server::start(ServerKind::MariaDb, ServerOptions::destination())
            .await
            .unwrap();
        let mut client = server.client().await.unwrap();
        let setup = [
            "CREATE DATABASE shop CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
            "CREATE TABLE mysql.tidb (variable_name VARCHAR(64) PRIMARY KEY, variable_value VARCHAR(64))",
            "INSERT INTO mysql.tidb VALUES ('tikv_gc_life_time', '10m0s'), ('new_collation_enabled', 'True')",
            "USE shop",
            &format!("SET time_zone = '{ZONE}', sql_mode = '', system_versioning_alter_history = KEEP"),
        ];
        client.run_all(&setup).await.unwrap();
        let state = Arc::new(StandInState {
            release,
            ..StandInState::default()
        });
        let (port, tasks) = stand_in::listen(host, server.port(), state.clone()).await;
        Arc::new(Self {
            server,
            port,
            state,
            events: Mutex::default(),
            client: client.into(),
            tables: Mutex::default(),
            _tasks: tasks,
        })
    }

    /// Everything at or below it is in [`Cluster::events`].
    pub(crate) async fn now(&self) -> u64 {
        self.state.oracle.lock().await.next()
    }

    /// Creates a table by the text that TiDB prints for it. MariaDB takes TiDB's clauses for comments.
    pub(crate) async fn create(&self, printed: &str) {
        let name = printed.split('`').nth(1).unwrap();
        let versioned = printed.replacen(") ENGINE=InnoDB", ") WITH SYSTEM VERSIONING ENGINE=InnoDB", 1);
        self.define_as(name, &versioned, printed, printed).await;
    }

    /// Executes DDL on a table, after which TiDB prints this text for it.
    pub(super) async fn define(&self, name: &str, statement: &str, printed: &str) {
        self.define_as(name, statement, statement, printed).await;
    }

    /// Runs DDL for which TiCDC sends another text than MariaDB executes.
    pub(super) async fn define_as(&self, name: &str, statement: &str, sent: &str, printed: &str) {
        let mut oracle = self.state.oracle.lock().await;
        let mut client = self.client.lock().await;
        client.query_drop(statement).await.unwrap();
        let query = format!(
            "SELECT column_name, IF(column_comment = 'json', 'json', data_type), column_key FROM information_schema.columns \
             WHERE table_schema = 'shop' AND table_name = '{name}' AND extra NOT LIKE 'VIRTUAL%' ORDER BY ordinal_position"
        );
        let column = |row: Vec<String>| Column {
            name: row[0].clone(),
            data_type: row[1].clone(),
            is_key: row[2] == "PRI",
        };
        let table = Arc::new(Table {
            database: "shop",
            name: name.to_owned(),
            columns: client
                .query_strings(&query)
                .await
                .unwrap()
                .into_iter()
                .map(column)
                .collect(),
        });
        let quoted = format!("`shop`.`{name}`");
        self.state
            .printed
            .lock()
            .unwrap()
            .insert(quoted, printed.to_owned());
        let mut tables = self.tables.lock().unwrap();
        tables.retain(|other| other.name != name);
        tables.push(table.clone());
        let (tso, change) = (oracle.next(), Change::Ddl(sent.to_owned()));
        self.events.lock().unwrap().push(Event { tso, table, change });
    }

    pub(super) fn table(&self, name: &str) -> Arc<Table> {
        let tables = self.tables.lock().unwrap();
        tables.iter().find(|table| table.name == name).unwrap().clone()
    }

    /// Commits the statements as one transaction. A row is known by its column `was` if it has one, so that a change of its key is an
    /// update; otherwise by its key.
    pub(crate) async fn commit<S: AsRef<str>>(&self, statements: &[S]) {
        let mut oracle = self.state.oracle.lock().await;
        let (mut client, tso) = (self.client.lock().await, oracle.next());
        client
            .query_drop(&format!("SET timestamp = {}; BEGIN", seconds(tso)))
            .await
            .unwrap();
        client.run_all(statements).await.unwrap();
        client
            .query_drop("COMMIT; SET timestamp = DEFAULT")
            .await
            .unwrap();
        let mut tables = self.tables.lock().unwrap().clone();
        tables.retain(|table| statements.iter().any(|s| s.as_ref().contains(&table.name)));
        for table in tables {
            let mut changes: BTreeMap<Row, [Option<Row>; 2]> = BTreeMap::new();
            for (side, end) in ["row_end", "row_start"].into_iter().enumerate() {
                for row in versions(&mut client, &table, end, tso).await {
                    let has_identity = table.columns.iter().any(|column| column.name == "was");
                    let cells = table.columns.iter().zip(&row);
                    let identity =
                        cells.filter(|(c, _)| if has_identity { c.name == "was" } else { c.is_key });
                    let identity = identity.map(|(_, value)| value.clone()).collect();
                    changes.entry(identity).or_default()[side] = Some(row);
                }
            }
            let event = |[before, after]: [Option<Row>; 2]| Event {
                tso,
                table: table.clone(),
                change: Change::Row { before, after },
            };
            self.events
                .lock()
                .unwrap()
                .extend(changes.into_values().map(event));
        }
    }

    /// Sends what a transaction of a sink looks like: a row of the fence, and the delete of a row from a table. It changes nothing.
    pub(super) async fn send_marked_delete(&self, component: &str, table: &str, row: Row) {
        let fence = Arc::new(Table {
            database: "omsnode_meta",
            name: "fence_v1".to_owned(),
            columns: vec![Column {
                name: "component".to_owned(),
                data_type: "varbinary".to_owned(),
                is_key: true,
            }],
        });
        let marker = vec![Some(component.as_bytes().to_vec())];
        let mut oracle = self.state.oracle.lock().await;
        let tso = oracle.next();
        let changes = [(fence, None, Some(marker)), (self.table(table), Some(row), None)];
        self.events
            .lock()
            .unwrap()
            .extend(changes.map(|(table, before, after)| Event {
                tso,
                table,
                change: Change::Row { before, after },
            }));
    }

    /// Runs a statement that is no change of a table.
    pub(super) async fn run(&self, statement: &str) {
        self.client.lock().await.query_drop(statement).await.unwrap();
    }
}

/// The versions of rows that begin or end at a TSO.
async fn versions(client: &mut Client, table: &Table, end: &str, tso: u64) -> Vec<Row> {
    let value = |column: &Column| match column.data_type.as_str() {
        "enum" | "set" | "bit" | "year" => format!("CAST(`{}` AS UNSIGNED)", column.name),
        _ => format!("`{}`", column.name),
    };
    let values: Vec<String> = table.columns.iter().map(value).collect();
    let query = format!(
        "SELECT {} FROM `{}` FOR SYSTEM_TIME ALL WHERE {end} = FROM_UNIXTIME({}) AND row_start < row_end",
        values.join(", "),
        table.name,
        seconds(tso)
    );
    client.query_rows(&query).await.unwrap()
}
