//! The names of switchover items: a kind, and the object after a slash, as in `trigger/shop.audit`.

use std::fmt;

use strum::{Display, EnumString};

/// Stands for the objects of a kind that are too many to list.
const REMAINDER: &str = "more";

/// What a switchover item is about. Names are stored and typed by users, so no spelling may change.
#[derive(Clone, Debug, PartialEq, Eq, Display, EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum ItemKind {
    /// An account that moves.
    Account,
    /// An account that has changed since it was moved.
    ChangedAccount,
    /// A table's AUTO_INCREMENT counter.
    Counter,
    /// A table whose defaults need triggers that the destination may refuse.
    DefaultTrigger,
    /// A scheduled event.
    Event,
    /// A table that reverse replication cannot keep exact.
    Fallback,
    /// A stored function.
    Function,
    /// A column that refers to large objects.
    LargeObjects,
    /// An account that could not work at the destination.
    Login,
    /// A stored procedure.
    Procedure,
    /// A sequence.
    Sequence,
    /// A table's definition.
    Table,
    /// A trigger.
    Trigger,
    /// A view.
    View,
    /// A kind that is only shown, such as that of a lossy conversion.
    #[strum(default)]
    Other(String),
}

impl ItemKind {
    /// The kind of this spelling, which is also a server's word for a stored program.
    pub fn named(text: &str) -> Self {
        text.parse().unwrap_or_else(|_| Self::Other(text.to_owned()))
    }

    /// The name of the item about an object.
    pub fn item(self, object: impl Into<String>) -> ItemName {
        ItemName {
            kind: self,
            object: Some(object.into()),
        }
    }

    /// The name of the item about an object in a database.
    pub fn item_in(self, database: &str, name: &str) -> ItemName {
        self.item(format!("{database}.{name}"))
    }

    /// The name of the one item for all objects beyond those that are listed.
    pub fn remainder(self) -> ItemName {
        self.item(REMAINDER)
    }

    /// Whether the item is about one account.
    pub fn is_account(&self) -> bool {
        matches!(self, Self::Account | Self::ChangedAccount)
    }
}

/// The parts of an item's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ItemName {
    /// What the item is about.
    pub kind: ItemKind,
    /// `None` for an item about the whole destination, such as `event-scheduler`.
    pub object: Option<String>,
}

impl ItemName {
    /// Reads a stored name. Only the first slash divides it, since an object's name may have more.
    pub fn parse(name: &str) -> Self {
        match name.split_once('/') {
            Some((kind, object)) => ItemKind::named(kind).item(object),
            None => Self {
                kind: ItemKind::named(name),
                object: None,
            },
        }
    }
}

impl fmt::Display for ItemName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            Some(object) => write!(f, "{}/{object}", self.kind),
            None => write!(f, "{}", self.kind),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_name_is_read_and_written_unchanged() {
        for (name, kind) in [
            ("changed-account/a/b@%", ItemKind::ChangedAccount),
            ("default-trigger/more", ItemKind::DefaultTrigger),
            ("large-objects/d.t.c", ItemKind::LargeObjects),
            ("view-result/d.v", ItemKind::Other("view-result".to_owned())),
            ("accounts", ItemKind::Other("accounts".to_owned())),
        ] {
            let parsed = ItemName::parse(name);

            assert_eq!(parsed.kind, kind);
            assert_eq!(parsed.to_string(), name);
        }
    }
}
