//! A set of tables that also answers for those which DDL creates later.

use std::collections::BTreeSet;

use super::name::TableName;

/// All tables or none, with exceptions. Names compare without regard to case, because a server may fold them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableSet {
    has_others: bool,
    exceptions: BTreeSet<TableName>,
}

fn folded(name: &TableName) -> TableName {
    TableName::new(name.database.to_lowercase(), name.table.to_lowercase())
}

impl TableSet {
    /// `known` says of some tables whether they are members, and `has_others` of all others.
    pub fn new(known: impl IntoIterator<Item = (TableName, bool)>, has_others: bool) -> Self {
        let exceptions = known
            .into_iter()
            .filter(|(_, is_member)| *is_member != has_others);
        Self {
            has_others,
            exceptions: exceptions.map(|(name, _)| folded(&name)).collect(),
        }
    }

    /// Whether the table is a member.
    pub fn contains(&self, name: &TableName) -> bool {
        let is_exception = !self.exceptions.is_empty() && self.exceptions.contains(&folded(name));
        self.has_others != is_exception
    }

    /// The same set, with the exceptions among these tables only.
    #[must_use]
    pub fn among(&self, names: &[TableName]) -> Self {
        let known = names.iter().map(|name| (name.clone(), self.contains(name)));
        Self::new(known, self.has_others)
    }
}
