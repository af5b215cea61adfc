//! Queries the source and destination schemas for DDL replication.

pub(crate) mod outline;
mod time_zone;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_connector::{DdlPorts, SchemaReader, SourceDefinitions, SourceFacts, ZoneFacts};
use oms_core::{CatalogObject, Failure, Source, TableName, codes};
use oms_mysql_family::{
    catalog::{Catalog, ObjectType},
    connection::{Conn, Endpoint, Flavor, ServerInfo, Side, connect, failure},
};
use oms_schema::{
    ConvertOptions, DatabaseDefinition, DestinationTraits, SchemaTracker, TableDefinition, TrackerRules,
};

use crate::traits::{destination_traits, dialect, family_traits, source_traits};

/// Reads the schemas of a project's source and destination.
pub(crate) struct DdlSchemaReader {
    pub(crate) source: Endpoint,
    /// `None`: a queue.
    pub(crate) destination: Option<Endpoint>,
    /// The log's end is asked of it.
    pub(crate) log: Arc<dyn Source>,
    pub(crate) options: ConvertOptions,
    /// Turns the output of `SHOW CREATE` into MySQL's SQL.
    pub(crate) translate: fn(String) -> String,
}

/// A version as versioned comments say it: 5.6.51 is 50651, 10.11.6 is 101106.
fn comment_version(text: &str) -> u32 {
    let mut parts = text
        .split(|c: char| !c.is_ascii_digit())
        .filter_map(|part| part.parse::<u32>().ok());
    let mut next = || parts.next().unwrap_or(0).min(999);
    next() * 10_000 + next() * 100 + next().min(99)
}

/// Whether this version of MariaDB marks the DDL of sessions with `explicit_defaults_for_timestamp`, so that DDL
/// without the marker ran without it.
fn logs_explicit_timestamps(version: u32) -> bool {
    matches!(version, 100_517..100_600 | 100_609..100_700 | 100_705..100_800 | 100_804..100_900 | 100_902..)
}

impl DdlSchemaReader {
    async fn at_source(&self) -> Result<(Conn, ServerInfo), Failure> {
        let mut conn = connect(&self.source, Side::Source).await?;
        let info = ServerInfo::probe(&mut conn, Side::Source).await?;
        Ok((conn, info))
    }

    async fn at_destination(&self) -> Result<Conn, Failure> {
        let no_tables = || Failure::new(codes::apply::INTERNAL, "a queue was asked for its tables");
        connect(
            self.destination.as_ref().ok_or_else(no_tables)?,
            Side::Destination,
        )
        .await
    }

    async fn rules(&self, conn: &mut Conn, info: &ServerInfo) -> Result<TrackerRules, Failure> {
        let traits = source_traits(conn, info).await?;
        Ok(TrackerRules::new(
            dialect(info.flavor),
            comment_version(&info.version),
            traits.default_collations,
        ))
    }
}

#[async_trait]
impl SchemaReader for DdlSchemaReader {
    async fn facts(&self) -> Result<SourceFacts, Failure> {
        let (mut conn, info) = self.at_source().await?;
        let traits = source_traits(&mut conn, &info).await?;
        let of_source = |e| failure(e, Side::Source).context("settings of the source");
        let collations = crate::traits::collations(&mut conn, &info, Side::Source).await?;
        let collations = collations
            .into_iter()
            .filter_map(|c| Some((u16::try_from(c.id?).ok()?, (c.charset?, c.name))))
            .collect();
        let explicit = "SELECT @@global.explicit_defaults_for_timestamp + 0";
        let explicit: Option<i64> = match conn.query_constant(explicit).await {
            // MySQL 5.5 acts as if it were off.
            Err(mysql_async::Error::Server(e)) if e.code == 1193 => None,
            explicit => explicit.map_err(of_source)?.pop(),
        };
        let system_zone: Option<String> = conn
            .query_first("SELECT @@system_time_zone")
            .await
            .map_err(of_source)?;
        // The same now, half a year ago and half a year ahead, or it changes with the seasons.
        // OceanBase does not know the zone by that name, and gives NULL.
        let offsets: Option<(Option<i32>, Option<i32>)> = conn
            .query_constant(
                "SELECT MIN(o), MAX(o) FROM (SELECT TIMESTAMPDIFF(SECOND, CONVERT_TZ(t, 'SYSTEM', '+00:00'), t) AS o FROM \
                 (SELECT NOW() AS t UNION ALL SELECT NOW() - INTERVAL 182 DAY UNION ALL SELECT NOW() + INTERVAL 182 DAY) a) b",
            )
            .await
            .map_err(of_source)?.pop();
        Ok(SourceFacts {
            flavor: dialect(info.flavor),
            version: comment_version(&info.version),
            traits,
            collations,
            explicit_timestamps: explicit == Some(1)
                && !(info.flavor == Flavor::MariaDb
                    && logs_explicit_timestamps(comment_version(&info.version))),
            system_zone: system_zone.unwrap_or_default(),
            system_offset_s: offsets
                .filter(|(least, most)| least == most)
                .and_then(|(offset, _)| offset),
            lower_case_names: info.lower_case_table_names == 1,
            logs_cascades: self.log.logs_cascades().await?,
        })
    }

    async fn read_source(
        &self,
        databases: &[String],
        only: Option<&BTreeSet<TableName>>,
    ) -> Result<SourceDefinitions, Failure> {
        let (mut conn, info) = self.at_source().await?;
        let rules = self.rules(&mut conn, &info).await?;
        let mut tracker = SchemaTracker::new(rules);
        let mut unreadable = Vec::new();
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        for database in databases {
            let shown = catalog.create_database(database).await.map(self.translate)?;
            let definition = DatabaseDefinition::parse(&shown).map_err(|e| e.into_failure(database))?;
            tracker.load_database(&definition);
            let objects = catalog.objects(database).await?;
            let is_read = |o: &CatalogObject| {
                o.object_type == ObjectType::Table && only.is_none_or(|only| only.contains(&o.name))
            };
            let tables: Vec<TableName> = objects
                .iter()
                .filter(|o| is_read(o))
                .map(|o| o.name.clone())
                .collect();
            catalog.prefetch_definitions(&tables).await?;
            for object in objects {
                match object.object_type {
                    _ if is_read(&object) => {}
                    ObjectType::View => {
                        tracker.load_view(&object.name);
                        continue;
                    }
                    ObjectType::Table | ObjectType::Other(_) => continue,
                }
                let shown = match catalog.create_table(&object.name).await {
                    Ok(shown) => (self.translate)(shown),
                    Err(failure) if failure.is_transient() => return Err(failure),
                    // Dropped meanwhile: the log says so. Or it cannot be shown.
                    Err(failure) => {
                        unreadable.push((object.name, failure.text()));
                        continue;
                    }
                };
                let read = TableDefinition::parse(&shown)
                    .and_then(|definition| tracker.load_table(database, &definition));
                if let Err(error) = read {
                    unreadable.push((object.name, error.to_string()));
                }
            }
        }
        Ok(SourceDefinitions {
            tracker,
            unreadable,
            read_at: self.log.current_position().await?,
        })
    }
}

#[async_trait]
impl DdlPorts for DdlSchemaReader {
    async fn databases(&self) -> Result<Vec<String>, Failure> {
        let (mut conn, info) = self.at_source().await?;
        crate::user_databases(&mut Catalog::new(&mut conn, info.flavor, Side::Source)).await
    }

    async fn existing(&self, tables: &BTreeSet<TableName>) -> Result<BTreeSet<TableName>, Failure> {
        let mut existing = BTreeSet::new();
        if tables.is_empty() {
            return Ok(existing);
        }
        let (mut conn, info) = self.at_source().await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let databases: BTreeSet<&str> = tables.iter().map(|table| table.database.as_str()).collect();
        for database in databases {
            let names = catalog.objects(database).await?.into_iter().map(|o| o.name);
            existing.extend(names.filter(|name| tables.contains(name)));
        }
        Ok(existing)
    }

    async fn time_zone(&self, zone: &str, times: &[String]) -> Result<ZoneFacts, Failure> {
        let mut conn = connect(&self.source, Side::Source).await?;
        let read = time_zone::read(&mut conn, zone, times).await;
        read.map_err(|e| failure(e, Side::Source).context(format!("the time zone {zone}")))
    }

    async fn finds_row(&self, query: &str) -> Result<bool, Failure> {
        let mut conn = self.at_destination().await?;
        let found: Result<Option<mysql_async::Row>, _> = conn.query_first(query).await;
        Ok(found.map_err(|e| failure(e, Side::Destination))?.is_some())
    }

    /// A message queue has the source's traits: it accepts every definition unchanged.
    async fn destination(&self) -> Result<DestinationTraits, Failure> {
        if self.destination.is_none() {
            let (mut conn, info) = self.at_source().await?;
            return family_traits(&mut conn, &info).await;
        }
        let mut conn = self.at_destination().await?;
        let info = ServerInfo::probe(&mut conn, Side::Destination).await?;
        destination_traits(&mut conn, &info).await
    }

    async fn look_up(
        &self,
        tables: &[TableName],
    ) -> Result<BTreeMap<TableName, Option<TableDefinition>>, Failure> {
        let mut conn = self.at_destination().await?;
        let mut found = BTreeMap::new();
        for name in tables {
            found.insert(name.clone(), outline::outline(&mut conn, name).await?);
        }
        Ok(found)
    }

    async fn definition(&self, table: &TableName) -> Result<Option<TableDefinition>, Failure> {
        let mut conn = self.at_destination().await?;
        let info = ServerInfo::probe(&mut conn, Side::Destination).await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Destination);
        if table.table.is_empty() {
            let database = catalog
                .databases()
                .await?
                .into_iter()
                .find(|database| database.name == table.database);
            return Ok(database.map(|database| TableDefinition {
                options: oms_schema::TableOptions {
                    charset: Some(database.charset),
                    collation: Some(database.collation),
                    ..Default::default()
                },
                ..Default::default()
            }));
        }
        match catalog.create_table(table).await {
            Err(failure) if failure.is_transient() => Err(failure),
            shown => Ok(shown.ok().and_then(|shown| TableDefinition::parse(&shown).ok())),
        }
    }

    async fn required_columns(&self, table: &TableName) -> Result<Vec<String>, Failure> {
        let query = "SELECT column_name FROM information_schema.columns WHERE table_schema = ? AND table_name = ? \
                     AND is_nullable = 'NO' AND column_default IS NULL AND extra NOT LIKE '%auto_increment%'";
        let mut conn = self.at_destination().await?;
        let names = (table.database.as_str(), table.table.as_str());
        let found: Result<Vec<String>, _> = conn.exec(query, names).await;
        found.map_err(|e| failure(e, Side::Destination).context(format!("the columns of {table}")))
    }

    fn options(&self) -> ConvertOptions {
        self.options.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_comments() {
        assert_eq!(comment_version("10.11.6-MariaDB-0+deb12u1"), 101_106);
        assert_eq!(comment_version("5.6.51-log"), 50_651);
        assert_eq!(comment_version("9.7.0 MySQL"), 90_700);
    }
}
