//! Joins the delete and the insert that the log has for a REPLACE or ON DUPLICATE KEY UPDATE. No I/O.
//!
//! Consumers act on deletes, and that row was never gone. The log does not tell these from two statements, which are joined too.

use std::collections::HashMap;

use crate::capture::polling::{batch::DiffChange, own_writes::canonical, statement::DiffScope};

/// Gives a row that is deleted and inserted again as one update, in the place of the insert, unless another table changes between them.
pub(super) fn join(changes: Vec<(&DiffScope, DiffChange)>) -> Vec<(&DiffScope, DiffChange)> {
    let mut joined: Vec<Option<(&DiffScope, DiffChange)>> = Vec::with_capacity(changes.len());
    let mut deleted: HashMap<Vec<u8>, usize> = HashMap::new();
    let mut table = None;

    for (scope, mut change) in changes {
        if table.replace(&scope.table.name) != Some(&scope.table.name) {
            deleted.clear();
        }

        let key = |row| canonical(scope.identity.values_in(row));
        match &change {
            DiffChange::Delete(before) if !scope.identity.is_hidden() => {
                deleted.insert(key(before), joined.len());
            }
            DiffChange::Insert(after) if !deleted.is_empty() => {
                let delete = deleted
                    .remove(&key(after))
                    .and_then(|place| joined.get_mut(place)?.take());
                if let Some((_, DiffChange::Delete(before))) = delete {
                    let after = after.clone();
                    change = DiffChange::Update { before, after };
                }
            }
            _ => {}
        }
        joined.push(Some((scope, change)));
    }
    joined.into_iter().flatten().collect()
}
