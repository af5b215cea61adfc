//! Feature levels: the level that every node must support before a command may be proposed.
//!
//! Only additions since the previous release have one. A cluster's level never falls, and a command is checked before it is
//! proposed, so no stored entry was refused for its level.

use oms_proto::{
    Feature,
    meta::{DataSourceRecord, GroupRecord, ProjectRecord, command::Body},
    v1::{Connection, FilterRules, GroupSpec, ProjectSpec, TableSelection},
};

use crate::MetaCommand;

/// The highest feature level that this binary supports. Rises when a command, or a field that changes what a command
/// does, is added.
///
/// Every node puts it into what it registers. `node/docs/guide/upgrade.md` lists what each level brings.
pub const FEATURE_LEVEL: u32 = 12;

/// The previous release's level. In a cluster below it, this binary runs no components and changes only the membership.
pub const MIN_RUNNING_LEVEL: u32 = 11;

/// The level of all that the previous release has.
pub(crate) const BASE: u32 = 1;

/// Whether a project chooses rows, columns or changes of its tables, and does not move all of them as they are.
pub fn chooses_rows_or_columns(spec: &ProjectSpec) -> bool {
    let is_filtered = |table: &TableSelection| {
        !table.filter.is_empty()
            || !table.columns.is_empty()
            || !table.omit_columns.is_empty()
            || !table.rename_columns.is_empty()
            || !table.add_columns.is_empty()
            || table.dml.is_some()
    };
    spec.incremental
        .is_some_and(|incremental| incremental.dml.is_some())
        || spec
            .databases
            .iter()
            .flat_map(|database| &database.tables)
            .any(is_filtered)
}

/// Whether a command brings a row filter under the source's rules, which an older node would evaluate under OMS's.
///
/// This is not part of [`level_of`], because stored entries have such filters, and must replay.
pub fn adds_source_filter(body: &MetaCommand) -> bool {
    let record = match body {
        Body::CreateProject(command) => command.record.as_ref(),
        Body::AddObjects(command) => command.sub_project.as_ref(),
        _ => None,
    };
    let spec = record.and_then(|record| record.public.as_ref()?.spec.as_ref());

    spec.iter()
        .flat_map(|spec| &spec.databases)
        .flat_map(|database| &database.tables)
        .any(|table| !table.filter.is_empty() && table.filter_rules() != FilterRules::Oms)
}

/// The spec as an older node reads `filter_rules: oms`: it drops the field, and has those rules.
pub(crate) fn unname_oms_rules(spec: &mut ProjectSpec) {
    let tables = spec
        .databases
        .iter_mut()
        .flat_map(|database| &mut database.tables);
    for table in tables.filter(|table| table.filter_rules() == FilterRules::Oms) {
        table.set_filter_rules(FilterRules::Unspecified);
    }
}

fn of_spec(spec: Option<&ProjectSpec>) -> u32 {
    let Some(mut spec) = spec.cloned() else {
        return BASE;
    };
    unname_oms_rules(&mut spec);
    spec.feature_level()
}

fn of_project(record: Option<&ProjectRecord>) -> u32 {
    of_spec(record.and_then(|record| record.public.as_ref()?.spec.as_ref()))
}

fn of_group(record: Option<&GroupRecord>) -> u32 {
    let spec = record.and_then(|record| record.public.as_ref()?.spec.as_ref());
    spec.map_or(BASE, GroupSpec::feature_level)
}

fn of_data_source(record: Option<&DataSourceRecord>) -> u32 {
    let connection = record.and_then(|record| record.public.as_ref()?.connection.as_ref());
    connection.map_or(BASE, Connection::feature_level)
}

/// The feature level that every node needs before a command may be proposed.
///
/// A node that does not know a command refuses it. So that all nodes do, the state machine refuses commands above
/// [`crate::MetaState::feature_level`] also where they are known.
pub fn level_of(body: &MetaCommand) -> u32 {
    match body {
        Body::CreateDataSource(command) => of_data_source(command.record.as_ref()),
        Body::UpdateDataSource(command) => of_data_source(command.record.as_ref()),
        Body::CreateProject(command) => of_project(command.record.as_ref()),
        Body::AddObjects(command) => of_project(command.sub_project.as_ref()),
        Body::SetProject(command) => of_spec(command.spec.as_ref()),
        Body::PutTemplate(command) => of_spec(
            command
                .template
                .as_ref()
                .and_then(|template| template.spec.as_ref()),
        ),
        Body::PutGroup(command) => of_group(command.record.as_ref()),
        Body::ChangeProject(command) if command.scheduled => Feature::SafeDefaults.level(),
        _ => BASE,
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::meta::Command;
    use prost::Message as _;

    use super::*;

    #[test]
    fn commands_need_the_levels_that_the_contract_states() {
        let set = prost_types::FileDescriptorSet::decode(oms_proto::DESCRIPTORS).unwrap();
        let file = set
            .file
            .iter()
            .find(|f| f.name() == "oms/meta/v1/meta.proto")
            .unwrap();
        let locations = &file.source_code_info.as_ref().unwrap().location;
        let command = &file.message_type[0];
        assert_eq!(command.name(), "Command");
        for (i, field) in (0_i32..)
            .zip(&command.field)
            .filter(|(_, f)| f.oneof_index.is_some())
        {
            // An empty message under the field's number is the command with nothing set.
            let mut encoded: Vec<u8> = Vec::new();
            prost::encoding::message::encode(field.number().unsigned_abs(), &(), &mut encoded);
            let body = Command::decode(encoded.as_slice()).unwrap().body.unwrap();
            // The path of `message_type[0].field[i]`.
            let location = locations.iter().find(|l| l.path == [4, 0, 2, i]).unwrap();
            let needed = match level_of(&body) {
                BASE => String::new(),
                level => format!("Feature level {level}."),
            };
            assert_eq!(location.trailing_comments().trim(), needed, "{}", field.name());
        }
    }
}
