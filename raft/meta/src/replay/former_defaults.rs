//! The defaults of releases before level 12 that stored specs keep, because a change in mid-stream would do harm.
//!
//! They are written into the specs as if the user had named them, so no other code knows of them.

use std::sync::Arc;

use oms_proto::{
    Feature,
    v1::{ConflictGranularity, ConflictOptions, FilterRules, GroupSpec, ProjectSpec, TableSelection},
};

use crate::{MetaCommand, MetaState, level::unname_oms_rules};

impl MetaState {
    /// The state as it will be at level 12, or `None` if it has that level.
    ///
    /// Until the last node is upgraded, the specs cannot be changed, and this binary must still run them as the older nodes do.
    pub fn with_former_defaults(&self) -> Option<Self> {
        if self.supports(Feature::SafeDefaults) {
            return None;
        }

        let mut state = self.clone();
        state.name_former_defaults();
        Some(state)
    }

    /// The command as the older nodes read it, so that all nodes store the same. `None` at level 12, and if it has no spec.
    pub(crate) fn without_former_defaults(&self, body: &MetaCommand) -> Option<MetaCommand> {
        let has_spec = matches!(
            body,
            MetaCommand::CreateProject(_) | MetaCommand::AddObjects(_) | MetaCommand::SetProject(_)
        );
        if !has_spec || self.supports(Feature::SafeDefaults) {
            return None;
        }

        let mut body = body.clone();
        let spec = match &mut body {
            MetaCommand::CreateProject(command) => command.record.as_mut()?.public.as_mut()?.spec.as_mut(),
            MetaCommand::AddObjects(command) => command.sub_project.as_mut()?.public.as_mut()?.spec.as_mut(),
            MetaCommand::SetProject(command) => command.spec.as_mut(),
            _ => None,
        };
        unname_oms_rules(spec?);
        Some(body)
    }

    pub(super) fn name_former_defaults(&mut self) {
        let projects = self.projects.values_mut().map(Arc::make_mut);
        let project_specs = projects.filter_map(|record| record.public.as_mut()?.spec.as_mut());
        project_specs.for_each(name_in_project);

        let groups = self.groups.values_mut().map(Arc::make_mut);
        let group_specs = groups.filter_map(|record| record.public.as_mut()?.spec.as_mut());
        group_specs.for_each(name_in_group);

        // Below that level a spec with these options would be refused, and nothing reads them.
        if self.supports(Feature::SafeDefaults) {
            self.name_in_second_directions();
        }
    }

    /// Lets bidirectional projects treat crossing updates as they have so far.
    fn name_in_second_directions(&mut self) {
        let mut found = Vec::new();
        for (id, record) in &self.projects {
            if self.group_of(record).is_none()
                && let Some(topology) = self.topology(record)
                && topology.host != *id
            {
                found.push((id.clone(), self.anti_entropy_obstacle(&topology).is_none()));
            }
        }

        for (id, detects_conflicts) in found {
            let record = self.projects.get_mut(&id).map(Arc::make_mut);
            if let Some(spec) = record.and_then(|record| record.public.as_mut()?.spec.as_mut()) {
                spec.one_writer_per_row = !detects_conflicts;
                spec.whole_row_conflicts = detects_conflicts && spec.conflicts.is_none();
            }
        }
    }
}

fn name_in_project(spec: &mut ProjectSpec) {
    let tables = spec
        .databases
        .iter_mut()
        .flat_map(|database| &mut database.tables);
    tables.for_each(name_in_table);

    if let Some(rule) = &mut spec.conflicts {
        name_in_conflict_rule(rule);
    }
}

fn name_in_group(spec: &mut GroupSpec) {
    if let Some(rule) = &mut spec.conflicts {
        name_in_conflict_rule(rule);
    }
}

/// The destination has the rows that the filter has selected so far. Under other rules it would select others.
fn name_in_table(table: &mut TableSelection) {
    if !table.filter.is_empty() && table.filter_rules() == FilterRules::Unspecified {
        table.set_filter_rules(FilterRules::Oms);
    }
}

/// Sites that decide one conflict by different rules end with different rows.
fn name_in_conflict_rule(rule: &mut ConflictOptions) {
    if rule.granularity() == ConflictGranularity::Unspecified {
        rule.set_granularity(ConflictGranularity::Row);
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::{NodeRecord, ProjectRecord, RegisterNode, State},
        v1::{IncrementalOptions, PartialRows, Project},
    };
    use prost::Message;

    use super::*;
    use crate::{MetaCommand, VERSION, command};

    fn node(id: u64, feature_level: u32) -> NodeRecord {
        NodeRecord {
            id,
            feature_level,
            address: format!("node{id}:7070"),
            ..Default::default()
        }
    }

    /// Two nodes of a level, and the project `p` with this spec.
    fn stored(level: u32, spec: ProjectSpec) -> MetaState {
        let project = Project {
            id: "p".to_owned(),
            spec: Some(spec),
            ..Default::default()
        };
        let state = State {
            version: VERSION,
            nodes: vec![node(1, level), node(2, level)],
            projects: vec![ProjectRecord {
                public: Some(project),
                ..Default::default()
            }],
            ..Default::default()
        };
        MetaState::restore(&state.encode_to_vec()).unwrap()
    }

    fn with_conflict_rule() -> ProjectSpec {
        ProjectSpec {
            conflicts: Some(ConflictOptions::default()),
            ..Default::default()
        }
    }

    fn upgrade(state: &mut MetaState, id: u64) {
        let node = Some(node(id, 12));
        let reply = state.apply_bytes(&command(1, MetaCommand::RegisterNode(RegisterNode { node })));
        assert_eq!(
            oms_proto::meta::Reply::decode(reply.as_slice()).unwrap().refusal,
            None
        );
    }

    fn granularity(state: &MetaState) -> ConflictGranularity {
        let spec = state.project("p").unwrap().public.as_ref().unwrap().spec.as_ref();
        spec.unwrap().conflicts.as_ref().unwrap().granularity()
    }

    #[test]
    fn former_defaults_are_read_at_once_and_stored_with_the_last_upgrade() {
        let mut state = stored(11, with_conflict_rule());

        upgrade(&mut state, 1);
        assert_eq!(granularity(&state), ConflictGranularity::Unspecified);
        assert_eq!(
            granularity(&state.with_former_defaults().unwrap()),
            ConflictGranularity::Row
        );

        upgrade(&mut state, 2);
        assert_eq!(granularity(&state), ConflictGranularity::Row);
        assert!(state.with_former_defaults().is_none());
    }

    #[test]
    fn bidirectional_projects_keep_their_treatment_of_crossing_updates() {
        let partial_rows = ProjectSpec {
            incremental: Some(IncrementalOptions {
                partial_rows: PartialRows::Apply as i32,
                ..Default::default()
            }),
            ..Default::default()
        };

        for (spec, expected) in [
            (ProjectSpec::default(), (false, true)),
            (with_conflict_rule(), (false, false)),
            (partial_rows, (true, false)),
        ] {
            let mut state = stored(11, spec);
            state.data_sources.insert(String::new(), Default::default());
            let mut reverse = state.project("p").unwrap().clone();
            let project = reverse.public.as_mut().unwrap();
            (project.id, project.reverse_of) = ("r".to_owned(), "p".to_owned());
            state.projects.insert("r".to_owned(), Arc::new(reverse));

            upgrade(&mut state, 1);
            upgrade(&mut state, 2);
            let named = |id: &str| {
                let project = state.projects[id].public.as_ref().unwrap();
                let spec = project.spec.as_ref().unwrap();
                (spec.one_writer_per_row, spec.whole_row_conflicts)
            };
            assert_eq!([named("p"), named("r")], [(false, false), expected]);
        }
    }

    #[test]
    fn the_rules_of_oms_can_be_named_beside_an_older_node() {
        let with_rules = |rules: FilterRules| {
            let mut spec = ProjectSpec::default();
            spec.databases.push(oms_proto::v1::DatabaseSelection {
                tables: vec![TableSelection {
                    filter: "id > 1".to_owned(),
                    filter_rules: rules as i32,
                    ..Default::default()
                }],
                ..Default::default()
            });
            spec
        };
        let set = |rules| {
            MetaCommand::SetProject(oms_proto::meta::SetProject {
                id: "p".to_owned(),
                spec: Some(with_rules(rules)),
                ..Default::default()
            })
        };
        assert_eq!(crate::level_of(&set(FilterRules::Oms)), 1);
        assert_eq!(crate::level_of(&set(FilterRules::Source)), 12);

        let mixed = stored(11, with_rules(FilterRules::Unspecified));
        let applied = mixed.without_former_defaults(&set(FilterRules::Oms));
        assert_eq!(applied, Some(set(FilterRules::Unspecified)));

        let upgraded = stored(12, with_rules(FilterRules::Oms));
        assert_eq!(upgraded.without_former_defaults(&set(FilterRules::Oms)), None);
    }

    #[test]
    fn stored_filters_keep_the_rules_of_oms() {
        let table = |filter: &str| TableSelection {
            filter: filter.to_owned(),
            ..Default::default()
        };
        let mut spec = ProjectSpec::default();
        spec.databases.push(oms_proto::v1::DatabaseSelection {
            tables: vec![table("state = 'open'"), table("")],
            ..Default::default()
        });

        name_in_project(&mut spec);
        let rules: Vec<_> = spec.databases[0]
            .tables
            .iter()
            .map(TableSelection::filter_rules)
            .collect();
        assert_eq!(rules, [FilterRules::Oms, FilterRules::Unspecified]);
    }

    #[test]
    fn only_a_backup_from_before_level_12_gets_former_defaults() {
        for (level, expected) in [
            (11, ConflictGranularity::Row),
            (12, ConflictGranularity::Unspecified),
        ] {
            let mut state = stored(level, with_conflict_rule());
            state.recover(1, node(0, 12));
            assert_eq!(granularity(&state), expected, "level {level}");
        }
    }
}
