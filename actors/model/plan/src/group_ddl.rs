//! Validates the source and destination of a replication-group link that replicates DDL while both take writes.

use oms_core::{Capabilities, Failure};
use oms_proto::v1::{DdlSynchronization, ProjectSpec};

use crate::check_ends;

/// [`check_ends`] for a link of a replication group. Other projects may not combine `incremental.ddl: follow` with a journal or a
/// polled source's conflicts, because they would echo statements and empty rebuilt tables.
///
/// # Errors
/// As [`check_ends`].
pub fn check_link_ends(spec: &ProjectSpec, ends: (&Capabilities, &Capabilities)) -> Result<(), Failure> {
    let mut spec = spec.clone();
    if let Some(options) = &mut spec.incremental {
        options.set_ddl(DdlSynchronization::Stop);
    }
    check_ends(&spec, ends)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{WITH_LOG, WITHOUT_LOG};

    #[test]
    fn only_a_group_follows_ddl_in_both_directions_at_a_polled_site() {
        let yaml = "{incremental: {ddl: follow, both_ways: true}, conflicts: {winner: source}}";
        let spec: ProjectSpec = yaml_serde::from_str(yaml).unwrap();
        for ends in [(&WITHOUT_LOG, &WITH_LOG), (&WITH_LOG, &WITHOUT_LOG)] {
            check_link_ends(&spec, ends).unwrap();
            check_ends(&spec, ends).unwrap_err();
        }
    }
}
