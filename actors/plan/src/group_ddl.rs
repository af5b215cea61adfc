//! Decides whether a replication group can replicate DDL.

use oms_core::Capabilities;

/// Why a group of these sites, given by name, replicates no DDL. Its links then have `incremental.ddl: stop`.
///
/// Each link must find the DDL of the other links in its source's log, with its comment and in order with the rows.
pub fn group_ddl_obstacle(sites: &[(&str, &Capabilities)]) -> Option<String> {
    let (name, site) = sites.iter().find(|(_, site)| !site.logs_ddl_comments)?;
    let reason = match site.net_changes {
        true => "is polled, which loses the rows written just before some DDL",
        false => "does not log statements as they were sent, so replicated ones cannot be recognized",
    };
    Some(format!(
        "ddl_site: the site {name} ({}) {reason}. A group with this site replicates no DDL and no new tables; leave `ddl_site` out, and change the schema at every site",
        site.product
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_replicates_ddl_only_if_all_sites_log_it() {
        let logged = Capabilities {
            logs_ddl_comments: true,
            ..Capabilities::NONE
        };
        let polled = Capabilities {
            net_changes: true,
            ..Capabilities::NONE
        };
        assert_eq!(group_ddl_obstacle(&[("a", &logged), ("b", &logged)]), None);
        let obstacle = group_ddl_obstacle(&[("a", &logged), ("b", &polled)]).unwrap();
        assert!(
            obstacle.contains("site b") && obstacle.contains("polled"),
            "{obstacle}"
        );
    }
}
