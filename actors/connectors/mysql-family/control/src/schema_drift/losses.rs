//! Selects the conversion notes that change the behaviour of an application's statements, as opposed to types, collations and storage.

use oms_schema::{ConversionNote, Loss, TableDefinition};

/// The one item for all deferrable foreign keys. Frameworks declare every key so.
pub(super) const DEFERRED_FOREIGN_KEYS: &str = "deferred-foreign-keys";
/// A behaviour of the source that a converted table or view lacks.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LostBehaviour {
    pub(super) loss: Loss,
    /// The kind of loss, as it appears in the item's name.
    pub(super) kind: &'static str,
    /// The column, key or other part; empty for the table or view.
    pub(super) part: String,
}

impl LostBehaviour {
    pub(super) fn from_note(note: &ConversionNote) -> Option<Self> {
        let (loss, (_, quoted)) = (note.loss?, note.object.split_once(" `").unwrap_or_default());
        let kind = match loss {
            Loss::Default => "default",
            Loss::Generated => "generated",
            Loss::CaseInsensitive => "case-insensitive",
            Loss::Accents => "accents",
            Loss::Deferrable => "deferrable",
            Loss::Unique | Loss::EqualNulls => "unique",
            Loss::Check => "check",
            Loss::ForeignKey => "foreign-key",
            Loss::DeferredForeignKey => DEFERRED_FOREIGN_KEYS,
            Loss::MatchFull => "match-full",
            Loss::RowSecurity => "row-security",
            Loss::Expiry => "expiry",
            Loss::Policy => "policy",
            Loss::Rule => "rule",
            Loss::View => "view",
            Loss::ViewResult => "view-result",
            Loss::ViewSecurity => "view-security",
            Loss::TextLength | Loss::FillTime => return None,
        };
        let part = quoted.strip_suffix('`').unwrap_or(quoted).replace("``", "`");
        Some(Self { loss, kind, part })
    }

    /// Whether the destination's table has such a part nevertheless, from the user or because it was the source once.
    pub(super) fn is_made_up_for(&self, table: &TableDefinition) -> bool {
        let is_named = |name: &str| name.eq_ignore_ascii_case(&self.part);
        let column = table.column(&self.part);
        match self.loss {
            Loss::Default => column.is_some_and(|c| {
                c.auto_increment
                    || c.default
                        .as_ref()
                        .is_some_and(|d| *d != oms_schema::DefaultValue::Null)
            }),
            Loss::Generated => column.is_some_and(|c| c.generated.is_some()),
            Loss::CaseInsensitive => {
                column.is_some_and(|c| c.collation.as_ref().is_some_and(|c| c.ends_with("_ci")))
            }
            Loss::Check => table
                .checks
                .iter()
                .any(|c| c.name.as_deref().is_some_and(is_named)),
            Loss::ForeignKey => table.foreign_keys.iter().any(|key| is_named(&key.name)),
            Loss::Unique => table.indexes.iter().any(|i| i.is_unique() && is_named(&i.name)),
            _ => false,
        }
    }
}

/// A note as an item's error.
pub(super) fn describe_loss(note: &ConversionNote) -> String {
    format!("{}: {} ({})", note.object, note.what, note.from)
}

#[cfg(test)]
mod tests {
    use oms_schema::{ConvertOptions, DestinationTraits, Flavor, SourceTraits, convert_table};

    use super::*;

    #[test]
    fn a_lost_default_is_a_loss_and_a_collation_is_not() {
        let table = "CREATE TABLE `t` (`id` int NOT NULL, `no``te` text NOT NULL DEFAULT (_utf8mb4'x'), PRIMARY KEY (`id`)) \
                     DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci";
        let source = SourceTraits {
            flavor: Flavor::MySql,
            default_collations: Default::default(),
            logged_generated: Vec::new(),
        };
        let collation = "utf8mb4_general_ci".to_owned();
        let defaults = [("utf8mb4".to_owned(), collation.clone())].into();
        let destination = DestinationTraits::new(Flavor::OceanBase, defaults, [collation].into());
        let table = TableDefinition::parse(table).unwrap();
        let notes = convert_table(&table, "d", &source, &destination, &ConvertOptions::default()).notes;
        let losses: Vec<LostBehaviour> = notes.iter().filter_map(LostBehaviour::from_note).collect();
        let wanted = LostBehaviour {
            loss: Loss::Default,
            kind: "default",
            part: "no`te".to_owned(),
        };
        assert!(wanted.is_made_up_for(&table));
        assert_eq!(losses, [wanted], "{notes:?}");

        // The item `emulations` stands for all defaults that triggers keep.
        let options = ConvertOptions {
            keeps_behaviour: true,
            switches_over: true,
            ..ConvertOptions::default()
        };
        for nullable in [false, true] {
            let mut table = table.clone();
            table.columns[1].nullable = nullable;
            let notes = convert_table(&table, "d", &source, &destination, &options).notes;
            assert_eq!(notes.iter().find_map(LostBehaviour::from_note), None);
        }
    }
}
