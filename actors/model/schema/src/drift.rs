//! Compares a destination table's foreign keys, unique keys, checks and defaults with the source's present ones.
//!
//! Servers print one expression in different ways, and users change the destination on purpose. So a difference counts as a change
//! of the source only if the source's earlier definition, converted in the same way, differs too.

use crate::{
    CheckDefinition, ColumnDefinition, DataType, DefaultValue, DestinationTraits, Flavor, IndexDefinition,
    IndexKind, IndexPartKey, ReferenceAction, TableDefinition, TableName, ViewDefinition,
    definition::{check_clause, default_clause, index_clause},
    modify_column,
    syntax::{comparable, identifier},
};

/// The kind of a table's part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriftPart {
    /// A column's DEFAULT and ON UPDATE.
    Default,
    /// A check.
    Check,
    /// A unique key.
    Unique,
    /// A foreign key.
    ForeignKey,
}

impl DriftPart {
    /// Its name in the names of switchover items.
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Check => "check",
            Self::Unique => "unique",
            Self::ForeignKey => "foreign-key",
        }
    }
}

/// Which end has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriftOrigin {
    /// The source.
    Source,
    /// The destination.
    Destination,
    /// The source, and the destination's part is not recognizably the earlier one.
    Both,
    /// There is no earlier definition. Parts that only the destination has are not reported.
    Unknown,
}

/// One part of a table that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableDrift {
    /// Its kind.
    pub part: DriftPart,
    /// Its name, or its position among its kind if it has none.
    pub name: String,
    /// Which end has changed.
    pub origin: DriftOrigin,
    /// The source's current definition, as SQL; `None`: it has dropped the part.
    pub wanted: Option<String>,
    /// They make the destination's part the source's. Empty where its counterpart cannot be identified.
    pub statements: Vec<String>,
}

/// A key or check.
struct ComparedConstraint {
    name: String,
    /// Equal for constraints that have the same effect, however a server prints them.
    effect: String,
    /// Equal for versions of one constraint; empty: there is only the name to go by.
    subject: String,
    /// As after ADD.
    clause: String,
    /// The clauses of ALTER TABLE that drop it.
    dropping: Vec<String>,
}

impl ComparedConstraint {
    fn is_version_of(&self, other: &Self) -> bool {
        (!self.subject.is_empty() && self.subject == other.subject)
            || (!self.name.is_empty() && self.name.to_lowercase() == other.name.to_lowercase())
    }
}

/// How `existing` differs from `wanted`. `wanted` and `former` are the source's present and earlier definitions, converted.
pub fn table_drift(
    table: &TableName,
    (wanted, former): (&TableDefinition, Option<&TableDefinition>),
    existing: &TableDefinition,
    destination: &DestinationTraits,
) -> Vec<TableDrift> {
    let mut found: Vec<TableDrift> = wanted
        .columns
        .iter()
        .filter_map(|column| default_drift(table, (column, former), existing, destination))
        .collect();
    for part in [DriftPart::Check, DriftPart::Unique, DriftPart::ForeignKey] {
        let of = |definition: &TableDefinition| match part {
            DriftPart::Unique => unique_keys(definition, destination.flavor),
            DriftPart::ForeignKey => foreign_keys(definition, table),
            DriftPart::Check | DriftPart::Default => checks(definition, destination.flavor),
        };
        let earlier = former.map(of);
        found.extend(constraint_drift(
            table,
            part,
            (of(wanted).as_slice(), earlier.as_deref()),
            &of(existing),
        ));
    }
    found
}

fn constraint_drift(
    table: &TableName,
    part: DriftPart,
    (wanted, former): (&[ComparedConstraint], Option<&[ComparedConstraint]>),
    existing: &[ComparedConstraint],
) -> Vec<TableDrift> {
    let has =
        |list: &[ComparedConstraint], one: &ComparedConstraint| list.iter().any(|c| c.effect == one.effect);
    let alter = |clause: &String| format!("ALTER TABLE {table} {clause}");
    let name = |one: &ComparedConstraint, at: usize| match one.name.is_empty() {
        true => (at + 1).to_string(),
        false => one.name.clone(),
    };
    let (mut found, mut replaced) = (Vec::new(), Vec::<&ComparedConstraint>::new());
    for (at, one) in wanted.iter().enumerate() {
        // The effect of a check leaves out its parentheses.
        let is_regrouped = part == DriftPart::Check
            && former.is_some_and(|former| {
                let mut versions = former.iter().filter(|c| c.is_version_of(one));
                versions.any(|c| c.effect == one.effect && c.clause != one.clause)
            });
        if has(existing, one) && !is_regrouped {
            continue;
        }
        let counterpart = existing
            .iter()
            .find(|c| c.is_version_of(one) && (is_regrouped || !has(wanted, c)));
        // Only a foreign key is printed alike by all servers.
        let is_certain =
            part == DriftPart::ForeignKey || (counterpart.is_none() && existing.len() < wanted.len());
        let origin = match former {
            Some(former) if is_regrouped || !has(former, one) => match counterpart {
                Some(other) if !has(former, other) => DriftOrigin::Both,
                _ => DriftOrigin::Source,
            },
            _ if !is_certain => continue,
            Some(_) => DriftOrigin::Destination,
            None => DriftOrigin::Unknown,
        };
        let mut statements: Vec<String> = counterpart.iter().flat_map(|c| &c.dropping).map(alter).collect();
        statements.push(format!("ALTER TABLE {table} ADD {}", one.clause));
        replaced.extend(counterpart);
        found.push(TableDrift {
            part,
            name: name(one, at),
            origin,
            wanted: Some(one.clause.clone()),
            statements,
        });
    }
    let earlier = former.unwrap_or_default().iter().enumerate();
    for (at, one) in earlier.filter(|(_, one)| !has(wanted, one)) {
        let same = existing.iter().find(|c| c.effect == one.effect);
        let similar = || existing.iter().find(|c| c.is_version_of(one) && !has(wanted, c));
        let counterpart = same.or_else(similar);
        let is_settled = match counterpart {
            Some(other) => replaced.iter().any(|c| std::ptr::eq(*c, other)),
            // A check without a name may be there in other words.
            None => !one.name.is_empty() || existing.len() <= wanted.len(),
        };
        if is_settled {
            continue;
        }
        let statements: Vec<String> = counterpart.iter().flat_map(|c| &c.dropping).map(alter).collect();
        found.push(TableDrift {
            part,
            name: name(one, wanted.len() + at),
            origin: match same.is_some() && !statements.is_empty() {
                true => DriftOrigin::Source,
                false => DriftOrigin::Both,
            },
            wanted: None,
            statements,
        });
    }
    found
}

fn foreign_keys(definition: &TableDefinition, table: &TableName) -> Vec<ComparedConstraint> {
    let action = |action: Option<ReferenceAction>| match action {
        None | Some(ReferenceAction::NoAction) => ReferenceAction::Restrict.words(),
        Some(action) => action.words(),
    };
    let mut all = Vec::new();
    for key in &definition.foreign_keys {
        let database = key.database.as_deref().unwrap_or(&table.database);
        let subject = format!("{:?}", (&key.columns, database, &key.table, &key.referenced)).to_lowercase();
        all.push(ComparedConstraint {
            name: key.name.clone(),
            effect: format!("{subject} {} {}", action(key.on_delete), action(key.on_update)),
            subject,
            clause: key.to_string(),
            dropping: vec![format!("DROP FOREIGN KEY {}", identifier(&key.name))],
        });
    }
    all
}

fn unique_keys(definition: &TableDefinition, flavor: Flavor) -> Vec<ComparedConstraint> {
    let begins_with = |index: &IndexDefinition, columns: &[String]| {
        let parts = index.whole_columns().unwrap_or_default();
        parts.len() >= columns.len() && parts.iter().zip(columns).all(|(a, b)| a.eq_ignore_ascii_case(b))
    };
    let mut all = Vec::new();
    for index in definition.indexes.iter().filter(|i| i.kind == IndexKind::Unique) {
        let parts: Vec<_> = index
            .parts
            .iter()
            .map(|part| match &part.key {
                IndexPartKey::Column(name) => (name.to_lowercase(), part.prefix),
                IndexPartKey::Expression(text) => (comparable(text), None),
            })
            .collect();
        // Servers keep the only index of a foreign key.
        let mut dropping = Vec::new();
        for key in &definition.foreign_keys {
            let mut serving = definition.indexes.iter().filter(|i| begins_with(i, &key.columns));
            if serving.next() == Some(index) && serving.next().is_none() {
                let columns: Vec<String> = key.columns.iter().map(|c| identifier(c)).collect();
                dropping.push(format!("ADD KEY ({})", columns.join(",")));
            }
        }
        dropping.push(format!("DROP INDEX {}", identifier(&index.name)));
        all.push(ComparedConstraint {
            name: index.name.clone(),
            effect: format!("{parts:?}"),
            subject: String::new(),
            clause: index_clause(index, flavor),
            dropping,
        });
    }
    all
}

fn checks(definition: &TableDefinition, flavor: Flavor) -> Vec<ComparedConstraint> {
    let of_columns = definition.columns.iter().filter_map(|column| {
        Some(CheckDefinition {
            name: None,
            expression: column.check.clone()?,
            enforced: true,
        })
    });
    let word = match flavor {
        Flavor::MariaDb => "CONSTRAINT",
        Flavor::MySql | Flavor::OceanBase => "CHECK",
    };
    let all = definition.checks.iter().cloned().chain(of_columns);
    all.map(|check| ComparedConstraint {
        name: check.name.clone().unwrap_or_default(),
        effect: format!("{} {}", comparable(&check.expression), check.enforced),
        subject: String::new(),
        clause: check_clause(&check),
        dropping: Vec::from_iter(
            check
                .name
                .as_deref()
                .map(|n| format!("DROP {word} {}", identifier(n))),
        ),
    })
    .collect()
}

fn default_of(column: &ColumnDefinition) -> Option<&DefaultValue> {
    column.default.as_ref().filter(|default| match default {
        DefaultValue::Null => false,
        DefaultValue::Expression(text) => !text.eq_ignore_ascii_case("null"),
        _ => true,
    })
}

/// Whether two columns get the same value by default; `None`: that cannot be decided from how they are printed.
fn same_default(a: &ColumnDefinition, b: &ColumnDefinition) -> Option<bool> {
    use DefaultValue::{Expression, Number, Text};
    if a.on_update_now.is_some() != b.on_update_now.is_some() {
        return Some(false);
    }
    match (default_of(a), default_of(b)) {
        (x, y) if x == y => Some(true),
        (None, _) | (_, None) => Some(false),
        (Some(Text(x) | Number(x)), Some(Text(y) | Number(y))) if x == y => Some(true),
        (Some(Text(x) | Number(x)), Some(Text(y) | Number(y))) => match &a.ty {
            DataType::Integer { .. } | DataType::Decimal { .. } => {
                Some(x.parse::<f64>().ok()? == y.parse::<f64>().ok()?)
            }
            ty if ty.is_character() && !x.contains('?') && !y.contains('?') => {
                Some(x.trim_end() == y.trim_end())
            }
            _ => None,
        },
        (Some(Expression(x)), Some(Expression(y))) if comparable(x) == comparable(y) => Some(true),
        _ => None,
    }
}

fn default_drift(
    table: &TableName,
    (column, former): (&ColumnDefinition, Option<&TableDefinition>),
    existing: &TableDefinition,
    destination: &DestinationTraits,
) -> Option<TableDrift> {
    let there = existing.column(&column.name)?;
    let is_computed = |c: &ColumnDefinition| c.generated.is_some() || c.auto_increment;
    let same = same_default(column, there);
    if is_computed(column) || is_computed(there) || same == Some(true) {
        return None;
    }
    let origin = match former.and_then(|former| former.column(&column.name)) {
        Some(old) if (default_of(old), old.on_update_now) != (default_of(column), column.on_update_now) => {
            match same_default(old, there) {
                Some(false) => DriftOrigin::Both,
                _ => DriftOrigin::Source,
            }
        }
        _ if same.is_none() => return None,
        Some(_) => DriftOrigin::Destination,
        None if default_of(column).is_some() => DriftOrigin::Unknown,
        None => return None,
    };
    let default = default_of(column)
        .cloned()
        .or(there.nullable.then_some(DefaultValue::Null));
    let clause = default.as_ref().map(default_clause);
    let is_literal = !matches!(default, Some(DefaultValue::Now(_) | DefaultValue::Expression(_)));
    let statement = match is_literal && !there.ty.is_large() && column.on_update_now == there.on_update_now {
        true => {
            let action = clause
                .as_ref()
                .map_or("DROP DEFAULT".to_owned(), |c| format!("SET {c}"));
            format!(
                "ALTER TABLE {table} ALTER COLUMN {} {action}",
                identifier(&there.name)
            )
        }
        // MySQL and OceanBase take these only in a column's definition.
        false => {
            let changed = ColumnDefinition {
                default,
                on_update_now: column.on_update_now,
                ..there.clone()
            };
            modify_column(table, &changed, destination)
        }
    };
    Some(TableDrift {
        part: DriftPart::Default,
        name: column.name.clone(),
        origin,
        wanted: clause,
        statements: vec![statement],
    })
}

impl ViewDefinition {
    /// Whether both have the same query, but for what servers print in different ways. False does not prove that they differ.
    pub fn has_query_of(&self, other: &Self) -> bool {
        self.check == other.check && comparable(&self.body) == comparable(&other.body)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        DriftOrigin::{Both, Destination, Source, Unknown},
        *,
    };

    /// The origin and the clauses of ALTER TABLE of each difference. The arguments are what follows the column `a`.
    fn drift(wanted: &str, former: Option<&str>, existing: &str) -> Vec<(DriftOrigin, String)> {
        let of = |rest: &str| TableDefinition::parse(&format!("CREATE TABLE `t` (`a` int {rest})")).unwrap();
        let traits = DestinationTraits::new(Flavor::MySql, Default::default(), Default::default());
        let (table, former) = (TableName::new("d", "t"), former.map(of));
        let found = table_drift(&table, (&of(wanted), former.as_ref()), &of(existing), &traits);
        let shown = |d: TableDrift| {
            (
                d.origin,
                d.statements.join("; ").replace("ALTER TABLE `d`.`t` ", ""),
            )
        };
        found.into_iter().map(shown).collect()
    }

    #[track_caller]
    fn assert_one(found: &[(DriftOrigin, String)], origin: DriftOrigin, clauses: &str) {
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
        assert_one(&drift(&new, None, &old), Unknown, &replace);
        assert_one(&drift(&new, Some(&new), ""), Destination, add);
        assert_one(&drift("", Some(&old), &old), Source, "DROP FOREIGN KEY `f`");
        assert!(drift("", Some(""), &old).is_empty(), "the user added it");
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
        assert_one(&drift(&new, Some(&old), &printed), Both, replace);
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
        assert!(
            drift("", None, "DEFAULT '1'").is_empty(),
            "the source may be unable to have it"
        );
    }
}
