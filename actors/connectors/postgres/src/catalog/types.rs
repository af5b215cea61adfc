//! Reads types from `pg_type` and resolves their domains.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, PostgresType, PostgresTypeClass};

use crate::{
    connection::Session,
    sql,
    types::{ArrayElementKind, TypeKind},
};

struct TypeEntry {
    schema: String,
    name: String,
    /// For a domain: its base type, modifier, default and whether it refuses NULL.
    base: u32,
    modifier: i32,
    default: Option<String>,
    not_null: bool,
    /// An array's element type.
    element: u32,
    delimiter: i8,
    labels: Option<Vec<String>>,
    /// Whether this is a base type, unlike a composite type or a range.
    is_base: bool,
    /// The types of a composite type's attributes, a range's subtype, or a multirange's range type.
    members: Vec<u32>,
    /// A composite type's attributes, each with its number, type and modifier.
    attributes: Option<String>,
}

impl TypeEntry {
    /// The types that this one is built from.
    fn parts(&self) -> impl Iterator<Item = u32> {
        let members = self.members.iter().copied();
        [self.base, self.element]
            .into_iter()
            .chain(members)
            .filter(|oid| *oid != 0)
    }
}

/// What the text of a type's values depends on, in the type itself and in those that it is built from.
#[derive(Clone, Debug, Default)]
pub(crate) struct TypeLayout {
    /// The labels of each enum and the attributes of each composite type. Values keep their text while entries are only added.
    pub(crate) entries: Vec<String>,
    /// The types that users can alter.
    pub(crate) types: BTreeSet<u32>,
}

/// A column's type with its domains resolved.
#[derive(Clone, Debug)]
pub(crate) struct ResolvedType {
    pub(crate) kind: TypeKind,
    /// Schema and name of the base type.
    pub(crate) schema: String,
    pub(crate) name: String,
    /// The domains above it, from the outside in.
    pub(crate) domains: Vec<u32>,
    pub(crate) layout: TypeLayout,
    pub(super) native: PostgresType,
    pub(super) default: Option<String>,
    pub(super) not_null: bool,
}

impl ResolvedType {
    /// The base type in a cast. Quoted, `bit` and `bpchar` get no default length.
    pub(crate) fn cast(&self) -> String {
        format!(
            "{}.{}",
            sql::identifier(&self.schema),
            sql::identifier(&self.name)
        )
    }
}

/// The requested types, and the types that they are built from.
pub(super) struct TypeCatalog {
    entries: BTreeMap<u32, TypeEntry>,
    money_scale: u8,
}

impl TypeCatalog {
    pub(super) async fn load(session: &Session, mut wanted: Vec<u32>) -> Result<Self, Failure> {
        let labels = session.since(90_100,
"ARRAY(SELECT e.enumlabel::text FROM pg_enum e WHERE e.enumtypid = t.oid ORDER BY e.enumsortorder)",
session.since(80_300, "ARRAY(SELECT e.enumlabel::text FROM pg_enum e WHERE e.enumtypid = t.oid ORDER BY e.oid)", "NULL::text[]"));
        let attributes = "FROM pg_attribute a WHERE a.attrelid = t.typrelid AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";
        let subtype = session.since(
            90_200,
            "|| ARRAY(SELECT r.rngsubtype FROM pg_range r WHERE r.rngtypid = t.oid)",
            "",
        );
        let range = session.since(
            140_000,
            "|| ARRAY(SELECT r.rngtypid FROM pg_range r WHERE r.rngmultitypid = t.oid)",
            "",
        );
        let query = format!(
            "SELECT t.oid, n.nspname, t.typname, t.typbasetype, t.typtypmod, pg_get_expr(t.typdefaultbin, 0), t.typnotnull, \
 CASE WHEN t.typoutput = 'array_out'::regproc THEN t.typelem ELSE 0::oid END, t.typdelim, \
 CASE WHEN t.typtype = 'e' THEN {labels} END, t.typtype = 'b', \
 ARRAY(SELECT a.atttypid {attributes}) {subtype} {range}, \
 CASE WHEN t.typtype = 'c' THEN array_to_string(ARRAY(SELECT a.attnum::text || ' ' || a.atttypid::text || ' ' || a.atttypmod::text {attributes}), ',') END \
 FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace WHERE t.oid = ANY ($1::oid[])"
        );
        let mut entries = BTreeMap::new();
        wanted.sort_unstable();
        wanted.dedup();
        while !wanted.is_empty() {
            for row in &session.rows(&query, &[&std::mem::take(&mut wanted)]).await? {
                let entry = TypeEntry {
                    schema: session.get(row, 1)?,
                    name: session.get(row, 2)?,
                    base: session.get(row, 3)?,
                    modifier: session.get(row, 4)?,
                    default: session.get(row, 5)?,
                    not_null: session.get(row, 6)?,
                    element: session.get(row, 7)?,
                    delimiter: session.get(row, 8)?,
                    labels: session.get(row, 9)?,
                    is_base: session.get(row, 10)?,
                    members: session.get(row, 11)?,
                    attributes: session.get(row, 12)?,
                };
                wanted.extend(entry.parts());
                entries.insert(session.get(row, 0)?, entry);
            }
            wanted.retain(|oid| *oid != 0 && !entries.contains_key(oid));
        }
        Ok(Self {
            entries,
            money_scale: session.money_scale,
        })
    }

    /// `None`: the type was dropped meanwhile.
    pub(super) fn resolve(&self, oid: u32, modifier: i32) -> Option<ResolvedType> {
        let entry = self.entries.get(&oid)?;
        if entry.base != 0 {
            let mut base = self.resolve(entry.base, modifier.max(entry.modifier))?;
            base.domains.insert(0, oid);
            base.layout.types.insert(oid);
            base.native.is_domain = true;
            return Some(ResolvedType {
                default: entry.default.clone().or(base.default),
                not_null: entry.not_null || base.not_null,
                ..base
            });
        }
        let kind = match &entry.labels {
            Some(labels) => TypeKind::Enum(labels.clone()),
            None if entry.element != 0 && entry.delimiter.cast_unsigned() == b',' => {
                TypeKind::Array(match self.resolve(entry.element, -1)?.kind {
                    TypeKind::Boolean => ArrayElementKind::Boolean,
                    TypeKind::Integer(_) | TypeKind::Unsigned => ArrayElementKind::Integer,
                    _ => ArrayElementKind::Text,
                })
            }
            None if entry.schema == "pg_catalog" => {
                TypeKind::built_in(&entry.name, modifier, self.money_scale)
            }
            None if ["geometry", "geography"].contains(&entry.name.as_str()) => TypeKind::PostGis,
            None => TypeKind::Text(None),
        };
        let mut layout = TypeLayout::default();
        self.add_layout(oid, &mut layout);

        Some(ResolvedType {
            kind,
            layout,
            schema: entry.schema.clone(),
            name: entry.name.clone(),
            domains: Vec::new(),
            native: self.native(entry, modifier)?,
            default: None,
            not_null: false,
        })
    }

    fn add_layout(&self, oid: u32, layout: &mut TypeLayout) {
        let Some(entry) = self
            .entries
            .get(&oid)
            .filter(|entry| entry.schema != "pg_catalog")
        else {
            return;
        };
        if !layout.types.insert(oid) {
            return;
        }

        layout.entries.extend(entry.labels.iter().flatten().cloned());
        layout.entries.extend(
            entry
                .attributes
                .iter()
                .map(|attributes| format!("{oid}({attributes})")),
        );
        for part in entry.parts() {
            self.add_layout(part, layout);
        }
    }

    /// Describes a type that is no domain.
    fn native(&self, entry: &TypeEntry, modifier: i32) -> Option<PostgresType> {
        if entry.element != 0 && entry.delimiter.cast_unsigned() == b',' {
            let element = self.resolve(entry.element, modifier)?.native;
            return Some(PostgresType {
                class: match element.is_array {
                    true => PostgresTypeClass::Other,
                    false => element.class,
                },
                is_array: true,
                is_domain: false,
                has_domain_elements: element.is_domain,
                ..element
            });
        }
        let class = match &entry.labels {
            Some(labels) => PostgresTypeClass::Enum(labels.clone()),
            None if entry.schema == "pg_catalog" => PostgresTypeClass::BuiltIn,
            None if entry.is_base => PostgresTypeClass::Extension,
            None => PostgresTypeClass::Other,
        };
        Some(PostgresType {
            class,
            name: entry.name.clone(),
            modifier: match entry.name.as_str() {
                "money" => self.money_scale.into(),
                _ => modifier,
            },
            ..PostgresType::default()
        })
    }
}
