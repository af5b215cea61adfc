//! Spatial reference systems that geometry columns use, and that a server knows.

use std::{collections::BTreeSet, time::Duration};

use mysql_async::Error;
use oms_core::{Failure, TableName};

use crate::{
    catalog::{Catalog, number, quoted, text},
    connection::{Flavor, failure, is_refusal},
};

/// A geometry column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GeometryColumn {
    /// The column's table.
    pub table: TableName,
    /// The column's name.
    pub name: String,
    /// The column's SRID attribute, which all of its values then have.
    pub srid: Option<u32>,
}

impl Catalog<'_> {
    /// The geometry columns of the tables and views of a database.
    pub async fn geometry_columns(&mut self, database: &str) -> Result<Vec<GeometryColumn>, Failure> {
        let query = |srid: &str| {
            format!(
                "SELECT table_name AS a, column_name AS b, {srid} AS c FROM information_schema.columns \
                 WHERE table_schema = ? AND data_type IN ('geometry', 'point', 'linestring', 'polygon', 'multipoint', \
                 'multilinestring', 'multipolygon', 'geometrycollection', 'geomcollection') ORDER BY a, b"
            )
        };
        let rows = match self.rows(&query("srs_id"), &[database]).await {
            // MariaDB and MySQL 5.7 have no such attribute.
            Err(failed) if !failed.is_transient() => self.rows(&query("NULL"), &[database]).await?,
            rows => rows?,
        };
        let column = |row| GeometryColumn {
            table: TableName::new(database, text(row, 0)),
            name: text(row, 1),
            // OceanBase shows a missing attribute as a number near 2^32.
            srid: number(row, 2)
                .filter(|n| *n < 1 << 31)
                .and_then(|n| n.try_into().ok()),
        };
        Ok(rows.iter().map(column).collect())
    }

    /// The SRIDs of a column's values, 100 at most. Reads the whole table; `None` if the server refuses, or takes longer
    /// than `limit`.
    pub async fn srids(
        &mut self,
        column: &GeometryColumn,
        limit: Duration,
    ) -> Result<Option<BTreeSet<u32>>, Failure> {
        let millis = limit.as_millis().max(1);
        let select = match self.flavor {
            Flavor::MariaDb => format!("SET STATEMENT max_statement_time = {millis}e-3 FOR SELECT"),
            Flavor::OceanBase => format!("SELECT /*+ QUERY_TIMEOUT({millis}000) */"),
            Flavor::Mysql | Flavor::TiDb => format!("SELECT /*+ MAX_EXECUTION_TIME({millis}) */"),
        };
        let query = format!(
            "{select} DISTINCT ST_SRID({}) FROM {} LIMIT 100",
            quoted(&column.name),
            column.table
        );
        match self.conn.query::<mysql_async::Row, _>(query).await {
            // MariaDB shows an SRID from 2^31 on as a negative number.
            Ok(rows) => Ok(Some(
                rows.iter()
                    .filter_map(|row| text(row, 0).parse::<i64>().ok())
                    .map(|srid| srid as u32)
                    .collect(),
            )),
            Err(error) if is_refusal(&error) => Ok(None),
            Err(error) => Err(failure(error, self.side)),
        }
    }

    /// Whether the server has the spatial reference system.
    pub async fn knows_srid(&mut self, srid: u32) -> Result<bool, Failure> {
        let query = format!("SELECT ST_SRID(ST_GeomFromText('POINT(0 0)', {srid}))");
        match self.conn.query_drop(query).await {
            Ok(()) => Ok(true),
            Err(Error::Server(e)) if e.code == 3548 => Ok(false),
            // MySQL 5.5 takes the functions for stored ones of no database, and stores any SRID.
            Err(Error::Server(e)) if matches!(e.code, 1046 | 1305) => Ok(true),
            Err(error) => Err(failure(error, self.side)),
        }
    }
}
