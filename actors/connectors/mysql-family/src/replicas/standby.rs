//! A replica that is read in place of its primary.

use std::time::Duration;

use oms_core::{Failure, GtidState, codes};
use tokio::sync::OnceCell;

use super::{GtidHistory, channels::ReplicationChannels, logged};
use crate::connection::{Conn, Endpoint, Flavor, ServerInfo, Side, connect, unless_lost};

/// How long a standby is waited for before the user is told that it lags.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// A replica that is read in place of its primary. Whatever is read there holds all that the primary had committed when the
/// first connection was admitted.
#[derive(Debug)]
pub struct Standby {
    primary: Endpoint,
    endpoint: Endpoint,
    /// Asked once, so that a standby with a steady lag reaches it.
    needed: OnceCell<GtidState>,
}

impl Standby {
    /// Nothing is opened yet.
    pub fn new(primary: Endpoint, endpoint: Endpoint) -> Self {
        Self {
            primary,
            endpoint,
            needed: OnceCell::new(),
        }
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Whether the standby can stand in for the primary, however far it lags.
    ///
    /// # Errors
    /// `OMS-SRC-0032` says why not; those of connecting.
    pub async fn check(&self) -> Result<(), Failure> {
        let conn = connect(&self.endpoint, Side::Source).await;
        let mut conn = conn.map_err(|f| f.context("the standby"))?;
        self.compare(&mut conn).await?;
        Ok(())
    }

    /// Returns when rows may be read on a new connection to the standby.
    ///
    /// # Errors
    /// `OMS-SRC-0031` when it lags, and those of [`Self::check`].
    pub(crate) async fn admit(&self, conn: &mut Conn) -> Result<(), Failure> {
        let Some((flavor, present)) = self.compare(conn).await? else {
            return Ok(());
        };
        let needed = self.needed.get_or_init(|| async { present }).await;
        let waited = GtidHistory::wait_for(conn, flavor, needed, CATCH_UP_TIMEOUT);
        match unless_lost(&self.endpoint, Side::Source, waited).await? {
            None => Ok(()),
            Some(lacking) => {
                let message = format!("{} has not applied {lacking} yet", self.endpoint.place());
                Err(Failure::new(codes::src::STANDBY_BEHIND, message))
            }
        }
    }

    /// The transactions that the primary has committed by now; `None`: the standby has become the primary itself.
    async fn compare(&self, conn: &mut Conn) -> Result<Option<(Flavor, GtidState)>, Failure> {
        let mut primary = connect(&self.primary, Side::Source).await?;
        let asked = unless_lost(&self.endpoint, Side::Source, self.ask(conn, &mut primary));
        Box::pin(unless_lost(&self.primary, Side::Source, asked)).await
    }

    async fn ask(&self, conn: &mut Conn, primary: &mut Conn) -> Result<Option<(Flavor, GtidState)>, Failure> {
        let standby = format!("the standby {}", self.endpoint.place());
        let unusable = |why: &str| {
            Err(Failure::new(
                codes::src::STANDBY_UNUSABLE,
                format!("{standby} {why}"),
            ))
        };
        let ours = ServerInfo::probe(conn, Side::Source).await?;
        let theirs = ServerInfo::probe(primary, Side::Source).await?;
        let flavor = theirs.flavor;
        if ours.flavor != flavor {
            return unusable(&format!(
                "is {}, the primary {}",
                ours.flavor.name(),
                flavor.name()
            ));
        }
        let channels = ReplicationChannels::query(conn)
            .await
            .map_err(|f| f.context(&standby))?;
        if ours.server == theirs.server {
            return Ok(None);
        }
        if channels.is_empty() {
            return unusable("is no replica");
        }
        if let Some(filter) = channels.filter() {
            return unusable(&format!("filters what it replicates: {filter}"));
        }
        let present = logged(primary, flavor).await?;
        if present == GtidState::None {
            return unusable(
                "cannot be compared with a primary without GTIDs: that needs log_bin, and on MySQL gtid_mode=ON",
            );
        }
        // In this order: what the standby has of the primary, the primary then has, too.
        let history = GtidHistory::query(conn, flavor).await?;
        if let Some(errant) = history.describe_excess(&GtidHistory::query(primary, flavor).await?) {
            return unusable(&format!("has transactions that the primary lacks: {errant}"));
        }
        Ok(Some((flavor, present)))
    }
}
