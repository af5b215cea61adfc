//! Scratch objects at the destination, on which stored programs and accounts are tried. One exists at a time.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, codes};
use oms_mysql_family::connection::{Endpoint, Side};

use super::{inventory::PlannedRoutine, triggers::needs_trust};
use crate::{
    routines::{RenderedRoutine, SCRATCH},
    server::{ServerSession, StatementRefusal, StatementResult},
};

/// Rehearsals at one server take turns, because they share the scratch objects' name. The wait is short and its result ignored:
/// OceanBase keeps the lock of a lost session for a while.
const LOCK: &str = "SELECT GET_LOCK('omsnode_probe', 30)";
const UNLOCK: &str = "SELECT RELEASE_LOCK('omsnode_probe')";
/// `ER_BAD_DB_ERROR`.
const NO_DATABASE: u16 = 1049;

/// The result of trying a program at the destination.
pub(crate) enum RehearsalOutcome {
    Accepted,
    Refused(String),
    /// omsnode's account may not create or drop the scratch object, or its database does not exist.
    NotChecked(StatementRefusal),
}

/// Removes its object also when it is dropped. After a crash, the next rehearsal does.
pub(crate) struct ScratchSession {
    endpoint: Endpoint,
    /// Holds [`LOCK`]; opened on first use.
    session: Option<ServerSession>,
    /// Removes the object that may exist now.
    pending: Option<String>,
    /// The answers to the first use of each removal.
    cleared: BTreeMap<String, Result<(), StatementRefusal>>,
}

async fn open_locked_session(endpoint: &Endpoint) -> Result<ServerSession, Failure> {
    let mut session = ServerSession::open(endpoint, Side::Destination).await?;
    // Older releases of OceanBase have no such locks.
    session.execute(LOCK).await?.ok();
    Ok(session)
}

/// The statement that removes the scratch object of a program.
pub(super) fn removal(planned: &PlannedRoutine) -> String {
    let kind = match planned.program.kind.as_str() {
        "trigger" => "TABLE".to_owned(),
        other => other.to_uppercase(),
    };
    format!(
        "DROP {kind} IF EXISTS {}",
        TableName::new(&planned.database, SCRATCH)
    )
}

impl ScratchSession {
    pub(crate) fn new(destination: &Endpoint) -> Self {
        Self {
            endpoint: destination.clone(),
            session: None,
            pending: None,
            cleared: BTreeMap::new(),
        }
    }

    async fn session(&mut self) -> Result<&mut ServerSession, Failure> {
        let session = match self.session.take() {
            Some(session) => session,
            None => open_locked_session(&self.endpoint).await?,
        };
        Ok(self.session.insert(session))
    }

    /// Lets the next rehearsal begin.
    pub(crate) async fn close(&mut self) -> Result<(), Failure> {
        if let Some(mut session) = self.session.take() {
            session.execute(UNLOCK).await?.ok();
        }
        Ok(())
    }

    /// Removes what an interrupted rehearsal has left, which also shows whether the account may.
    pub(super) async fn clear(&mut self, removal: &str) -> StatementResult<()> {
        if let Some(answer) = self.cleared.get(removal) {
            return Ok(answer.clone());
        }
        let answer = self.session().await?.execute(removal).await?;
        self.cleared.insert(removal.to_owned(), answer.clone());
        Ok(answer)
    }

    /// Precedes the creation of the object that this statement removes.
    pub(super) fn begin(&mut self, removal: &str) {
        self.pending = Some(removal.to_owned());
    }

    /// Removes the object.
    ///
    /// # Errors
    /// `OMS-SWITCH-0012` if it `exists` and stays.
    pub(super) async fn end(&mut self, exists: bool) -> Result<(), Failure> {
        let Some(removal) = self.pending.clone() else {
            return Ok(());
        };
        let answer = self.session().await?.execute(&removal).await?;
        self.pending = None;
        match answer {
            Err(refusal) if exists => Err(Failure::new(
                codes::switchover::SCRATCH_LEFT,
                format!("{removal}: {refusal}"),
            )),
            _ => Ok(()),
        }
    }

    /// Creates a copy of a program that nothing calls, fires or schedules, and drops it.
    pub(super) async fn rehearse(
        &mut self,
        planned: &PlannedRoutine,
        rendered: &RenderedRoutine,
    ) -> Result<RehearsalOutcome, Failure> {
        let (removal, kind) = (removal(planned), planned.program.kind.as_str());
        if let Err(refusal) = self.clear(&removal).await? {
            match kind {
                _ if refusal.code == NO_DATABASE => return Ok(RehearsalOutcome::NotChecked(refusal)),
                // One privilege creates and drops events.
                "event" => return Ok(RehearsalOutcome::Refused(refusal.to_string())),
                "trigger" => return self.without_table(planned, refusal).await,
                _ => {
                    // With this setting, the creator of a routine may drop it.
                    let setting = "SELECT @@automatic_sp_privileges";
                    let may_drop = self.session().await?.value(setting, 0).await?;
                    if !matches!(may_drop.as_deref(), Ok("1" | "ON")) {
                        return Ok(RehearsalOutcome::NotChecked(refusal));
                    }
                }
            }
        }
        // An assessment may come before the schema migration.
        let enter = format!("USE {}", oms_sql::quote_identifier(&planned.database));
        if let Err(refusal) = self.session().await?.execute(&enter).await?
            && refusal.code == NO_DATABASE
        {
            return Ok(RehearsalOutcome::NotChecked(refusal));
        }
        self.begin(&removal);
        if kind == "trigger" {
            let copy = format!(
                "CREATE TABLE {} LIKE {}",
                TableName::new(&planned.database, SCRATCH),
                TableName::new(&planned.database, &rendered.table)
            );
            let copied = self.session().await?.execute(&copy).await?;
            if let Err(refusal) = copied {
                self.end(false).await?;
                return self.without_table(planned, refusal).await;
            }
        }
        let statements = [rendered.session.clone(), vec![rendered.rehearsal.clone()]].concat();
        let answer = self.session().await?.execute_all(&statements).await?;
        self.end(answer.is_ok() || kind == "trigger").await?;
        Ok(match answer {
            Ok(()) => RehearsalOutcome::Accepted,
            Err(refusal) => RehearsalOutcome::Refused(refusal.to_string()),
        })
    }

    /// Creates the scratch table of a database by `table` and a trigger on it by `trigger`, and drops both.
    pub(crate) async fn rehearse_trigger(
        &mut self,
        database: &str,
        table: &str,
        trigger: &str,
    ) -> Result<RehearsalOutcome, Failure> {
        let removal = format!("DROP TABLE IF EXISTS {}", TableName::new(database, SCRATCH));
        if let Err(refusal) = self.clear(&removal).await? {
            return Ok(RehearsalOutcome::NotChecked(refusal));
        }
        self.begin(&removal);
        let enter = format!("USE {}", oms_sql::quote_identifier(database));
        let statements = [enter, table.to_owned()];
        let created = self.session().await?.execute_all(&statements).await?;
        if let Err(refusal) = created {
            self.end(false).await?;
            return Ok(RehearsalOutcome::NotChecked(refusal));
        }
        let answer = self.session().await?.execute(trigger).await?;
        self.end(true).await?;
        Ok(match answer {
            Ok(()) => RehearsalOutcome::Accepted,
            Err(refusal) => RehearsalOutcome::Refused(refusal.to_string()),
        })
    }

    /// Checks a trigger as far as that is possible without a scratch table.
    async fn without_table(
        &mut self,
        planned: &PlannedRoutine,
        refusal: StatementRefusal,
    ) -> Result<RehearsalOutcome, Failure> {
        Ok(
            match needs_trust(self.session().await?, &planned.database).await? {
                true => RehearsalOutcome::Refused(
                    "omsnode's account may not create triggers without log_bin_trust_function_creators"
                        .to_owned(),
                ),
                false => RehearsalOutcome::NotChecked(refusal),
            },
        )
    }
}

impl Drop for ScratchSession {
    fn drop(&mut self) {
        let (Some(removal), Ok(runtime)) = (self.pending.take(), tokio::runtime::Handle::try_current())
        else {
            return;
        };
        let endpoint = self.endpoint.clone();
        runtime.spawn(async move {
            // The lock is granted when the interrupted statement has ended.
            let removed = match open_locked_session(&endpoint).await {
                Ok(mut session) => {
                    let statements = [removal.clone(), UNLOCK.to_owned()];
                    matches!(session.execute_all(&statements).await, Ok(Ok(())))
                }
                Err(_) => false,
            };
            if !removed {
                tracing::warn!(%removal, "a scratch object may be left at the destination until the next rehearsal");
            }
        });
    }
}
