//! Generates the destination tables for column families.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_connector::SchemaPlan;
use oms_core::{Failure, ObjectKind, ObjectName, TableName, codes};
use oms_mysql_family::connection::{self, ServerInfo, Side, connect, failure};
use oms_mysql_family_control::{ForeignSource, MysqlFamilyDestination, api_object};
use oms_plan::{options::hbase::TABLE_PLACEHOLDER, table_name};
use oms_proto::{
    meta::SelectedObject,
    v1::{HbaseOptions, ProjectSpec, SchemaObject},
};
use oms_schema::{ConversionNote, ConvertOptions, DestinationTraits, Flavor, ObjectError, SourceObject};
use oms_sql::quote_identifier;

use crate::{
    connection::cluster::Cluster,
    family::{Family, LENGTHS},
    source::max_versions,
};

/// The number that OMS uses. All tables of a table group must have the same number.
const PARTITIONS: u32 = 64;
const SYNTAX_ERROR: u16 = 1064;

/// Presents column families as plain MySQL tables, which every destination accepts.
pub(crate) struct HbaseSchemaSource(pub(crate) Arc<Cluster>);

#[async_trait]
impl ForeignSource for HbaseSchemaSource {
    async fn definitions(
        &self,
        selection: &[SelectedObject],
        destination: &DestinationTraits,
        _: &ConvertOptions,
    ) -> Result<Vec<(SourceObject, Vec<ConversionNote>)>, Failure> {
        let names: Vec<TableName> = selection
            .iter()
            .filter_map(|o| o.source.as_ref().map(table_name))
            .collect();
        let object = |kind, database: &str, table: &str, definition| {
            let name = ObjectName {
                kind,
                database: database.to_owned(),
                table: table.to_owned(),
                part: String::new(),
            };
            (SourceObject { name, definition }, Vec::new())
        };
        let mut objects = Vec::new();
        for namespace in names.iter().map(|name| &name.database).collect::<BTreeSet<_>>() {
            let definition = format!(
                "CREATE DATABASE {} DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
                quote_identifier(namespace)
            );
            objects.push(object(ObjectKind::Database, namespace, "", Ok(definition)));
        }
        let (families, columns) = (
            self.0.all_families().await?,
            columns(destination.flavor == Flavor::OceanBase),
        );
        for name in &names {
            let definition = match families.contains_key(name) {
                true => Ok(format!(
                    "CREATE TABLE {} ({columns}) DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin",
                    quote_identifier(&name.table)
                )),
                false => Err(ObjectError {
                    code: codes::src::TABLE_MISSING.as_str().to_owned(),
                    text: format!("HBase has no family {name}"),
                }),
            };
            objects.push(object(ObjectKind::Table, &name.database, &name.table, definition));
        }
        Ok(objects)
    }

    async fn databases(&self) -> Result<Vec<String>, Failure> {
        let all = self.0.all_families().await?.into_keys().map(|name| name.database);
        Ok(Vec::from_iter(all.collect::<BTreeSet<_>>()))
    }

    async fn tables(&self, database: &str) -> Result<BTreeSet<TableName>, Failure> {
        let all = self.0.all_families().await?.into_keys();
        Ok(all.filter(|name| name.database == database).collect())
    }
}

fn columns(is_oceanbase: bool) -> String {
    let [row, qualifier, value] = LENGTHS;
    let value = match is_oceanbase {
        true => format!("varbinary({value})"),
        false => "longblob".to_owned(),
    };
    format!(
        "`K` varbinary({row}) NOT NULL, `Q` varbinary({qualifier}) NOT NULL, `T` bigint NOT NULL, `V` {value} NOT NULL, \
         PRIMARY KEY (`K`,`Q`,`T`)"
    )
}

/// Whether the destination knows table groups with `SHARDING`, and `KV_ATTRIBUTES`.
async fn has_obkv(destination: &MysqlFamilyDestination) -> Result<bool, Failure> {
    let mut conn = connect(destination.endpoint(), Side::Destination).await?;
    // MariaDB's parser takes any name for an option.
    if ServerInfo::probe(&mut conn, Side::Destination).await?.flavor != connection::Flavor::OceanBase {
        return Ok(false);
    }
    // The statement is wrong at its end, so never executed; where the parser stops shows whether it knows the option.
    let known = match conn
        .query_drop("CREATE TABLE d.t (k int) TABLEGROUP=g KV_ATTRIBUTES='{}' PARTITION BY omsnode")
        .await
    {
        Err(mysql_async::Error::Server(e)) if e.code == SYNTAX_ERROR => {
            e.message.contains("omsnode") && !e.message.contains("KV_ATTRIBUTES")
        }
        Ok(()) => false,
        Err(error) => return Err(failure(error, Side::Destination)),
    };
    Ok(known)
}

pub(crate) async fn plan(
    cluster: &Arc<Cluster>,
    destination: &MysqlFamilyDestination,
    spec: &ProjectSpec,
    selection: &[SelectedObject],
) -> Result<SchemaPlan, Failure> {
    let (mut plan, existing_tables) = destination
        .schema(HbaseSchemaSource(cluster.clone()))
        .migration_plan(spec, selection)
        .await?;
    let (families, options) = (
        cluster.all_families().await?,
        spec.hbase.clone().unwrap_or_default(),
    );
    let has_obkv = has_obkv(destination).await?;
    let mut objects: Vec<SchemaObject> = Vec::new();
    for planned in &mut plan.objects {
        let source = &planned.record.source;
        let family = families.get(&TableName::new(&source.database, &source.table));
        let created = TableName::new(&planned.record.name.database, &planned.record.name.table);
        let Some(family) = family.filter(|_| !existing_tables.contains(&created)) else {
            objects.push(api_object(planned));
            continue;
        };
        let (statements, notes) = table(family, &created, &options, has_obkv);
        planned.record.notes.extend(notes);
        let mut object = api_object(planned);
        object.statements = statements.unwrap_or(object.statements);
        objects.push(object);
    }
    Ok(SchemaPlan {
        objects,
        existing_tables,
    })
}

/// The statements that create a family's table, unless the plain one does, and what it lacks.
fn table(
    family: &Family,
    name: &TableName,
    options: &HbaseOptions,
    has_obkv: bool,
) -> (Option<Vec<String>>, Vec<ConversionNote>) {
    let quoted = format!(
        "{}.{}",
        quote_identifier(&name.database),
        quote_identifier(&name.table)
    );
    let lost = |what: &str, from: String| ConversionNote {
        object: "table".to_owned(),
        what: what.to_owned(),
        from,
        to: String::new(),
        lossy: true,
        loss: None,
    };
    let mut notes = Vec::new();
    let sets_attributes = has_obkv && options.create_table.is_empty();
    // OBKV has no minimum of versions: with a TTL it would remove cells that HBase keeps.
    let ttl = family
        .ttl_seconds
        .filter(|_| sets_attributes && family.min_versions == 0);
    if let (Some(seconds), None) = (family.ttl_seconds, ttl)
        && !options.create_table.contains("TimeToLive")
    {
        notes.push(lost(
            "expiry of cells",
            format!("TTL {seconds}, MIN_VERSIONS {}", family.min_versions),
        ));
    }
    if max_versions(options) < family.versions {
        notes.push(lost(
            "older versions of cells",
            format!("VERSIONS {}", family.versions),
        ));
    }
    let statements = if !options.create_table.is_empty() {
        Some(vec![options.create_table.replace(TABLE_PLACEHOLDER, &quoted)])
    } else if has_obkv {
        let group = quote_identifier(name.table.split('$').next().unwrap_or_default());
        let ttl = ttl
            .map(|seconds| format!(", \"TimeToLive\": {seconds}"))
            .unwrap_or_default();
        Some(vec![
            format!("CREATE TABLEGROUP IF NOT EXISTS {group} SHARDING='ADAPTIVE'"),
            format!(
                "CREATE TABLE {quoted} ({}) TABLEGROUP={group} KV_ATTRIBUTES='{{\"Hbase\": {{\"MaxVersions\": {}{ttl}}}}}' \
                 PARTITION BY KEY(`K`) PARTITIONS {PARTITIONS}",
                columns(true),
                family.versions
            ),
        ])
    } else {
        None
    };
    (statements, notes)
}
