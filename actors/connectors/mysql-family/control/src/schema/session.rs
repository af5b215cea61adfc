//! The destination session that executes the DDL of a schema migration.

use async_trait::async_trait;
use mysql_async::{Error, ServerError};
use oms_connector::{CreateError, SchemaSession};
use oms_core::{Failure, codes};
use oms_mysql_family::{
    connection::{Conn, Endpoint, Side, failure},
    precheck::account_name,
};
use oms_plan::label;
use oms_proto::v1::SchemaObject;

use super::existing_view;
use crate::{server::ServerSession, switchover::definers::Definers, traits::destination_traits};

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
    conn: Conn,
    /// The definer of the triggers that omsnode writes.
    definer: Option<&'static str>,
}

impl MysqlSchemaSession {
    pub(crate) async fn open(destination: &Endpoint) -> Result<Self, Failure> {
        let mut server = ServerSession::open(destination, Side::Destination).await?;
        let definer = Definers::read(&mut server).await?.choose("");
        let ServerSession { mut conn, info, .. } = server;
        for statement in destination_traits(&mut conn, &info).await?.session_statements() {
            set(&mut conn, statement).await?;
        }
        Ok(Self { conn, definer })
    }
}

#[async_trait]
impl SchemaSession for MysqlSchemaSession {
    async fn create(&mut self, object: &SchemaObject) -> Result<(), CreateError> {
        execute(&mut self.conn, object, self.definer).await
    }

    async fn has_view(&mut self, view: &SchemaObject) -> Result<bool, Failure> {
        existing_view::is_wanted(&mut self.conn, view).await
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
