//! Derives from a table definition the `TableSchema` that is used to read and write rows.

use oms_core::{
    Cascade, CascadeAction, Column, ColumnDeclaration, ColumnDefault, Failure, Key, KeyPart, TableName,
    TableSchema, codes,
};

use super::{
    ColumnDefinition, DataType, DefaultValue, IndexKind, IndexPartKey, ReferenceAction, TableDefinition,
    column::GeneratedColumn,
    index::{IndexDefinition, IndexPart},
};

impl TableDefinition {
    /// Character set and collation that character columns of this table have when they say nothing.
    pub fn effective_charset(&self, default_collation: &dyn Fn(&str) -> String) -> (String, String) {
        let options = &self.options;
        pair(
            options.charset.as_deref(),
            options.collation.as_deref(),
            default_collation,
        )
        .unwrap_or_else(|| ("utf8mb4".to_owned(), default_collation("utf8mb4")))
    }

    /// Character set and collation of a column of this table.
    pub fn column_charset(
        &self,
        column: &ColumnDefinition,
        default_collation: &dyn Fn(&str) -> String,
    ) -> (String, String) {
        pair(
            column.charset.as_deref(),
            column.collation.as_deref(),
            default_collation,
        )
        .unwrap_or_else(|| self.effective_charset(default_collation))
    }

    /// The table as moving rows sees it, under a name. Estimates are zero.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0002` for a column whose type no row can carry.
    pub fn to_schema(
        &self,
        name: TableName,
        default_collation: &dyn Fn(&str) -> String,
    ) -> Result<TableSchema, Failure> {
        let mut columns = Vec::with_capacity(self.columns.len());
        for column in &self.columns {
            let (charset, collation) = self.column_charset(column, default_collation);
            let Some(ty) = column.ty.to_column_type(&charset, &collation) else {
                let detail = format!("{name}: column {:?} is {}", column.name, column.ty);
                return Err(Failure::new(codes::schema::TYPE_NOT_SUPPORTED, detail));
            };
            columns.push(Column {
                name: column.name.clone(),
                ty,
                nullable: column.nullable,
                generated: column.generated.as_ref().map(|g| g.kept),
                invisible: column.invisible,
                declared: declaration(column),
            });
        }
        let position = |wanted: &str| {
            let lower = wanted.to_lowercase();
            self.columns.iter().position(|c| c.name.to_lowercase() == lower)
        };
        let mut keys: Vec<Key> = self
            .indexes
            .iter()
            .filter(|index| index.is_unique())
            .map(|index| Key {
                name: match index.kind {
                    IndexKind::Primary => "PRIMARY".to_owned(),
                    _ => index.name.clone(),
                },
                primary: index.kind == IndexKind::Primary,
                parts: index
                    .parts
                    .iter()
                    .map(|part| KeyPart {
                        column: match &part.key {
                            IndexPartKey::Column(name) => position(name),
                            IndexPartKey::Expression(_) => None,
                        },
                        prefix: part.prefix,
                    })
                    .collect(),
            })
            .collect();
        keys.sort_by_key(|key| !key.primary);
        Ok(TableSchema {
            cascades: self.cascades(&name.database),
            name,
            engine: self.options.engine.clone().unwrap_or_default(),
            columns: columns.into(),
            keys,
            estimated_rows: 0,
            estimated_bytes: 0,
        })
    }

    /// The foreign keys that change rows of this table, which lies in that database.
    fn cascades(&self, database: &str) -> Vec<Cascade> {
        let action = |written: Option<ReferenceAction>| match written? {
            ReferenceAction::Cascade => Some(CascadeAction::Cascade),
            ReferenceAction::SetNull => Some(CascadeAction::SetNull),
            // InnoDB takes SET DEFAULT for RESTRICT.
            ReferenceAction::Restrict | ReferenceAction::NoAction | ReferenceAction::SetDefault => None,
        };
        let keys = self.foreign_keys.iter().map(|key| Cascade {
            name: key.name.clone(),
            columns: key.columns.clone(),
            parent: TableName::new(key.database.as_deref().unwrap_or(database), &key.table),
            parent_columns: key.referenced.clone(),
            on_delete: action(key.on_delete),
            on_update: action(key.on_update),
        });
        keys.filter(|key| key.on_delete.or(key.on_update).is_some())
            .collect()
    }
}

fn declaration(column: &ColumnDefinition) -> ColumnDeclaration {
    ColumnDeclaration {
        default: match &column.default {
            Some(DefaultValue::Text(text) | DefaultValue::Number(text)) => {
                Some(ColumnDefault::Literal(text.clone()))
            }
            Some(DefaultValue::Bits(literal)) => ColumnDefault::from_bit_literal(literal),
            Some(DefaultValue::Now(_)) => Some(ColumnDefault::Now),
            Some(DefaultValue::Null | DefaultValue::Expression(_)) | None => None,
        },
        scaled_float: matches!(
            column.ty,
            DataType::Real {
                double: false,
                digits: Some(_),
                ..
            }
        ),
        ..ColumnDeclaration::default()
    }
}

/// Resolves CHARACTER SET and COLLATE to a pair; `None` if neither is written.
fn pair(
    charset: Option<&str>,
    collation: Option<&str>,
    default_collation: &dyn Fn(&str) -> String,
) -> Option<(String, String)> {
    match (charset, collation) {
        (Some(charset), Some(collation)) => Some((charset.to_owned(), collation.to_owned())),
        (Some(charset), None) => Some((charset.to_owned(), default_collation(charset))),
        (None, Some(collation)) => {
            let charset = collation.split('_').next().unwrap_or(collation);
            // MariaDB's `uca1400_…` may stand without its character set.
            let charset = if charset == "uca1400" { "utf8mb4" } else { charset };
            Some((charset.to_owned(), collation.to_owned()))
        }
        (None, None) => None,
    }
}

impl TableDefinition {
    /// The table with the character sets of its columns and the databases of its foreign keys written out.
    pub fn explicit(&self, database: &str, default_collation: &dyn Fn(&str) -> String) -> Self {
        let mut table = self.clone();
        for column in table.columns.iter_mut().filter(|c| c.ty.is_character()) {
            let (charset, collation) = self.column_charset(column, default_collation);
            (column.charset, column.collation) = (Some(charset), Some(collation));
        }
        for key in &mut table.foreign_keys {
            key.database.get_or_insert_with(|| database.to_owned());
        }
        table
    }

    /// The columns and unique keys that a catalog lists. Expressions are empty.
    pub fn from_schema(schema: &TableSchema) -> Self {
        let column = |column: &Column| ColumnDefinition {
            charset: column.ty.charset().map(str::to_owned),
            collation: column.ty.collation().map(str::to_owned),
            nullable: column.nullable,
            invisible: column.invisible,
            generated: column.generated.map(|kept| GeneratedColumn {
                expression: String::new(),
                kept,
            }),
            ..ColumnDefinition::new(&column.name, DataType::from(&column.ty))
        };
        let part = |part: &KeyPart| IndexPart {
            key: match part.column.and_then(|at| schema.columns.get(at)) {
                Some(column) => IndexPartKey::Column(column.name.clone()),
                None => IndexPartKey::Expression(String::new()),
            },
            prefix: part.prefix,
            ..IndexPart::column("")
        };
        let key = |key: &Key| {
            IndexDefinition::new(
                IndexKind::Unique,
                key.name.clone(),
                key.parts.iter().map(part).collect(),
            )
        };
        Self {
            columns: schema.columns.iter().map(column).collect(),
            indexes: schema.keys.iter().map(key).collect(),
            ..Self::default()
        }
    }
}
