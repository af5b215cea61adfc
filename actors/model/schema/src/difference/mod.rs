//! Compares the table that a destination should have with the one that it has. Schema migration, replication, recopy,
//! verification and the switchover filter the result.
//!
//! Users change the destination on purpose, so [`drift`] takes a third definition: the baseline, which omsnode last gave it.
//! All definitions must be [explicit](TableDefinition::explicit).

mod alteration;
pub(crate) mod capacity;
mod element;
mod statements;

use std::fmt;

use self::element::{elements, row_type};
use crate::{ColumnDefinition, Equivalence, TableDefinition, definition::same_name};

pub use alteration::{AlterRequest, AlterScope, ChangeStage, ColumnHistory, PlannedChange};
pub use capacity::holds;
pub use element::Element;

/// The part of a table that differs, in the order in which parts are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TablePart {
    /// A column exists at one end only.
    Column,
    /// A column's type.
    Type,
    /// A column's character set or collation.
    Collation,
    /// NULL or NOT NULL.
    Nullability,
    /// A column's GENERATED clause.
    Generation,
    /// A column's DEFAULT and ON UPDATE.
    Default,
    /// A check.
    Check,
    /// The primary key or a unique key.
    Unique,
    /// Any other index.
    Index,
    /// AUTO_INCREMENT.
    AutoIncrement,
    /// A foreign key.
    ForeignKey,
    /// A partition exists at one end only.
    Partition,
}

const COLUMN_PARTS: [TablePart; 6] = [
    TablePart::Type,
    TablePart::Collation,
    TablePart::Nullability,
    TablePart::Generation,
    TablePart::Default,
    TablePart::AutoIncrement,
];

/// The end that has changed since the baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeOrigin {
    /// The source.
    Source,
    /// The destination, so its element is the user's.
    Destination,
    /// Both.
    Both,
    /// The source, and whether the destination's expression is still the baseline's is unknown.
    Unproven,
    /// The table or the column has no baseline.
    NoBaseline,
}

/// One part of a table that is not known to be equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The part.
    pub part: TablePart,
    /// The element that the destination should have.
    pub wanted: Option<Element>,
    /// The element that it has.
    pub existing: Option<Element>,
    /// The element of the baseline, if the source has changed it.
    pub former: Option<Element>,
    /// False if a server may only print it otherwise.
    pub is_certain: bool,
    /// The end that has changed.
    pub origin: ChangeOrigin,
}

impl Difference {
    fn new(part: TablePart, wanted: Option<Element>, existing: Option<Element>) -> Self {
        let is_certain = wanted
            .as_ref()
            .zip(existing.as_ref())
            .is_none_or(|(a, b)| a.compare(b, part) == Equivalence::Different);
        Self {
            part,
            wanted,
            existing,
            former: None,
            is_certain,
            origin: ChangeOrigin::NoBaseline,
        }
    }

    /// The name of the column, constraint or index.
    pub fn name(&self) -> &str {
        self.wanted
            .as_ref()
            .or(self.existing.as_ref())
            .map_or("", Element::name)
    }

    /// Describes the change that removes it.
    pub fn change(&self) -> String {
        match [&self.existing, &self.wanted].map(|element| {
            element
                .as_ref()
                .map(|e| format!("`{}` ({})", e.name(), e.sql(self.part)))
        }) {
            [Some(before), Some(after)] => format!("{before} became {after}"),
            [Some(before), None] => format!("{before} was dropped"),
            [None, after] => format!("{} was added", after.unwrap_or_default()),
        }
    }

    /// The wanted and the existing column, if a part of it differs.
    pub fn columns(&self) -> Option<(&ColumnDefinition, &ColumnDefinition)> {
        self.wanted
            .as_ref()?
            .column()
            .zip(self.existing.as_ref()?.column())
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name();
        match [&self.wanted, &self.existing].map(|element| element.as_ref().map(|e| e.sql(self.part))) {
            [Some(wanted), Some(existing)] => write!(f, "`{name}`: {existing} instead of {wanted}"),
            [Some(wanted), None] => write!(f, "`{name}`: is missing ({wanted})"),
            [None, existing] => write!(
                f,
                "`{name}`: is only at the destination ({})",
                existing.unwrap_or_default()
            ),
        }
    }
}

impl ColumnDefinition {
    /// Whether the column's type holds every value of the other's.
    pub fn holds(&self, other: &Self) -> bool {
        let ty = |column: &Self| row_type(column, column.charset.as_deref().unwrap_or_default());
        ty(other)
            .zip(ty(self))
            .is_some_and(|(from, to)| holds(&from, &to))
    }
}

impl TableDefinition {
    /// Whether the visible columns that both have are in the same order.
    pub fn has_column_order_of(&self, other: &Self) -> bool {
        self.columns
            .iter()
            .filter(|column| !column.invisible)
            .filter_map(|column| {
                other
                    .columns
                    .iter()
                    .position(|c| same_name(&c.name, &column.name))
            })
            .is_sorted()
    }
}

/// Lists how `existing` differs from `wanted`, apart from the order of columns, comments and storage options.
pub fn differences(wanted: &TableDefinition, existing: &TableDefinition) -> Vec<Difference> {
    let mut found = Vec::new();
    for (ours, theirs) in wanted
        .columns
        .iter()
        .filter_map(|c| Some((Element::from(c), Element::from(existing.column(&c.name)?))))
    {
        let parts = COLUMN_PARTS
            .into_iter()
            .filter(|part| ours.compare(&theirs, *part) != Equivalence::Equal);
        found.extend(parts.map(|part| Difference::new(part, Some(ours.clone()), Some(theirs.clone()))));
    }
    let (wanted, existing) = (elements(wanted), elements(existing));
    let unmatched = |ours: &[Element], theirs: &[Element]| -> Vec<Element> {
        ours.iter()
            .filter(|a| {
                theirs
                    .iter()
                    .all(|b| a.compare(b, a.part()) != Equivalence::Equal)
            })
            .cloned()
            .collect()
    };
    let mut extra = unmatched(&existing, &wanted);
    for missing in unmatched(&wanted, &existing) {
        // The destination names a check that has no name, and may print it in other words.
        let is_reprint = |other: &Element| {
            missing.name().is_empty()
                && missing.compare(other, missing.part()) == Equivalence::Unknown
                && !wanted.iter().any(|w| w.is_version_of(other))
        };
        let counterpart = extra
            .iter()
            .position(|other| missing.is_version_of(other) || is_reprint(other))
            .map(|at| extra.remove(at));
        let part = counterpart
            .iter()
            .map(Element::part)
            .fold(missing.part(), Ord::min);
        found.push(Difference::new(part, Some(missing), counterpart));
    }
    found.extend(
        extra
            .into_iter()
            .map(|extra| Difference::new(extra.part(), None, Some(extra))),
    );
    found.sort_by_key(|difference| difference.part);
    found
}

/// [`differences`] with their origins. An uncertain one is listed only if the source has changed it.
pub fn drift(
    wanted: &TableDefinition,
    baseline: Option<&TableDefinition>,
    existing: &TableDefinition,
) -> Vec<Difference> {
    let mut found = differences(wanted, existing);
    if let Some(baseline) = baseline {
        let changes = differences(wanted, baseline);
        for difference in &mut found {
            (difference.origin, difference.former) = origin(difference, &changes, baseline);
        }
    }
    found.retain(|d| {
        d.is_certain || !matches!(d.origin, ChangeOrigin::Destination | ChangeOrigin::NoBaseline)
    });
    found
}

/// The origin of a difference and the baseline's element, by the source's `changes` since the baseline.
fn origin(
    difference: &Difference,
    changes: &[Difference],
    baseline: &TableDefinition,
) -> (ChangeOrigin, Option<Element>) {
    let Difference {
        part,
        wanted,
        existing,
        ..
    } = difference;
    if difference.columns().is_some() && baseline.column(difference.name()).is_none() {
        return (ChangeOrigin::NoBaseline, existing.clone());
    }
    let is_cause = |change: &&Difference| match (wanted, existing, &change.existing) {
        (Some(_), ..) => {
            change.wanted == *wanted
                && (change.part == *part || difference.columns().is_none() && change.columns().is_none())
        }
        (None, Some(existing), Some(former)) => match former.compare(existing, *part) {
            Equivalence::Equal if *part != TablePart::Index => true,
            Equivalence::Unknown if former.name().is_empty() => true,
            _ => former.is_version_of(existing),
        },
        _ => false,
    };
    let Some(change) = changes.iter().find(is_cause) else {
        return (ChangeOrigin::Destination, None);
    };
    let origin = match (&change.existing, existing) {
        (_, None) => ChangeOrigin::Source,
        (Some(former), Some(existing)) => match former.compare(existing, *part) {
            Equivalence::Equal => ChangeOrigin::Source,
            Equivalence::Unknown => ChangeOrigin::Unproven,
            Equivalence::Different => ChangeOrigin::Both,
        },
        (None, Some(_)) if difference.is_certain => ChangeOrigin::Both,
        (None, Some(_)) => ChangeOrigin::Unproven,
    };
    (origin, change.existing.clone())
}

#[cfg(test)]
mod tests {
    use super::{
        ChangeOrigin::{Both, Destination, NoBaseline, Source, Unproven},
        *,
    };

    use crate::{DestinationTraits, Flavor, TableName};

    /// The origin and the clauses of ALTER TABLE of each difference. The arguments are what follows the column `a`.
    fn drift(wanted: &str, former: Option<&str>, existing: &str) -> Vec<(ChangeOrigin, String)> {
        let of = |rest: &str| TableDefinition::parse(&format!("CREATE TABLE `t` (`a` int {rest})")).unwrap();
        let traits = DestinationTraits::new(Flavor::MySql, Default::default(), Default::default());
        let (table, former) = (TableName::new("d", "t"), former.map(of));
        let found = super::drift(&of(wanted), former.as_ref(), &of(existing));
        let shown = |d: Difference| {
            (
                d.origin,
                d.apply(&table, &mut of(existing), &traits)
                    .join("; ")
                    .replace("ALTER TABLE `d`.`t` ", ""),
            )
        };
        found.into_iter().map(shown).collect()
    }

    #[track_caller]
    fn assert_one(found: &[(ChangeOrigin, String)], origin: ChangeOrigin, clauses: &str) {
        assert_eq!(found, [(origin, clauses.to_owned())]);
    }

    #[test]
    fn a_foreign_key_is_known_by_its_columns() {
        let key = |name: &str, action: &str| {
            format!(", CONSTRAINT `{name}` FOREIGN KEY (`a`) REFERENCES `p` (`id`) ON DELETE {action}")
        };
        let (old, new) = (key("f", "CASCADE"), key("g", "SET NULL"));
        let add = "ADD CONSTRAINT `g` FOREIGN KEY (`a`) REFERENCES `p` (`id`) ON DELETE SET NULL";
        let replace = format!("DROP FOREIGN KEY `f`; {add}");
        assert_one(&drift(&new, Some(&old), &old), Source, &replace);
        assert_one(&drift(&new, Some(&old), &key("f", "RESTRICT")), Both, &replace);
        assert_one(&drift(&new, None, &old), NoBaseline, &replace);
        assert_one(&drift(&new, Some(&new), ""), Destination, add);
        assert_one(&drift("", Some(&old), &old), Source, "DROP FOREIGN KEY `f`");
        assert_one(&drift("", Some(""), &old), Destination, "DROP FOREIGN KEY `f`");
        assert!(drift(&key("f", "NO ACTION"), None, &key("x", "RESTRICT")).is_empty());
    }

    #[test]
    fn another_print_of_a_check_is_no_change() {
        let check = |condition: &str| format!(", CONSTRAINT `c` CHECK ({condition})");
        let (old, printed, new) = (check("not (`a` < 1)"), check("`a` >= 1"), check("`a` > 5"));
        assert!(drift(&old, Some(&old), &printed).is_empty());
        assert!(drift(&old, None, &printed).is_empty());
        let replace = "DROP CHECK `c`; ADD CONSTRAINT `c` CHECK (`a` > 5)";
        assert_one(&drift(&new, Some(&old), &old), Source, replace);
        assert_one(&drift(&new, Some(&old), &printed), Unproven, replace);
        let (left, right) = (check("(`a` + 1) * 2 > 0"), check("`a` + (1 * 2) > 0"));
        assert_eq!(drift(&right, Some(&left), &left).len(), 1);
    }

    #[test]
    fn a_foreign_key_keeps_an_index_when_its_unique_key_goes() {
        let key = ", CONSTRAINT `f` FOREIGN KEY (`a`) REFERENCES `p` (`id`)";
        let old = format!(", UNIQUE KEY `u` (`a`){key}");
        assert_one(
            &drift(key, Some(&old), &old),
            Source,
            "ADD KEY (`a`); DROP INDEX `u`",
        );
        assert_one(&drift(&old, Some(key), key), Source, "ADD UNIQUE KEY `u` (`a`)");
    }

    #[test]
    fn defaults_follow_the_source_only() {
        let set = "ALTER COLUMN `a` SET DEFAULT 2";
        assert_one(&drift("DEFAULT 2", Some("DEFAULT 1"), "DEFAULT '1'"), Source, set);
        assert_one(&drift("DEFAULT 2", Some("DEFAULT 1"), "DEFAULT '7'"), Both, set);
        assert_one(
            &drift("DEFAULT 2", Some("DEFAULT 2"), "DEFAULT '7'"),
            Destination,
            set,
        );
        assert_one(
            &drift("", Some("DEFAULT 1"), "DEFAULT '1'"),
            Source,
            "ALTER COLUMN `a` SET DEFAULT NULL",
        );
        assert!(drift("DEFAULT 2", Some("DEFAULT 1"), "DEFAULT '2'").is_empty());
        assert_eq!(drift("", None, "DEFAULT '1'")[0].0, NoBaseline);
    }

    #[test]
    fn differences_are_named() {
        let of = |parts: &str| TableDefinition::parse(&format!("CREATE TABLE `t` ({parts})")).unwrap();
        let wanted = of("`a` int NOT NULL, `b` bigint, UNIQUE KEY `k` (`a`)");
        let found = differences(&wanted, &of("`A` bigint, `c` bigint, UNIQUE KEY `k` (`c`)"));
        assert_eq!(
            Vec::from_iter(found.iter().map(ToString::to_string)),
            [
                "`b`: is missing (bigint)",
                "`c`: is only at the destination (bigint)",
                "`a`: bigint instead of int",
                "`a`: NULL instead of NOT NULL",
                "`k`: UNIQUE KEY `k` (`c`) instead of UNIQUE KEY `k` (`a`)"
            ]
        );
        let swapped = of("`b` bigint, `a` int NOT NULL, UNIQUE KEY `x` (`a`)");
        assert!(differences(&wanted, &swapped).is_empty() && !wanted.has_column_order_of(&swapped));
    }
}
