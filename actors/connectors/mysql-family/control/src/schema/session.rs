//! The destination session that executes the DDL of a schema migration.

use async_trait::async_trait;
use mysql_async::{Error, ServerError};
use oms_connector::{CreateError, SchemaSession};
use oms_core::{Failure, TableName, codes};
use oms_mysql_family::{
    connection::{Conn, Endpoint, Side, failure},
    precheck::account_name,
};
use oms_plan::label;
use oms_proto::v1::{ObjectKind, SchemaObject};

use super::existing_view;
use crate::{
    schema_drift::view_statement::{printed_definer, with_definer},
    server::ServerSession,
    switchover::definers::Definers,
    traits::destination_traits,
};

/// The errors for an existing object: `ER_DB_CREATE_EXISTS`, `ER_TABLE_EXISTS_ERROR`, `ER_DUP_KEYNAME`, `ER_FK_DUP_NAME`,
/// `ER_DUP_KEY` (a foreign key at MySQL 5) and `ER_CHECK_CONSTRAINT_DUP_NAME`.
const ALREADY_EXISTS_ERRORS: [u16; 6] = [1007, 1050, 1061, 1826, 1022, 3822];

/// `ER_CANT_CREATE_TABLE`, with which MariaDB passes on the engine's error 121 for an existing foreign key.
const CANNOT_CREATE: u16 = 1005;

/// `ER_SP_ALREADY_EXISTS`.
const ROUTINE_EXISTS: u16 = 1304;

/// `ER_CANT_DROP_FIELD_OR_KEY`.
const NOTHING_TO_DROP: u16 = 1091;

/// A connection with the settings that converted definitions expect.
pub(crate) struct MysqlSchemaSession {
    server: ServerSession,
    definers: Definers,
    /// Whether views run as their definer.
    has_view_definers: bool,
}

impl MysqlSchemaSession {
    pub(crate) async fn open(destination: &Endpoint) -> Result<Self, Failure> {
        let mut server = ServerSession::open(destination, Side::Destination).await?;
        let definers = Definers::read(&mut server).await?;
        let traits = destination_traits(&mut server.conn, &server.info).await?;
        for statement in traits.session_statements() {
            set(&mut server.conn, statement).await?;
        }
        Ok(Self {
            server,
            definers,
            has_view_definers: traits.supports.view_attributes,
        })
    }

    /// Gives a new view its definer of the source. Where that is impossible it keeps omsnode's account, which a switchover
    /// and a handover report.
    async fn keep_definer(&mut self, object: &SchemaObject) -> Result<(), Failure> {
        let at_source = printed_definer(&object.source_definition);
        let chosen = self.definers.choose(&at_source);
        let Some(definer) = chosen.filter(|definer| *definer != self.definers.own) else {
            return Ok(());
        };

        let name = TableName::new(&object.destination_database, &object.destination_table);
        let created = existing_view::read_view(&mut self.server.conn, &name).await;
        if let Some(view) = created.map_err(|error| failure(error, Side::Destination))? {
            with_definer(&mut self.server, &name, &view, definer).await?.ok();
        }
        Ok(())
    }
}

#[async_trait]
impl SchemaSession for MysqlSchemaSession {
    async fn create(&mut self, object: &SchemaObject) -> Result<(), CreateError> {
        execute(&mut self.server.conn, object, self.definers.choose("")).await?;

        if object.kind() == ObjectKind::View && self.has_view_definers && !object.edited {
            self.keep_definer(object).await.map_err(CreateError::Other)?;
        }
        Ok(())
    }

    async fn has_view(&mut self, view: &SchemaObject) -> Result<bool, Failure> {
        existing_view::is_wanted(&mut self.server.conn, view).await
    }
}

/// Carries out a session setting.
///
/// Some settings do not exist on every version, and some may not be changed by every account. Continuing without them is
/// right where the server then refuses an object that it could not have created as wanted; it is wrong where the server
/// would silently create something else, and that is only the key it may add to tables without one: the conversion
/// prevents implicit defaults of TIMESTAMP columns.
async fn set(conn: &mut Conn, statement: &str) -> Result<(), Failure> {
    match conn.query_drop(statement).await {
        Ok(()) => Ok(()),
        // Unknown or read-only here.
        Err(Error::Server(e)) if matches!(e.code, 1193 | 1238) => Ok(()),
        Err(Error::Server(e)) if e.code == 1227 => {
            const ADDED_KEY: &str = "sql_generate_invisible_primary_key";
            let asked = format!("SELECT @@SESSION.{ADDED_KEY}");
            if statement.contains(ADDED_KEY)
                && conn
                    .query_first::<bool, _>(asked)
                    .await
                    .map_err(|e| failure(e, Side::Destination))?
                    .unwrap_or_default()
            {
                return Err(Failure::new(
                    codes::dst::PRIVILEGE_MISSING,
                    format!(
                        "{ADDED_KEY} is ON and adds a column to tables without a key; switch it off at the server, or \
                         GRANT SESSION_VARIABLES_ADMIN ON *.* to the account"
                    ),
                ));
            }
            Ok(())
        }
        Err(e) => Err(failure(e, Side::Destination).context(statement)),
    }
}

fn says_exists(error: &ServerError) -> bool {
    ALREADY_EXISTS_ERRORS.contains(&error.code)
        || error.code == CANNOT_CREATE && error.message.contains(": 121 ")
}

/// `definer` is that of the triggers that omsnode writes.
async fn execute(conn: &mut Conn, object: &SchemaObject, definer: Option<&str>) -> Result<(), CreateError> {
    for statement in &object.statements {
        let statement = match statement.strip_prefix("CREATE TRIGGER ").zip(definer) {
            Some((rest, definer)) if !object.edited => {
                format!("CREATE DEFINER = {} TRIGGER {rest}", account_name(definer))
            }
            _ => statement.clone(),
        };
        match conn.query_drop(statement).await {
            Ok(()) => {}
            // Another view that calls the function came first.
            Err(Error::Server(e)) if e.code == ROUTINE_EXISTS && !object.edited => {}
            // A run that was cut off has dropped the column that the next statement adds again.
            Err(Error::Server(e)) if e.code == NOTHING_TO_DROP && !object.edited => {}
            Err(e) => {
                let exists = matches!(&e, Error::Server(e) if says_exists(e));
                let failure = failure(e, Side::Destination).context(label(object));
                return Err(if exists && !object.edited {
                    CreateError::Exists(failure)
                } else {
                    CreateError::Other(failure)
                });
            }
        }
    }
    Ok(())
}
