//! Removes a difference: from a definition, and by statements from the destination's table.

use oms_core::TableName;

use super::{Difference, Element, TablePart};
use crate::{
    CheckDefinition, ColumnDefinition, DefaultValue, DestinationTraits, Flavor, IndexKind, TableDefinition,
    definition::{column_clause, default_clause, index_clause, same_name},
    modify_column,
    syntax::identifier,
};

impl ColumnDefinition {
    /// Takes one part of another version of the column.
    pub(crate) fn take_part(&mut self, part: TablePart, new: Self) {
        match part {
            TablePart::Type
                if self.ty.is_character() == new.ty.is_character()
                    && self.ty.is_large() == new.ty.is_large() =>
            {
                self.ty = new.ty
            }
            // The default and the collation may not suit the other kind of type.
            TablePart::Type if self.ty.is_character() && new.ty.is_character() => {
                (self.ty, self.default) = (new.ty, new.default)
            }
            TablePart::Type => {
                *self = ColumnDefinition {
                    name: self.name.clone(),
                    nullable: self.nullable,
                    ..new
                }
            }
            TablePart::Collation => (self.charset, self.collation) = (new.charset, new.collation),
            TablePart::Nullability => self.nullable = new.nullable,
            TablePart::Generation => self.generated = new.generated,
            TablePart::Default => (self.default, self.on_update_now) = (new.default, new.on_update_now),
            TablePart::AutoIncrement => {
                (self.auto_increment, self.default) = (new.auto_increment, new.default)
            }
            _ => *self = new,
        }
        self.default
            .take_if(|default| *default == DefaultValue::Null && !self.nullable);
        if let Some(fraction) = self.ty.instant_fraction() {
            self.on_update_now = self.on_update_now.and(Some(fraction));
            if let Some(DefaultValue::Now(digits)) = &mut self.default {
                *digits = fraction;
            }
        }
    }
}

impl TableDefinition {
    /// Puts `new` in the place of `old`. Of a column that stays, only `part` changes.
    pub fn replace(&mut self, part: TablePart, old: Option<&Element>, new: Option<&Element>) {
        if let Some(Element::Column(new)) = new
            && let Some(column) = self.columns.iter_mut().find(|c| same_name(&c.name, &new.name))
        {
            column.take_part(part, ColumnDefinition::clone(new));
            return;
        }
        match old {
            Some(Element::Column(old)) => self.columns.retain(|c| !same_name(&c.name, &old.name)),
            Some(Element::Index(old)) => self.indexes.retain(|index| index != old),
            Some(Element::Check(old)) => self.checks.retain(|check| check != old),
            Some(Element::ForeignKey(old)) => self.foreign_keys.retain(|key| key != old),
            Some(Element::Partition(_)) | None => {}
        }
        match new.cloned() {
            Some(Element::Column(new)) => self.columns.push(*new),
            Some(Element::Index(new)) => self.indexes.push(new),
            Some(Element::Check(new)) => self.checks.push(new),
            Some(Element::ForeignKey(new)) => self.foreign_keys.push(new),
            Some(Element::Partition(_)) | None => {}
        }
    }
}

impl Difference {
    /// Gives `table` the wanted element, and returns the statements that do so at the destination. There are none for partitions,
    /// and none drop a check without a name.
    pub fn apply(
        &self,
        name: &TableName,
        table: &mut TableDefinition,
        destination: &DestinationTraits,
    ) -> Vec<String> {
        table.replace(self.part, self.existing.as_ref(), self.wanted.as_ref());
        let (flavor, mut clauses) = (destination.flavor, Vec::new());
        if let Some(((wanted, existing), column)) = self.columns().zip(table.column(self.name())) {
            // MySQL and OceanBase take other defaults only in a column's definition.
            let is_literal = !matches!(
                column.default,
                Some(DefaultValue::Now(_) | DefaultValue::Expression(_))
            ) && !column.ty.is_large();
            if self.part != TablePart::Default
                || !is_literal
                || wanted.on_update_now != existing.on_update_now
            {
                return vec![modify_column(name, column, destination)];
            }
            let default = column
                .default
                .as_ref()
                .or(column.nullable.then_some(&DefaultValue::Null));
            let action = default.map_or("DROP DEFAULT".to_owned(), |default| {
                format!("SET {}", default_clause(default))
            });
            return vec![format!(
                "ALTER TABLE {name} ALTER COLUMN {} {action}",
                identifier(&column.name)
            )];
        }
        if let Some(Element::Index(index)) = &self.existing {
            // Servers keep the only index of a foreign key.
            for key in table.foreign_keys.iter().filter(|key| index.serves(&key.columns)) {
                if !table
                    .indexes
                    .iter()
                    .any(|other| other.name != index.name && other.serves(&key.columns))
                {
                    clauses.push(format!(
                        "ADD KEY ({})",
                        Vec::from_iter(key.columns.iter().map(|c| identifier(c))).join(",")
                    ));
                }
            }
        }
        clauses.extend(
            self.existing
                .as_ref()
                .and_then(|existing| drop_clause(existing, flavor)),
        );
        clauses.extend(self.wanted.as_ref().and_then(|wanted| {
            Some(match wanted {
                Element::Column(column) => format!("ADD COLUMN {}", column_clause(column, flavor)),
                Element::Index(index) => format!("ADD {}", index_clause(index, flavor)),
                Element::Partition(_) => return None,
                constraint => format!("ADD {}", constraint.sql(self.part)),
            })
        }));
        // An AUTO_INCREMENT column cannot be without a key in between.
        if self.is_primary_key() {
            clauses = vec![clauses.join(", ")];
        }
        clauses
            .iter()
            .map(|clause| format!("ALTER TABLE {name} {clause}"))
            .collect()
    }

    /// Whether the difference concerns the primary key.
    pub fn is_primary_key(&self) -> bool {
        self.wanted
            .iter()
            .chain(&self.existing)
            .any(|e| matches!(e, Element::Index(index) if index.kind == IndexKind::Primary))
    }
}

fn drop_clause(element: &Element, flavor: Flavor) -> Option<String> {
    let kind = match element {
        Element::Index(index) if index.kind == IndexKind::Primary => {
            return Some("DROP PRIMARY KEY".to_owned());
        }
        Element::Partition(_) | Element::Check(CheckDefinition { name: None, .. }) => return None,
        Element::Column(_) => "COLUMN",
        Element::Index(_) => "INDEX",
        Element::ForeignKey(_) => "FOREIGN KEY",
        Element::Check(_) if flavor == Flavor::MariaDb => "CONSTRAINT",
        Element::Check(_) => "CHECK",
    };
    Some(format!("DROP {kind} {}", identifier(element.name())))
}
