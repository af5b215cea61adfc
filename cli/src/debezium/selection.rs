//! Resolves the connector's filters against the source's catalog: tables, their columns and their keys.

use oms_proto::v1::{CatalogEntry, DatabaseSelection, MatchRules, ProjectSpec, TableSelection};

use super::{
    ConnectorKind, ConnectorSettings, SourceCatalog, TakeoverError,
    patterns::{NameFilter, NamePattern, WildcardRule, has_wildcard},
};

/// A table that the connector reads.
pub(super) struct SelectedTable {
    pub(super) database: String,
    pub(super) name: String,
    /// Empty: its own key.
    pub(super) key_columns: Vec<String>,
}

/// The settings that choose tables, columns and keys.
pub(super) struct TableFilters {
    kind: ConnectorKind,
    /// `database`, or `schema` in PostgreSQL.
    container: &'static str,
    databases: NameFilter,
    tables: NameFilter,
    columns: NameFilter,
    /// Columns whose values Debezium masks or truncates.
    hidden: Vec<NamePattern>,
    /// Patterns of `database.table.column`, in the order of the key.
    keys: Vec<NamePattern>,
}

impl TableFilters {
    pub(super) fn new(kind: ConnectorKind, settings: &mut ConnectorSettings) -> Result<Self, TakeoverError> {
        let container = if kind == ConnectorKind::Postgres {
            "schema"
        } else {
            "database"
        };
        let mut hidden = Vec::new();
        for setting in [settings.names("column.mask."), settings.names("column.truncate.")].concat() {
            // The name of a hashing mask ends with its salt.
            let shown = setting.split(".with.salt.").next().unwrap_or_default();
            let patterns = NamePattern::list(settings, &setting);
            hidden.extend(patterns.map_err(|error| TakeoverError(error.0.replace(&setting, shown)))?);
            settings.differs(
                shown,
                "values cannot be masked or truncated, so the spec leaves these columns out of the messages; a matching column that is added later, or is in a later table, is sent in the clear",
            );
        }
        let mut keys = Vec::new();
        let listed = settings.take("message.key.columns")?.unwrap_or_default();
        for entry in listed.split(';').filter(|entry| !entry.trim().is_empty()) {
            let (table, columns) = entry.split_once(':').ok_or_else(|| {
                TakeoverError(format!("`message.key.columns`: `{entry}` is not TABLE:COLUMNS"))
            })?;
            for column in columns.split(',') {
                let text = format!("{}.{}", table.trim(), column.trim());
                keys.push(NamePattern::new("message.key.columns", &text)?);
            }
        }
        Ok(Self {
            kind,
            container,
            databases: NameFilter::take(settings, container)?,
            tables: NameFilter::take(settings, "table")?,
            columns: NameFilter::take(settings, "column")?,
            hidden,
            keys,
        })
    }

    pub(super) fn reads_database(&self, database: &str) -> bool {
        self.databases.passes(database)
    }

    pub(super) fn reads_table(&self, database: &str, entry: &CatalogEntry) -> bool {
        !entry.view
            && self.reads_database(database)
            && self.tables.passes(&format!("{database}.{}", entry.name))
    }

    pub(super) fn concerns_columns(&self) -> bool {
        !self.columns.is_empty() || !self.hidden.is_empty() || !self.keys.is_empty()
    }

    /// Writes the selection into the spec, and gives its tables.
    pub(super) fn select(
        &self,
        catalog: &SourceCatalog,
        settings: &mut ConnectorSettings,
        spec: &mut ProjectSpec,
    ) -> Result<Vec<SelectedTable>, TakeoverError> {
        let (mut tables, mut databases) = (Vec::new(), Vec::new());
        for (database, entries) in catalog.iter().filter(|(name, _)| self.reads_database(name)) {
            let mut selection = DatabaseSelection {
                name: database.clone(),
                ..DatabaseSelection::default()
            };
            let is_whole = self.takes_new_tables(database);
            for entry in entries {
                if !self.reads_table(database, entry) {
                    selection
                        .exclude
                        .extend((is_whole && !entry.view).then(|| entry.name.clone()));
                    continue;
                }
                let (table, key_columns) = self.columns_of(database, entry, settings)?;
                if !is_whole || changes_columns(&table) {
                    selection.tables.push(table);
                }
                tables.push(SelectedTable {
                    database: database.clone(),
                    name: entry.name.clone(),
                    key_columns,
                });
            }
            selection.all_tables = is_whole && !selection.tables.is_empty();
            if is_whole || !selection.tables.is_empty() {
                databases.push(selection);
            }
        }
        if tables.is_empty() {
            return Err(TakeoverError(format!(
                "the connector's filters match no table that the data source {} shows; check its address and its account's privileges",
                spec.source
            )));
        }
        self.report_unmatched(catalog, &tables, settings);
        if !self.columns.is_empty() {
            let consequence = if self.columns.include.is_empty() {
                "it was applied to the columns that exist now: a column that is added later, or is in a later table, may be sent although the list would hide it; add it to `omit_columns`"
            } else {
                "it was applied to the columns that exist now: a table with `columns` sends no column that is added later, even if the list matches it, and a later table is sent with all its columns"
            };
            settings.differs(&self.columns.setting("column"), consequence);
        }
        let has_column_lists = databases.iter().flat_map(|d| &d.tables).any(changes_columns);
        let open = self.open_settings();
        match self.rules(catalog, &tables) {
            Some(rules) if !open.is_empty() && !has_column_lists => spec.rules = Some(rules),
            _ => {
                for setting in open {
                    settings.differs(
                        &setting,
                        "it was applied to what exists now: a new table is sent only if its database is selected as a whole, and then even if an exclude pattern matches it, and a new database or schema is not sent",
                    );
                }
                spec.databases = databases;
            }
        }
        Ok(tables)
    }

    /// Whether the include list admits any table of this database.
    fn takes_new_tables(&self, database: &str) -> bool {
        let covers = |pattern: &NamePattern| {
            pattern
                .table_wildcards()
                .is_some_and(|(_, table)| table == "*" || table == "?*")
                && pattern.matches(&format!("{database}.t"))
        };
        self.tables.include.is_empty() || self.tables.include.iter().any(covers)
    }

    /// Whether the column include list admits any column of this `database.table`.
    fn takes_new_columns(&self, table: &str) -> bool {
        // No column has this name, so only a wildcard matches it.
        let unknown = format!("{table}.\0");
        self.columns
            .include
            .iter()
            .any(|pattern| pattern.matches(&unknown))
    }

    /// The settings that a list of names cannot stand for, because they also decide about names that do not exist yet.
    fn open_settings(&self) -> Vec<String> {
        let is_name = |pattern: &NamePattern| {
            pattern
                .wildcards()
                .is_some_and(|parts| !parts.iter().any(|part| has_wildcard(part)))
        };
        let names_databases =
            !self.databases.include.is_empty() && self.databases.include.iter().all(is_name);
        let is_closed = |pattern: &NamePattern| {
            let is_whole = |(database, table): (String, String)| {
                (table == "*" || table == "?*") && (names_databases || !has_wildcard(&database))
            };
            is_name(pattern)
                || (self.tables.exclude.is_empty() && pattern.table_wildcards().is_some_and(is_whole))
        };
        let mut open = Vec::new();
        if self.tables.include.is_empty() && !names_databases {
            open.push(self.databases.setting(self.container));
        }
        if !self.tables.patterns().all(is_closed) {
            open.push(self.tables.setting("table"));
        }
        open
    }

    /// Match rules that select what the filters select, now and later; `None` if wildcards cannot say that.
    fn rules(&self, catalog: &SourceCatalog, tables: &[SelectedTable]) -> Option<MatchRules> {
        // One rule cannot require a database to match two patterns.
        let spans_databases = |pattern: &NamePattern| {
            pattern
                .table_wildcards()
                .is_some_and(|(database, _)| has_wildcard(&database))
        };
        if !self.databases.include.is_empty() && self.tables.include.iter().any(spans_databases) {
            return None;
        }
        let of_database = |pattern: &NamePattern| match pattern.wildcards()?.as_slice() {
            [database] => WildcardRule::new((database.clone(), "*".to_owned())),
            _ => None,
        };
        let of_table = |pattern: &NamePattern| WildcardRule::new(pattern.table_wildcards()?);
        let exclude = self
            .databases
            .exclude
            .iter()
            .map(of_database)
            .chain(self.tables.exclude.iter().map(of_table));
        let exclude = exclude.collect::<Option<Vec<WildcardRule>>>()?;
        let include: Vec<WildcardRule> = if !self.tables.include.is_empty() {
            // A rule that selects nothing is refused. Its pattern has been reported.
            let matching = self
                .tables
                .include
                .iter()
                .filter(|pattern| matches_table(pattern, tables));
            matching.map(of_table).collect::<Option<_>>()?
        } else if !self.databases.include.is_empty() {
            self.databases
                .include
                .iter()
                .map(of_database)
                .collect::<Option<_>>()?
        } else {
            vec![WildcardRule::new(("*".to_owned(), "*".to_owned()))?]
        };
        // Case counts in wildcards, and an unescaped dot may not be the one between the names. The catalog shows both.
        for (database, entries) in catalog {
            let any =
                |rules: &[WildcardRule], table: &str| rules.iter().any(|rule| rule.matches(database, table));
            let agrees = |entry: &CatalogEntry| {
                entry.view
                    || self.reads_table(database, entry)
                        == (any(&include, &entry.name) && !any(&exclude, &entry.name))
            };
            let is_reached =
                include.iter().any(|rule| rule.database.is_match(database)) && !any(&exclude, "");
            if !entries.iter().all(agrees) || (is_reached && !self.reads_database(database)) {
                return None;
            }
        }
        let selects = |rule: &WildcardRule| {
            tables
                .iter()
                .any(|table| rule.matches(&table.database, &table.name))
        };
        let texts =
            |rules: &[WildcardRule]| -> Vec<String> { rules.iter().map(|rule| rule.text.clone()).collect() };
        include.iter().all(selects).then(|| MatchRules {
            include: texts(&include),
            exclude: texts(&exclude),
        })
    }

    /// Reports patterns without a table: the account may not see what Debezium's does.
    fn report_unmatched(
        &self,
        catalog: &SourceCatalog,
        tables: &[SelectedTable],
        settings: &mut ConnectorSettings,
    ) {
        let unmatched = |pattern: &NamePattern| {
            format!(
                "`{}` matches nothing that the data source's account sees, so nothing is sent for it",
                pattern.text
            )
        };
        for pattern in &self.databases.include {
            if !catalog.keys().any(|name| pattern.matches(name)) {
                settings.differs(&self.databases.setting(self.container), unmatched(pattern));
            }
        }
        for pattern in self
            .tables
            .include
            .iter()
            .filter(|pattern| !matches_table(pattern, tables))
        {
            settings.differs("table.include.list", unmatched(pattern));
        }
    }

    /// A table's choice of columns, and its key columns.
    fn columns_of(
        &self,
        database: &str,
        entry: &CatalogEntry,
        settings: &mut ConnectorSettings,
    ) -> Result<(TableSelection, Vec<String>), TakeoverError> {
        let name = format!("{database}.{}", entry.name);
        if self.kind == ConnectorKind::Postgres && entry.partitioned {
            settings.differs(
                "publish.via.partition.root",
                format!("changes of {name} go to its own topic, not to a topic for each partition"),
            );
        }
        let mut table = TableSelection {
            name: entry.name.clone(),
            ..TableSelection::default()
        };
        if !self.concerns_columns() {
            return Ok((table, Vec::new()));
        }
        if entry.columns.is_empty() {
            return Err(TakeoverError(format!(
                "the node did not give the columns of {name}; upgrade it to this program's release"
            )));
        }
        let (sent, omitted): (Vec<String>, Vec<String>) = entry.columns.iter().cloned().partition(|column| {
            let column = format!("{name}.{column}");
            self.columns.passes(&column) && !self.hidden.iter().any(|pattern| pattern.matches(&column))
        });
        if sent.is_empty() {
            return Err(TakeoverError(format!(
                "no column of {name} passes `{}`; add its key columns, or exclude the table",
                self.columns.setting("column")
            )));
        }
        // An include list must also hide columns that are added later.
        if self.columns.include.is_empty() {
            table.omit_columns = omitted;
        } else if !omitted.is_empty() || !self.takes_new_columns(&name) {
            table.columns = sent;
        }
        let mut key_columns = Vec::new();
        for pattern in &self.keys {
            for column in &entry.columns {
                if pattern.matches(&format!("{name}.{column}")) && !key_columns.contains(column) {
                    key_columns.push(column.clone());
                }
            }
        }
        Ok((table, key_columns))
    }
}

fn changes_columns(table: &TableSelection) -> bool {
    !table.columns.is_empty() || !table.omit_columns.is_empty()
}

fn matches_table(pattern: &NamePattern, tables: &[SelectedTable]) -> bool {
    tables
        .iter()
        .any(|table| pattern.matches(&format!("{}.{}", table.database, table.name)))
}
