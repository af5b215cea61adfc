//! Chooses the definers of views and stored programs, so that they still work when omsnode's account is gone.

use std::collections::BTreeSet;

use oms_core::Failure;
use oms_mysql_family::{
    connection::{Flavor, failure},
    precheck::Grants,
};

use crate::server::ServerSession;

/// The server's built-in administrator, in the order of preference.
const ADMINISTRATORS: [&str; 2] = ["root@localhost", "root@%"];
/// The names that the privilege to set a definer has had.
const PRIVILEGES: [&str; 4] = ["SUPER", "SET USER", "SET_USER_ID", "SET_ANY_DEFINER"];

/// The accounts that a session can name as a definer, as `user@host`.
pub(crate) struct Definers {
    /// The session's own account.
    pub(crate) own: String,
    /// `None`: it may not name another, or cannot see which exist.
    others: Option<BTreeSet<String>>,
}

impl Definers {
    pub(crate) async fn read(server: &mut ServerSession) -> Result<Self, Failure> {
        let own = server.current_user().await?;
        let grants = Grants::query(&mut server.conn)
            .await
            .map_err(|e| failure(e, server.side))?;
        // From 8.0 on, only a system user may name another.
        let protects_root = server.info.flavor == Flavor::Mysql
            && !server.info.version.starts_with("5.")
            && !grants.has_global("SYSTEM_USER");
        let may_name = PRIVILEGES.iter().any(|privilege| grants.has_global(privilege));
        let others = server
            .accounts()
            .await?
            .ok()
            .filter(|_| may_name)
            .map(|accounts| {
                let usable = accounts
                    .into_iter()
                    .filter(|(user, _)| !(protects_root && user == "root"));
                usable.map(|(user, host)| format!("{user}@{host}")).collect()
            });
        Ok(Self { own, others })
    }

    /// Whether an account can be named once it has been created.
    pub(crate) fn may_name_others(&self) -> bool {
        self.others.is_some()
    }

    /// The definer of an object that has this one at the source. That is empty for omsnode's own triggers, and for the
    /// views of a source that shows no definer.
    /// `None`: only omsnode's account is left.
    ///
    /// A missing account is not replaced by the administrator, whose privileges the object would pass on to its callers.
    pub(crate) fn choose<'d>(&self, at_source: &'d str) -> Option<&'d str> {
        let is_administrators = at_source.is_empty() || at_source.starts_with("root@");
        let substitutes = ADMINISTRATORS.into_iter().filter(|_| is_administrators);
        let can_name = |account: &&str| {
            *account == self.own || self.others.as_ref().is_some_and(|all| all.contains(*account))
        };
        std::iter::once(at_source).chain(substitutes).find(can_name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_administrator_is_replaced_by_the_administrator() {
        let mut definers = Definers {
            own: "oms@%".to_owned(),
            others: Some(["root@%", "app@%"].map(str::to_owned).into()),
        };
        let at_source = ["app@%", "root@localhost", "", "app@10.%", "oms@%"];
        assert_eq!(
            at_source.map(|d| definers.choose(d)),
            [Some("app@%"), Some("root@%"), Some("root@%"), None, Some("oms@%")]
        );
        definers.others = None;
        assert_eq!(
            at_source.map(|d| definers.choose(d)),
            [None, None, None, None, Some("oms@%")]
        );
    }
}
