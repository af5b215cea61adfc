//! Helper methods on project specs that several crates use.

use prost_types::Timestamp;

use crate::v1::{
    BadValuePolicy, ConflictOptions, ConflictWinner, DatabaseSelection, DdlSynchronization, KafkaOptions,
    ProjectSpec, TableErrorPolicy,
};

/// The zone of `shareplex`'s times unless another is chosen.
pub const SHAREPLEX_ZONE: &str = "+08:00";

/// The keys of the switches that are on unless a spec sets them to false.
pub const ON_BY_DEFAULT: [&str; 2] = ["kafka.split_key_change", "rocketmq.split_key_change"];

impl DatabaseSelection {
    /// Whether the selection selects every table that is not excluded, including tables that are created later.
    pub fn is_whole(&self) -> bool {
        self.all_tables || self.tables.is_empty()
    }
}

impl ConflictOptions {
    /// Whether any table has counters.
    pub fn has_counters(&self) -> bool {
        self.tables.iter().any(|table| !table.counters.is_empty())
    }

    /// Whether a rule needs commit times or single increments, which net changes lack.
    pub fn needs_transactions(&self) -> bool {
        let mut winners = self
            .tables
            .iter()
            .map(|table| table.winner())
            .chain([self.winner()]);
        self.has_counters() || winners.any(|winner| winner == ConflictWinner::LastWriter)
    }
}

impl ProjectSpec {
    /// Whether columns are added and dropped at the destination as they are at a source that logs no DDL.
    pub fn follows_columns(&self) -> bool {
        self.incremental
            .is_some_and(|i| i.ddl() == DdlSynchronization::Columns)
    }

    /// Adds the columns that `values.large_objects` lacks. Without any, the section is not created.
    pub fn add_large_objects(&mut self, columns: &[String]) {
        for column in columns {
            let named = &mut self.values.get_or_insert_default().large_objects;
            if !named.contains(column) {
                named.push(column.clone());
            }
        }
    }

    /// Whether DDL of the source is replicated.
    pub fn replicates_ddl(&self) -> bool {
        self.incremental
            .is_some_and(|i| i.ddl() == DdlSynchronization::Follow)
    }

    /// Whether an error of one table parks that table instead of stopping the project.
    pub fn parks_tables(&self) -> bool {
        self.incremental
            .is_some_and(|i| i.on_table_error() == TableErrorPolicy::Park)
    }

    /// Whether a change with a value that the destination cannot hold is skipped and recorded.
    pub fn skips_bad_values(&self) -> bool {
        self.incremental
            .is_some_and(|i| i.on_bad_value() == BadValuePolicy::Skip)
    }

    /// Whether omsnode's writes are recorded in a journal, so that a reverse project can run at the same time.
    pub fn is_bidirectional(&self) -> bool {
        self.incremental.is_some_and(|i| i.both_ways)
    }

    /// Whether rows and changes become messages of a queue.
    pub fn publishes(&self) -> bool {
        self.kafka.is_some() || self.rocketmq.is_some()
    }
}

impl KafkaOptions {
    /// Whether an update that changes the key of its message is sent as a delete and an insert.
    pub fn splits_key_changes(&self) -> bool {
        self.split_key_change.unwrap_or(true)
    }

    /// The zone of `shareplex`'s times in seconds east of UTC; +08:00 unless another is chosen, `None` if that is no zone.
    pub fn shareplex_zone_seconds(&self) -> Option<i32> {
        let zone = self.shareplex_zone.trim();
        let zone = if zone.is_empty() { SHAREPLEX_ZONE } else { zone };
        // When the epoch began by that zone's clocks.
        let began: Timestamp = format!("1970-01-01T00:00:00{zone}").parse().ok()?;
        i32::try_from(-began.seconds).ok().filter(|_| began.nanos == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_key_is_split_unless_the_spec_says_false() {
        use prost::Message as _;

        // Field 6, as every release writes it.
        for (stored, splits, level) in [(&[][..], true, 1), (&[0x30, 1], true, 1), (&[0x30, 0], false, 12)] {
            let options = KafkaOptions::decode(stored).unwrap();

            assert_eq!(options.splits_key_changes(), splits);
            assert_eq!(options.feature_level(), level);
            assert_eq!(options.encode_to_vec(), stored);
        }
    }

    #[test]
    fn zones_are_read_as_people_write_them() {
        let seconds = |zone: &str| {
            let options = KafkaOptions {
                shareplex_zone: zone.to_owned(),
                ..Default::default()
            };
            options.shareplex_zone_seconds()
        };
        for (zone, hours) in [("", 8.0), ("+08:00", 8.0), ("Z", 0.0), ("-05:30", -5.5)] {
            assert_eq!(seconds(zone), Some((hours * 3_600.0) as i32), "{zone}");
        }
        for zone in ["Asia/Shanghai", "8", "+0x:00", ".5Z"] {
            assert_eq!(seconds(zone), None, "{zone}");
        }
    }
}
