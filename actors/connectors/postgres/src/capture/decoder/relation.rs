//! Converts the tuples of one pgoutput relation to rows of its table.

use std::sync::Arc;

use oms_core::{Failure, META_DATABASE, Row, RowBuilder, RowChange, Value, codes};

use super::{DecodedTable, corrupt};
use crate::{
    capture::frame::{self, FieldReader},
    types,
};

/// A value of a tuple.
#[derive(Clone, Copy)]
enum TupleValue<'b> {
    Null,
    /// A TOAST value that the update has left alone, or a column outside the replica identity.
    NotSent,
    Text(&'b [u8]),
}

/// Where a column of the table comes from.
enum ColumnOrigin {
    /// From this place of the tuple.
    Logged(usize),
    /// The column was added after the change; rows of that time have this text.
    Added(Option<String>),
    NotLogged,
}

pub(super) struct TupleLayout {
    number: u32,
    table: Arc<DecodedTable>,
    origins: Vec<ColumnOrigin>,
    /// For each logged column, whether it is part of the replica identity.
    identity: Vec<bool>,
}

pub(super) enum RelationRole {
    Table(TupleLayout),
    /// One of omsnode's own tables, which shows the origin of the transaction.
    Marker,
    Other,
}

pub(super) struct Relation {
    frame: Vec<u8>,
    /// Transactions from this LSN on must have the table's present columns, which this has not.
    outdated_from: u64,
    pub(super) role: RelationRole,
}

struct LoggedColumn<'b> {
    is_identity: bool,
    name: &'b str,
    ty: (u32, i32),
}

fn parse_relation(frame: &[u8]) -> Option<(&str, Vec<LoggedColumn<'_>>)> {
    let mut fields = FieldReader(frame);
    let (schema, _table) = (fields.name()?, fields.name()?);
    let _relation = (fields.u32()?, fields.name()?, fields.name()?, fields.byte()?);
    let columns = (0..fields.u16()?).map(|_| {
        Some(LoggedColumn {
            is_identity: fields.byte()? & 1 == 1,
            name: fields.name()?,
            ty: (fields.u32()?, fields.u32()?.cast_signed()),
        })
    });
    Some((schema, columns.collect::<Option<_>>()?))
}

impl Relation {
    /// Matches columns by name: renamed and retyped ones are found by the watch.
    ///
    /// # Errors
    /// `OMS-SRC-0026` when the transaction at `lsn` is younger than the definition and has other columns.
    pub(super) fn new(
        frame: &[u8],
        table: Option<(u32, &Arc<DecodedTable>)>,
        lsn: u64,
    ) -> Result<Self, Failure> {
        let (schema, logged) = parse_relation(frame).ok_or_else(corrupt)?;
        let Some((number, table)) = table else {
            let role = if schema == META_DATABASE {
                RelationRole::Marker
            } else {
                RelationRole::Other
            };
            return Ok(Self {
                frame: frame.to_vec(),
                outdated_from: u64::MAX,
                role,
            });
        };
        let place = |name: &str| logged.iter().position(|column| column.name == name);
        let has_all = table
            .columns
            .iter()
            .all(|column| column.is_generated || place(&column.name).is_some());
        let differs = !has_all
            || logged.iter().any(|l| {
                !table
                    .columns
                    .iter()
                    .any(|column| column.name == l.name && column.ty == l.ty)
            });
        if differs && lsn >= table.read_at {
            return Err(Failure::new(codes::src::COLUMNS_CHANGED, table.name.to_string()));
        }
        let is_former = differs && lsn < table.redefined_at;
        let origins = table.columns.iter().map(|column| {
            let stop = |how: &str| {
                Failure::new(
                    codes::apply::DDL_NOT_FOLLOWED,
                    format!("{} has its column `{}` {how}", table.name, column.name),
                )
                .about_column(&column.name)
                .of_table(&table.name)
            };
            let mut former_names = column
                .former_names
                .iter()
                .filter(|_| is_former || place(&column.name).is_none());
            let at = former_names
                .find_map(|name| place(name))
                .or_else(|| place(&column.name));
            match at.and_then(|at| Some((at, logged.get(at)?.ty))) {
                Some((at, ty)) if ty == column.ty || types::widens(ty, column.ty) => {
                    Ok(ColumnOrigin::Logged(at))
                }
                Some((at, ty)) if is_former && types::can_read_as(ty, column.ty) => {
                    Ok(ColumnOrigin::Logged(at))
                }
                _ if is_former && !column.is_key => Ok(ColumnOrigin::NotLogged),
                Some(_) => Err(stop("changed to another type")),
                None if column.is_generated => Ok(ColumnOrigin::NotLogged),
                None if is_former => Err(stop("added to its key")),
                None => column
                    .in_older_rows
                    .clone()
                    .map(ColumnOrigin::Added)
                    .ok_or_else(|| stop("added with a default whose values were not logged")),
            }
        });
        let layout = TupleLayout {
            number,
            origins: origins.collect::<Result<_, _>>()?,
            identity: logged.iter().map(|column| column.is_identity).collect(),
            table: table.clone(),
        };
        Ok(Self {
            frame: frame.to_vec(),
            outdated_from: if differs { table.read_at } else { u64::MAX },
            role: RelationRole::Table(layout),
        })
    }

    pub(super) fn holds_for(&self, frame: &[u8], lsn: u64) -> bool {
        lsn < self.outdated_from && self.frame == frame
    }
}

fn tuple<'b>(fields: &mut FieldReader<'b>) -> Option<Vec<TupleValue<'b>>> {
    let count = usize::from(fields.u16()?);
    let mut cells = Vec::with_capacity(count.min(fields.0.len()));
    for _ in 0..count {
        cells.push(match fields.byte()? {
            b'n' => TupleValue::Null,
            b'u' => TupleValue::NotSent,
            b't' => TupleValue::Text(fields.length_prefixed()?),
            _ => return None,
        });
    }
    Some(cells)
}

/// The first value of a change's first tuple.
pub(super) fn first_value(mut fields: FieldReader<'_>) -> Option<&[u8]> {
    fields.byte()?;
    match tuple(&mut fields)?.first()? {
        TupleValue::Text(text) => Some(text),
        TupleValue::Null | TupleValue::NotSent => None,
    }
}

impl TupleLayout {
    /// Reads an insert, update or delete after its relation.
    pub(super) fn change(
        &self,
        tag: u8,
        mut fields: FieldReader<'_>,
        builder: &mut RowBuilder,
        scratch: &mut Vec<u8>,
    ) -> Option<RowChange> {
        let (mut old, mut new) = (None, None);
        while let Some(kind) = fields.byte() {
            let cells =
                tuple(&mut fields).filter(|cells| cells.len() == self.identity.len() && new.is_none())?;
            match kind {
                b'O' if old.is_none() => old = Some(cells),
                b'K' if old.is_none() => old = Some(self.identity_of(&cells)),
                b'N' => new = Some(cells),
                _ => return None,
            }
        }
        match (tag, &old, &mut new) {
            (frame::INSERT, None, Some(_)) | (frame::DELETE, Some(_), None) => {}
            // The replica identity has not changed.
            (frame::UPDATE, None, Some(new)) => old = Some(self.identity_of(new)),
            (frame::UPDATE, Some(old), Some(new)) => {
                for (new, old) in new
                    .iter_mut()
                    .zip(old)
                    .filter(|(new, _)| matches!(new, TupleValue::NotSent))
                {
                    *new = *old;
                }
            }
            _ => return None,
        }
        let mut row = |cells: Option<Vec<TupleValue<'_>>>| match cells {
            Some(cells) => self.row(&cells, builder, scratch).map(Some),
            None => Some(None),
        };
        Some(RowChange {
            table: self.number,
            before: row(old)?,
            after: row(new)?,
            cascades: false,
        })
    }

    fn identity_of<'b>(&self, cells: &[TupleValue<'b>]) -> Vec<TupleValue<'b>> {
        cells
            .iter()
            .zip(&self.identity)
            .map(|(cell, is_identity)| if *is_identity { *cell } else { TupleValue::NotSent })
            .collect()
    }

    fn row(&self, cells: &[TupleValue<'_>], builder: &mut RowBuilder, scratch: &mut Vec<u8>) -> Option<Row> {
        builder.begin(self.origins.len().try_into().ok()?);
        for (origin, column) in self.origins.iter().zip(&self.table.columns) {
            let cell = match origin {
                ColumnOrigin::Logged(at) => *cells.get(*at)?,
                ColumnOrigin::Added(text) => text
                    .as_ref()
                    .map_or(TupleValue::Null, |text| TupleValue::Text(text.as_bytes())),
                ColumnOrigin::NotLogged => TupleValue::NotSent,
            };
            match cell {
                TupleValue::Null => builder.push(Value::Null),
                TupleValue::NotSent => builder.push(Value::Absent),
                TupleValue::Text(text) => column.substitution.push(builder, &column.kind, text, scratch),
            }
        }
        builder.finish().ok()
    }
}
