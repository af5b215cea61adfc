//! Authenticates a request by its token, certificate or password.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, header::AUTHORIZATION};
use oms_config::{LoginRequirement, NodeConfig};
use oms_core::{Failure, codes};
use oms_meta::{MetaState, operation};
use oms_proto::{
    meta::{NoteLogin, change_operations::Change},
    v1::{ApiKeyKind, Role, User},
};
use tokio::sync::{Mutex, Semaphore};
use tokio_util::sync::CancellationToken;

use super::{CallAudit, Principal, digest, passwords, tokens};
use crate::{metadata::Metadata, security::trust::ConnectionOrigin};

/// How long the latest users and keys are waited for, before this node's copy counts.
const READ_BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
/// Passwords that may wait to be checked.
const MAX_QUEUED_PASSWORD_CHECKS: usize = 64;

/// Identifies the callers of the public API and checks passwords.
pub(crate) struct Authenticator {
    metadata: Metadata,
    local_token: Vec<u8>,
    requirement: LoginRequirement,
    has_open_metrics: bool,
    /// Until this process has once had the latest state, it may not know that there are users.
    has_caught_up: AtomicBool,
    queue: Semaphore,
    /// One password at a time, so that no attempt is made before the one before it is counted.
    turn: Mutex<()>,
}

fn refused(why: &str) -> Failure {
    Failure::new(codes::api::UNAUTHENTICATED, why)
}

impl Authenticator {
    pub(crate) fn new(metadata: Metadata, config: &NodeConfig) -> Result<Self, Failure> {
        Ok(Self {
            metadata,
            local_token: tokens::local_digest(&config.data_dir)?,
            requirement: config.require_login,
            has_open_metrics: config.has_open_metrics(),
            has_caught_up: AtomicBool::new(false),
            queue: Semaphore::new(MAX_QUEUED_PASSWORD_CHECKS),
            turn: Mutex::new(()),
        })
    }

    /// Whether this is the token in the node's data directory.
    pub(crate) fn is_local_token(&self, token: &str) -> bool {
        digest(token.trim().as_bytes()) == self.local_token
    }

    /// Whether the node's settings give the metrics and the probes to anyone.
    pub(crate) fn has_open_metrics(&self) -> bool {
        self.has_open_metrics
    }

    /// Whether every call needs an identity.
    fn is_on(&self, state: &MetaState) -> bool {
        self.requirement == LoginRequirement::Everybody || state.users().next().is_some()
    }

    /// Warns, once this node has the latest state, if nobody needs an identity.
    pub(crate) async fn warn_if_open(self: Arc<Self>, cancel: CancellationToken) {
        if self.requirement != LoginRequirement::Nobody {
            return;
        }

        let catching_up = async {
            while self.state(true).await.is_err() {
                tokio::time::sleep(READ_BARRIER_TIMEOUT).await;
            }
        };
        if cancel.run_until_cancelled(catching_up).await.is_some()
            && self.metadata.state().is_ok_and(|state| !self.is_on(&state))
        {
            tracing::warn!(
                "the cluster has no users and require_login is false, so every account of this machine may do everything; `omsnode user create NAME --role root` ends that"
            );
        }
    }

    /// The state by which a call is judged. `needs_leader`: the call cannot be answered without one anyway.
    async fn state(&self, needs_leader: bool) -> Result<Arc<MetaState>, Failure> {
        if needs_leader && !self.has_caught_up.load(Ordering::Acquire) {
            let state = self.metadata.latest().await?;
            self.has_caught_up.store(true, Ordering::Release);
            return Ok(state);
        }
        let state = self.metadata.state()?;
        if !self.is_on(&state) || self.metadata.leader().is_none() {
            return Ok(state);
        }
        Ok(tokio::time::timeout(READ_BARRIER_TIMEOUT, self.metadata.latest())
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or(state))
    }

    /// Admits a caller while the cluster has no users.
    fn admit_anonymous(&self, opened: Option<&ConnectionOrigin>) -> Result<Principal, Failure> {
        if opened.is_some_and(ConnectionOrigin::needs_login) {
            return Err(refused(
                "the cluster has no users; create one on a node's machine: `omsnode user create NAME --role root`",
            ));
        }

        let is_open = self.requirement == LoginRequirement::Nobody;
        if !is_open && !opened.is_some_and(ConnectionOrigin::is_operator) {
            return Err(refused(
                "the cluster has no users, so this node answers only its own account and root. As one of them, create a user \
                 with `omsnode user create NAME --role root`, or pass on the file local.token of the data directory",
            ));
        }

        let address = opened.and_then(|opened| opened.from);
        Ok(Principal::named(Principal::ANONYMOUS, Role::Root, address))
    }

    /// As [`Self::identify`], for `/metrics`, which the node's settings may open to anyone until there are users.
    pub(crate) async fn identify_scraper(
        &self,
        headers: &HeaderMap,
        opened: Option<&ConnectionOrigin>,
    ) -> Result<Principal, Failure> {
        if self.has_open_metrics && !self.is_on(&*self.metadata.state()?) {
            return Ok(Principal::named(Principal::ANONYMOUS, Role::RootViewer, None));
        }
        self.identify(headers, opened, false).await
    }

    /// Identifies the caller from the request's headers and connection.
    ///
    /// # Errors
    /// `OMS-API-0012` where an identity is needed and none is proven.
    pub(crate) async fn identify(
        &self,
        headers: &HeaderMap,
        opened: Option<&ConnectionOrigin>,
        needs_leader: bool,
    ) -> Result<Principal, Failure> {
        let address = opened.and_then(|opened| opened.from);
        let shown = headers
            .get(AUTHORIZATION)
            .map(|value| value.to_str().unwrap_or_default());
        let shown = shown
            .map(|text| text.split_once(' ').unwrap_or((text, "")))
            .map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest.trim()));
        let shown = shown.as_ref().map(|(scheme, rest)| (scheme.as_str(), *rest));
        if let Some(("bearer", token)) = shown
            && opened.is_some_and(ConnectionOrigin::is_local)
            && self.is_local_token(token)
        {
            return Ok(Principal::named(Principal::LOCAL, Role::Root, address));
        }
        let state = self.state(needs_leader).await?;
        if !self.is_on(&state) {
            return self.admit_anonymous(opened);
        }
        let user = match (shown, opened.and_then(|opened| opened.certificate)) {
            (Some(("bearer", token)), _) => {
                self.credential_owner(&state, &digest(token.as_bytes()), false)
                    .ok_or_else(|| refused("the token is unknown, revoked or expired"))?
            }
            (Some(("basic", login)), _) => {
                let login = STANDARD
                    .decode(login)
                    .ok()
                    .and_then(|bytes| String::from_utf8(bytes).ok())
                    .unwrap_or_default();
                let (name, password) = login
                    .split_once(':')
                    .ok_or_else(|| refused("`Basic` needs USER:PASSWORD in Base64"))?;
                self.check_password(name, password, address).await?
            }
            (Some(_), _) => return Err(refused("`authorization` is neither `Bearer` nor `Basic`")),
            (None, Some(certificate)) => self
                .credential_owner(&state, &certificate, true)
                .ok_or_else(|| refused("the client certificate is no user's, or was revoked"))?,
            (None, None) => return Err(refused("this cluster needs a login")),
        };
        Ok(Principal { user, address })
    }

    fn credential_owner(&self, state: &MetaState, digest: &[u8], is_certificate: bool) -> Option<User> {
        let key = state
            .api_keys()
            .find(|record| record.digest == digest)?
            .public
            .as_ref()?;
        // A certificate is no secret: it counts only where the handshake has proven its key.
        let is_valid = key.expires_at_ms > self.metadata.now_ms()
            && (key.kind() == ApiKeyKind::Certificate) == is_certificate;
        state.user(&key.user).filter(|_| is_valid)?.public.clone()
    }

    /// The user whose password this is. A wrong one is counted, and audited.
    ///
    /// # Errors
    /// `OMS-API-0012`, alike for a wrong name, a wrong password and a locked one; `OMS-API-0009` where attempts cannot be counted.
    pub(crate) async fn check_password(
        &self,
        name: &str,
        password: &str,
        address: Option<SocketAddr>,
    ) -> Result<User, Failure> {
        let _waiting = self
            .queue
            .try_acquire()
            .map_err(|_| Failure::new(codes::api::UNAVAILABLE, "too many passwords wait to be checked"))?;
        let _turn = self.turn.lock().await;
        let state = self.metadata.latest().await?;
        let record = state.user(name).filter(|r| {
            r.public
                .as_ref()
                .is_some_and(|user| user.locked_until_ms <= self.metadata.now_ms())
        });
        let succeeded =
            passwords::verify(password, record.map(|record| record.password_hash.clone())).await?;
        let wrong = || {
            refused("the name or the password is wrong, or the password is locked after too many attempts")
        };
        let (record, user) = record
            .and_then(|record| Some((record, record.public.clone()?)))
            .ok_or_else(wrong)?;
        if !succeeded || record.failed_logins > 0 {
            let noted = operation(Change::NoteLogin(NoteLogin {
                user: name.to_owned(),
                succeeded,
            }));
            // In a task of its own: a caller who hangs up when no answer has come in time is counted all the same.
            let metadata = self.metadata.clone();
            tokio::spawn(async move { metadata.propose(noted).await })
                .await
                .map_err(|e| Failure::new(codes::api::INTERNAL, e.to_string()))??;
        }
        if !succeeded {
            CallAudit::new(
                &self.metadata,
                &Principal { user, address },
                "Login",
                String::new(),
            )
            .end(codes::api::UNAUTHENTICATED.as_str())
            .await;
            return Err(wrong());
        }
        Ok(user)
    }
}
