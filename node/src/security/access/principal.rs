//! The authenticated caller of the current request, with its role and scope.

use std::net::SocketAddr;

use oms_core::{Failure, codes};
use oms_meta::{DEFAULT_DEPARTMENT, VisibilityScope};
use oms_proto::v1::{Role, User};

tokio::task_local! {
    static CURRENT: Principal;
}

/// The caller of a request. Names in parentheses are built-in principals, not users.
#[derive(Clone, Debug)]
pub(crate) struct Principal {
    pub(crate) user: User,
    pub(crate) address: Option<SocketAddr>,
}

impl Principal {
    /// A caller who needs no identity.
    pub(crate) const ANONYMOUS: &str = "(anonymous)";
    /// The principal of a caller that can read the node's data directory.
    pub(crate) const LOCAL: &str = "(local)";

    /// A principal that has no user record.
    pub(crate) fn named(name: &str, role: Role, address: Option<SocketAddr>) -> Self {
        let user = User {
            name: name.to_owned(),
            role: role as i32,
            department: DEFAULT_DEPARTMENT.to_owned(),
            ..User::default()
        };
        Self { user, address }
    }

    /// Runs the handler of this principal's call.
    pub(crate) async fn calls<T>(self, handler: impl Future<Output = T>) -> T {
        CURRENT.scope(self, handler).await
    }

    /// The caller of the request that is being handled. Tasks that a handler spawns, and its streams, have none.
    pub(crate) fn current() -> Result<Self, Failure> {
        CURRENT
            .try_with(Self::clone)
            .map_err(|_| Failure::new(codes::api::INTERNAL, "the caller is not known"))
    }

    /// The current caller's name; empty if the cluster acts by itself.
    pub(crate) fn current_name() -> String {
        CURRENT
            .try_with(|principal| principal.user.name.clone())
            .unwrap_or_default()
    }

    /// Whether the caller was admitted without a password, a token or a user's certificate.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.user.name == Self::ANONYMOUS
    }

    pub(crate) fn is_user(&self) -> bool {
        !self.user.name.starts_with('(')
    }

    /// The owner and the department of what it creates.
    pub(crate) fn ownership(&self) -> (String, String) {
        match self.is_user() {
            true => (self.user.name.clone(), self.user.department.clone()),
            false => Default::default(),
        }
    }

    pub(crate) fn scope(&self) -> VisibilityScope {
        match self.user.role() {
            Role::Root | Role::RootViewer => VisibilityScope::All,
            Role::Admin | Role::AdminViewer => VisibilityScope::Department(self.user.department.clone()),
            Role::User | Role::Unspecified => VisibilityScope::Owner(self.user.name.clone()),
        }
    }

    pub(crate) fn is_administrator(&self) -> bool {
        matches!(self.user.role(), Role::Root | Role::Admin)
    }

    /// Whether the principal may create, change and act as such a user.
    pub(crate) fn administers(&self, other: &User) -> bool {
        match self.user.role() {
            Role::Root => true,
            Role::Admin => {
                other.department == self.user.department
                    && matches!(other.role(), Role::AdminViewer | Role::User)
            }
            _ => false,
        }
    }
}
