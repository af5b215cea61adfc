//! Derives from the metadata whose rows a change log keeps.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use oms_core::{LogScope, ProjectId, TableName};
use oms_meta::MetaState;
use oms_plan::{NewTables, table_name};
use oms_proto::{Feature, meta::ProjectRecord};
use parking_lot::Mutex;

use super::shared_log;
use crate::Metadata;

/// The tables that a log's own project, or any project that shares it, may come to decode.
///
/// It follows the metadata while capture runs, because a shared log's Store does not restart for its readers.
#[derive(derive_more::Debug)]
#[debug("ReadersScope({log})")]
pub(super) struct ReadersScope {
    metadata: Metadata,
    log: ProjectId,
    is_system_database: fn(&str) -> bool,
    cache: Mutex<CachedTables>,
}

#[derive(Default)]
struct CachedTables {
    /// The state that was looked at last.
    state: Weak<MetaState>,
    /// The readers' ids, versions and numbers of objects, when `tables` was derived.
    readers: Vec<(String, u64, usize)>,
    /// `None`: all tables.
    tables: Option<NeededTables>,
}

impl ReadersScope {
    pub(super) fn new(metadata: Metadata, log: ProjectId, is_system_database: fn(&str) -> bool) -> Self {
        Self {
            metadata,
            log,
            is_system_database,
            cache: Mutex::default(),
        }
    }

    fn refresh(&self, cache: &mut CachedTables, state: &Arc<MetaState>) {
        cache.state = Arc::downgrade(state);
        // An older node's decoder does not know the mark of omitted rows.
        if !state.supports(Feature::SafeDefaults) {
            return;
        }

        let own = state.project(self.log.as_str());
        let sharing = shared_log::sharing(state, &self.log);
        let mut projects: Vec<&ProjectRecord> = own.into_iter().chain(sharing).collect();
        // Tables count from the request of their addition on, well before their copy begins.
        let changes = projects
            .iter()
            .filter_map(|project| project.public.as_ref()?.changes.last());
        let additions: Vec<&ProjectRecord> = changes
            .filter(|change| change.finished_at_ms == 0)
            .filter_map(|change| state.project(&change.sub_project))
            .collect();
        projects.extend(additions);

        let identify = |project: &&ProjectRecord| {
            let public = project.public.as_ref()?;
            Some((public.id.clone(), public.version, project.selection.len()))
        };
        let readers: Vec<_> = projects.iter().filter_map(identify).collect();
        if readers != cache.readers {
            cache.readers = readers;
            cache.tables = Some(NeededTables::of(&projects));
        }
    }
}

impl LogScope for ReadersScope {
    fn keeps(&self, table: &TableName) -> bool {
        let mut cache = self.cache.lock();
        // A state that cannot be read changes nothing.
        if let Ok(state) = self.metadata.state()
            && cache.state.as_ptr() != Arc::as_ptr(&state)
        {
            self.refresh(&mut cache, &state);
        }

        let tables = cache.tables.as_ref();
        tables.is_none_or(|tables| tables.has(table, self.is_system_database))
    }
}

/// The tables that some projects have, or would take in if DDL gave a table their name.
struct NeededTables {
    named: BTreeSet<TableName>,
    /// They count also under `ddl: stop`, because a project may turn to `follow` with a backlog.
    rules: Vec<NewTables>,
}

impl NeededTables {
    fn of(projects: &[&ProjectRecord]) -> Self {
        let mut named = BTreeSet::new();
        let mut rules = Vec::new();

        for project in projects {
            let selected = project
                .selection
                .iter()
                .filter_map(|object| object.source.as_ref());
            named.extend(selected.map(table_name));

            // Rules that cannot be read were refused with the spec.
            let spec = project.public.as_ref().and_then(|public| public.spec.as_ref());
            rules.extend(spec.and_then(|spec| NewTables::of(spec).ok()));
        }
        Self { named, rules }
    }

    fn has(&self, table: &TableName, is_system_database: fn(&str) -> bool) -> bool {
        let is_matched = |rules: &NewTables| rules.destination(table).is_some();
        self.named.contains(table)
            || (!is_system_database(&table.database) && self.rules.iter().any(is_matched))
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::{QualifiedName, SelectedObject},
        v1::{MatchRules, Project, ProjectSpec},
    };

    use super::*;

    #[test]
    fn the_log_keeps_what_any_reader_has_or_may_get_by_ddl() {
        let by_name = ProjectRecord {
            selection: vec![SelectedObject {
                source: Some(QualifiedName {
                    database: "shop".to_owned(),
                    table: "orders".to_owned(),
                }),
                ..Default::default()
            }],
            ..Default::default()
        };
        let spec = ProjectSpec {
            rules: Some(MatchRules {
                include: vec!["*.user*".to_owned()],
                exclude: vec!["*.user_secrets".to_owned()],
            }),
            ..Default::default()
        };
        let by_rules = ProjectRecord {
            public: Some(Project {
                spec: Some(spec),
                ..Default::default()
            }),
            ..Default::default()
        };

        let needed = NeededTables::of(&[&by_name, &by_rules]);
        let has = |database: &str, table: &str| {
            needed.has(&TableName::new(database, table), |name| name == "mysql")
        };

        assert!(has("shop", "orders") && has("later", "users"));
        assert!(!has("shop", "cards"));
        assert!(!has("later", "user_secrets") && !has("mysql", "user"));
    }
}
