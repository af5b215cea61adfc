//! Creates and replaces the triggers of a site at which applications write.

use oms_core::{Failure, TableName, codes};
use oms_mysql_family::{
    catalog::{ProgramDefinition, TRIGGER_GUARD},
    connection::{Endpoint, Flavor, Side},
};
use oms_sql::quote_identifier;

use super::required_rows;
use crate::{
    routines::{
        RoutineTarget,
        guarded_trigger::{GuardedTrigger, STAND_IN, TriggerPlace, hex_literal},
    },
    server::{ServerSession, StatementResult},
    switchover::triggers::drop_trigger,
};

/// The trigger that refuses an application's writes at OceanBase, whose LOCK TABLES does not hold them up.
pub(super) const WRITE_BLOCK_TRIGGER: &str = "omsnode_hold";
/// The write block ends by itself after this many seconds, in case its creator dies.
const HOLD_SECONDS: u32 = 60;

const LOCK: &str = "SELECT GET_LOCK('omsnode_programs', 60)";
const UNLOCK: &str = "SELECT RELEASE_LOCK('omsnode_programs')";
/// Applications queue behind a statement that waits for a table.
const SHORT_WAIT: &str = "SET SESSION lock_wait_timeout = 3";

/// A trigger as `information_schema` lists it.
pub(super) struct ListedTrigger {
    pub(super) name: String,
    table: String,
    timing: String,
    client_charset: String,
    collation: String,
}

/// The triggers of a database; those that fire together are in their order.
pub(super) async fn listing(
    server: &mut ServerSession,
    database: &str,
) -> Result<Vec<ListedTrigger>, Failure> {
    let query = format!(
        "SELECT trigger_name AS a, event_object_table AS b, action_timing AS c, event_manipulation AS d, action_order AS e, \
         character_set_client AS f, collation_connection AS g FROM information_schema.triggers \
         WHERE event_object_schema = {} ORDER BY action_order",
        hex_literal(database)
    );
    let listed = |row: Vec<String>| {
        let cell = |at: usize| row.get(at).cloned().unwrap_or_default();
        ListedTrigger {
            name: cell(0),
            table: cell(1),
            timing: format!("{} {}", cell(2), cell(3)),
            client_charset: cell(5),
            collation: cell(6),
        }
    };
    Ok(required_rows(server, &query)
        .await?
        .into_iter()
        .map(listed)
        .collect())
}

/// The place that the trigger of this name has.
pub(super) fn place_in(all: &[ListedTrigger], name: &str) -> TriggerPlace {
    let Some(own) = all.iter().find(|t| t.name == name) else {
        return TriggerPlace::Last;
    };
    let together = all
        .iter()
        .filter(|t| t.table == own.table && t.timing == own.timing);
    let order: Vec<String> = together.map(|t| t.name.clone()).collect();
    TriggerPlace::in_order(name, &order, |other| other != WRITE_BLOCK_TRIGGER)
}

fn unguarded_failure(database: &str, name: &str, reason: impl std::fmt::Display) -> Failure {
    let message = format!("trigger {}: {reason}", TableName::new(database, name));
    Failure::new(codes::precheck::TRIGGER_UNGUARDED, message)
}

/// A session that has its turn among all that change a server's programs. Dropping it releases its locks.
pub(super) struct TriggerEditor {
    pub(super) server: ServerSession,
    pub(super) unchanged: RoutineTarget,
}

impl TriggerEditor {
    pub(super) async fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let mut server = Box::pin(ServerSession::open(endpoint, Side::Destination)).await?;
        // Older releases of OceanBase have no such locks. There, the one name of the stand-in keeps two editors apart.
        if server.value(LOCK, 0).await?.is_ok_and(|granted| granted != "1") {
            return Err(Failure::new(
                codes::dst::TRANSIENT,
                "another link is changing triggers",
            ));
        }
        server.execute(SHORT_WAIT).await?.ok();
        let unchanged = RoutineTarget::unchanged(&mut server).await?;
        Ok(Self { server, unchanged })
    }

    pub(super) async fn close(mut self) -> Result<(), Failure> {
        self.server.execute(UNLOCK).await.map(drop)
    }

    /// A program's definition. `None` if the server does not show it.
    pub(super) async fn read(
        &mut self,
        database: &str,
        kind: &str,
        name: &str,
    ) -> Result<Option<ProgramDefinition>, Failure> {
        let read = self.server.catalog().create_program(database, kind, name).await;
        match read {
            Err(failure) if failure.is_transient() => Err(failure),
            other => Ok(other.ok()),
        }
    }

    async fn read_guarded(&mut self, database: &str, name: &str) -> Result<GuardedTrigger, Failure> {
        let mut trigger = self.read(database, "trigger", name).await?;
        // OceanBase's SHOW CREATE names only the character set.
        let all = listing(&mut self.server, database).await?;
        if let Some((trigger, listed)) = trigger.as_mut().zip(all.iter().find(|t| t.name == name)) {
            trigger.collation.clone_from(&listed.collation);
        }
        let guarded = trigger.and_then(|trigger| GuardedTrigger::from_trigger(&trigger, &self.unchanged));
        guarded
            .ok_or_else(|| unguarded_failure(database, name, "its definition is not shown or not understood"))
    }

    /// Puts the guard around a trigger's body.
    pub(super) async fn guard(&mut self, database: &str, name: &str) -> Result<(), Failure> {
        let trigger = Box::pin(self.read_guarded(database, name)).await?;
        let replaced = Box::pin(self.replace(&trigger)).await?;
        replaced.map_err(|refusal| unguarded_failure(database, name, refusal))
    }

    /// Finishes a replacement that was interrupted.
    pub(super) async fn recover(&mut self, database: &str) -> Result<(), Failure> {
        let all = listing(&mut self.server, database).await?;
        let has = |name: &str| all.iter().any(|t| t.name == name);
        if has(STAND_IN) {
            let Some(trigger) = Box::pin(self.read_guarded(database, STAND_IN)).await?.original() else {
                return Err(unguarded_failure(
                    database,
                    STAND_IN,
                    "it is not omsnode's; give it another name",
                ));
            };
            let finished = match has(&trigger.name) {
                true => drop_trigger(&mut self.server, database, STAND_IN).await?,
                false => Box::pin(self.exclusively(&trigger, false)).await?,
            };
            finished.map_err(|refusal| unguarded_failure(database, &trigger.name, refusal))?;
        }
        if has(WRITE_BLOCK_TRIGGER) {
            let dropped = drop_trigger(&mut self.server, database, WRITE_BLOCK_TRIGGER).await?;
            dropped.map_err(|refusal| unguarded_failure(database, WRITE_BLOCK_TRIGGER, refusal))?;
        }
        Ok(())
    }

    /// Replaces the trigger of this name, which has the same table and timing. If that is refused, the old one or its stand-in works.
    pub(super) async fn replace(&mut self, trigger: &GuardedTrigger) -> StatementResult<()> {
        Box::pin(self.exclusively(trigger, true)).await
    }

    /// Puts a trigger in place while no application writes to its table. Without `replaces`, its stand-in exists already.
    async fn exclusively(&mut self, trigger: &GuardedTrigger, replaces: bool) -> StatementResult<()> {
        let is_oceanbase = self.server.info.flavor == Flavor::OceanBase;
        let excluded = match is_oceanbase {
            true => self.block_writes(trigger).await?,
            false => {
                let lock = format!("LOCK TABLES {} WRITE", trigger.table);
                self.server.execute(&lock).await?
            }
        };
        if excluded.is_err() {
            return Ok(excluded);
        }
        let swapped = Box::pin(self.swap(trigger, replaces)).await;
        let admitted = match is_oceanbase {
            true => drop_trigger(&mut self.server, &trigger.table.database, WRITE_BLOCK_TRIGGER).await,
            false => self.server.execute("UNLOCK TABLES").await,
        };
        Ok(swapped?.and(admitted?))
    }

    async fn block_writes(&mut self, trigger: &GuardedTrigger) -> StatementResult<()> {
        let database = &trigger.table.database;
        // A leftover write block may have expired. If it stays, the CREATE is refused.
        drop_trigger(&mut self.server, database, WRITE_BLOCK_TRIGGER)
            .await?
            .ok();
        let end = format!("SELECT UNIX_TIMESTAMP() + {HOLD_SECONDS}");
        let end = required_rows(&mut self.server, &end).await?.concat().concat();
        let event = trigger.timing.rsplit(' ').next().unwrap_or_default();
        // Clients know error 1205: the statement is rolled back, and may be repeated.
        let create = format!(
            "CREATE TRIGGER `{WRITE_BLOCK_TRIGGER}` BEFORE {event} ON {} FOR EACH ROW {TRIGGER_GUARD}IF UNIX_TIMESTAMP() < {end} THEN \
             SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = 'omsnode is replacing a trigger; try again'; \
             END IF; END IF",
            quote_identifier(&trigger.table.table)
        );
        let statements = [format!("USE {}", quote_identifier(database)), create];
        self.server.execute_all(&statements).await
    }

    /// After each statement, exactly one of the trigger and its stand-in runs the body.
    async fn swap(&mut self, trigger: &GuardedTrigger, replaces: bool) -> StatementResult<()> {
        let (database, name) = (trigger.table.database.as_str(), trigger.name.as_str());
        let current = if replaces { name } else { STAND_IN };
        let all = listing(&mut self.server, database).await?;
        let place = place_in(&all, current);
        let charset = all
            .iter()
            .find(|t| t.name == current)
            .map(|t| t.client_charset.as_str());
        if replaces {
            let (stand_in, behind) = (trigger.stand_in(), TriggerPlace::Follows(name.to_owned()));
            if let Err(refusal) = self.create(&stand_in, &behind, charset).await? {
                return Ok(Err(refusal));
            }
            if let Err(refusal) = drop_trigger(&mut self.server, database, name).await? {
                return Ok(Err(refusal));
            }
        }
        if let Err(refusal) = self.create(trigger, &place, charset).await? {
            return Ok(Err(refusal));
        }
        drop_trigger(&mut self.server, database, STAND_IN).await
    }

    /// Creates a trigger under its own settings.
    pub(super) async fn create(
        &mut self,
        trigger: &GuardedTrigger,
        place: &TriggerPlace,
        client_charset: Option<&str>,
    ) -> StatementResult<()> {
        let (mut statements, create) = (trigger.session.clone(), trigger.statement(place));
        // Other text is sent as UTF-8, and its literals still get the trigger's `collation_connection`.
        let is_usable = |name: &&str| {
            create.is_ascii() && !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric())
        };
        if let Some(name) = client_charset.filter(is_usable) {
            statements.push(format!("SET SESSION character_set_client = {name}"));
        }
        statements.push(create);
        let created = self.server.execute_all(&statements).await?;
        self.reset().await?;
        Ok(created)
    }

    /// Takes back the settings of a program.
    pub(super) async fn reset(&mut self) -> Result<(), Failure> {
        for statement in ["SET NAMES utf8mb4", "SET SESSION sql_mode = ''"] {
            required_rows(&mut self.server, statement).await?;
        }
        Ok(())
    }
}
