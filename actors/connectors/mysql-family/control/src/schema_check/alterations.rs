//! Plans the changes of the destination's tables since their baselines.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::{AlteredTables, TableAlteration};
use oms_core::{Failure, TableName, TableNameMapping};
use oms_mysql_family::connection::Side;
use oms_plan::{options::schema::convert_options, table_name};
use oms_proto::v1::{ObjectKind, SchemaObject};
use oms_schema::{
    AlterRequest, AlterScope, ChangeOrigin, CheckPolicy, ColumnHistory, ColumnProjection, Element,
    ForeignKeyPolicy, PlannedChange, TableDefinition, TablePart, differences, drift,
};

use super::{
    ProjectSchemaCheck,
    baseline::{converted_baselines, recorded_definition, source_of},
};
use crate::{server::ServerSession, traits::destination_traits};

impl ProjectSchemaCheck {
    pub(super) async fn plan_alterations(
        &self,
        request: &AlteredTables,
    ) -> Result<Vec<TableAlteration>, Failure> {
        let mut server = ServerSession::open(&self.destination, Side::Destination).await?;
        let (traits, options) = (
            destination_traits(&mut server.conn, &server.info).await?,
            convert_options(&self.spec, &self.selection),
        );
        let (plan, present) = self
            .source
            .plan(&self.destination, &self.spec, &self.selection)
            .await?;
        let present: BTreeSet<TableName> = present.into_keys().collect();
        let of_source = self.source.open().await?.traits().await?;
        let migrated = migrated_definitions(&request.objects);
        let recorded = converted_baselines(&plan, &of_source, &traits, options.clone(), |table| {
            migrated.get(table).copied()
        });
        let listed: BTreeMap<TableName, TableName> = self
            .selection
            .iter()
            .filter_map(|o| {
                Some((
                    table_name(o.source.as_ref()?),
                    table_name(o.destination.as_ref()?),
                ))
            })
            .collect();
        let (mut tables, mut retyped) = (Vec::new(), BTreeSet::new());
        for object in &plan.objects {
            let source = source_of(&object.record);
            let (Some(wanted), Some(history), Some(to)) = (
                &object.definition,
                request.histories.get(&source),
                listed.get(&source),
            ) else {
                continue;
            };
            let (name, former) = (
                server.folded(to),
                request.applied.get(to).or(recorded.get(&source)),
            );
            let [wanted, baseline] =
                [wanted, former.unwrap_or(wanted)].map(|table| traits.explicit(table, &name));
            let changes = differences(&wanted, &baseline)
                .into_iter()
                .filter(|_| matches!(request.scope, AlterScope::InPlace | AlterScope::Emptied));
            retyped.extend(
                changes
                    .filter(|d| matches!(d.part, TablePart::Type | TablePart::Collation))
                    .map(|d| (name.clone(), d.name().to_owned())),
            );
            let (history, losses) = (
                projected(history.clone(), options.choice(&source)),
                object
                    .record
                    .notes
                    .iter()
                    .filter(|note| note.lossy)
                    .cloned()
                    .collect(),
            );
            let names = TableNameMapping {
                source,
                destination: to.clone(),
            };
            tables.push((
                TableAlteration {
                    names,
                    wanted,
                    baseline,
                    changes: Vec::new(),
                    refusal: None,
                    own_indexes: Vec::new(),
                    losses,
                },
                history,
                former.is_some(),
            ));
        }
        let mut parents = present.clone();
        if request.scope == AlterScope::InPlace {
            parents = &parents
                & &tables
                    .iter()
                    .map(|(table, ..)| server.folded(&table.names.destination))
                    .collect();
        }
        let is_wanted_now = |change: &PlannedChange| match &change.difference.wanted {
            Some(Element::ForeignKey(key)) => {
                options.foreign_keys != ForeignKeyPolicy::AtSwitchover && parents.contains(&key.parent())
            }
            Some(Element::Check(_)) => options.checks != CheckPolicy::AtSwitchover,
            _ => true,
        };
        let mut planned = Vec::new();
        for (mut table, history, has_baseline) in tables {
            let name = server.folded(&table.names.destination);
            let has_changed = history != ColumnHistory::default()
                || !differences(&table.wanted, &table.baseline).is_empty()
                || table
                    .wanted
                    .foreign_keys
                    .iter()
                    .any(|key| key.refers_to(&retyped));
            let is_read =
                present.contains(&name) && (has_changed || request.scope == AlterScope::Constraints);
            match server
                .definitions(is_read.then(|| name.clone()).as_slice())
                .await?
                .parse(&name)
            {
                None if has_baseline && request.scope == AlterScope::InPlace && !self.spec.merge_tables => {
                    continue;
                }
                None => {}
                Some(Err(why)) => table.refusal = Some(why),
                Some(Ok(existing)) => {
                    let existing = traits.explicit(&existing, &name);
                    for column in history
                        .retyped
                        .iter()
                        .filter(|_| !has_baseline)
                        .filter_map(|name| existing.column(name))
                    {
                        table
                            .baseline
                            .replace(TablePart::Type, None, Some(&column.into()));
                    }
                    table.own_indexes = own_indexes(&table, &existing);
                    let alter = AlterRequest {
                        name: &name,
                        wanted: &table.wanted,
                        history: &history,
                        retyped: &retyped,
                        scope: request.scope,
                        destination: &traits,
                    };
                    match alter.plan(&mut table.baseline, existing) {
                        Ok(changes) => table.changes = changes.into_iter().filter(is_wanted_now).collect(),
                        Err(why) => table.refusal = Some(why),
                    }
                }
            }
            planned.push(table);
        }
        Ok(planned)
    }
}

/// The source's definitions from which schema migration has created tables.
fn migrated_definitions(objects: &[SchemaObject]) -> BTreeMap<TableName, &str> {
    let tables = objects.iter().filter(|object| object.kind() == ObjectKind::Table);
    tables
        .filter_map(|table| {
            Some((
                TableName::new(&table.database, &table.table),
                recorded_definition(table)?,
            ))
        })
        .collect()
}

/// The history by the destination's names, without the columns that are left out.
fn projected(mut history: ColumnHistory, choice: Option<&ColumnProjection>) -> ColumnHistory {
    let Some(choice) = choice else { return history };
    let project = |name: &mut String| {
        let is_taken = choice.takes(name);
        *name = choice.name(name).to_owned();
        is_taken
    };
    history.added.retain_mut(|(name, _)| project(name));
    history.dropped.retain_mut(|(name, _)| project(name));
    history.retyped.retain_mut(project);
    history.renamed.clear();
    history
}

fn own_indexes(table: &TableAlteration, existing: &TableDefinition) -> Vec<String> {
    let is_automatic = |name: &str| {
        name.starts_with("omsnode_")
            || existing
                .foreign_keys
                .iter()
                .any(|key| key.name == name || key.columns.first().is_some_and(|column| column == name))
    };
    let found = drift(&table.wanted, Some(&table.baseline), existing).into_iter();
    let own = found.filter(|d| {
        d.origin == ChangeOrigin::Destination
            && d.part == TablePart::Index
            && d.wanted.is_none()
            && !is_automatic(d.name())
    });
    own.filter_map(|d| Some(d.existing?.sql(d.part))).collect()
}
