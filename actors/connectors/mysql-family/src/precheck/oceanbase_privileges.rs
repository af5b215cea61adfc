//! Determines from its version which privileges an OceanBase release does not have yet.
//!
//! The release decides, because no query shows them: `SHOW PRIVILEGES` omits them even where they exist.

use crate::connection::{oceanbase_release, release_numbers};

/// Each privilege with the first release that has it in the 4.2 series and in the 4.3 series, oldest first.
pub const NEWER_OCEANBASE_PRIVILEGES: [(&str, [&str; 2]); 6] = [
    ("EXECUTE", ["4.2.2", "4.3.1"]),
    ("CREATE ROUTINE", ["4.2.2", "4.3.1"]),
    ("ALTER ROUTINE", ["4.2.2", "4.3.1"]),
    ("TRIGGER", ["4.2.4", "4.3.3"]),
    ("REFERENCES", ["4.2.4", "4.3.3"]),
    ("EVENT", ["4.2.5.2", "4.3.5.2"]),
];

/// The privileges that a server lacks, given its `VERSION()` and `@@version_comment`. None if they name no release of OceanBase.
pub(super) fn unsupported_privileges(version: &str) -> Vec<&'static str> {
    let Some(release) = oceanbase_release(version) else {
        return Vec::new();
    };
    let series = usize::from(release >= release_numbers("4.3"));
    let lacked = NEWER_OCEANBASE_PRIVILEGES.into_iter().filter(|(_, since)| {
        since
            .get(series)
            .is_some_and(|since| release < release_numbers(since))
    });
    lacked.map(|(privilege, _)| privilege).collect()
}

#[cfg(test)]
mod tests {
    use super::unsupported_privileges;

    #[test]
    fn each_series_has_its_own_first_releases() {
        for (version, count) in [
            (
                "5.7.25 OceanBase 3.1.4 (r10000092022071511-b4bfa011) (Built Jul 15 2022)",
                6,
            ),
            ("5.7.25-OceanBase_CE-v4.2.1.8 OceanBase_CE 4.2.1.8", 6),
            ("5.7.25-OceanBase-v4.2.2.0", 3),
            ("5.7.25-OceanBase-v4.2.5.1", 1),
            ("5.7.25-OceanBase-v4.2.5.2", 0),
            ("5.7.25-OceanBase-v4.3.0.1", 6),
            ("5.7.25-OceanBase-v4.3.2.0", 3),
            ("5.7.25-OceanBase-v4.3.5.0", 1),
            ("5.7.25-OceanBase-v4.4.0.0", 0),
            ("5.7.25-OceanBase seekdb-v1.2.0.0", 0),
            ("5.7.25-OceanBase", 0),
            ("8.0.33 MySQL Community Server", 0),
        ] {
            assert_eq!(unsupported_privileges(version).len(), count, "{version}");
        }
        assert_eq!(unsupported_privileges("5.7.25-OceanBase-v4.2.4.0"), ["EVENT"]);
    }
}
