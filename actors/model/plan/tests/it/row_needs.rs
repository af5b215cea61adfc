//! What a project needs of the rows in its change log.

use oms_core::{Column, ColumnType, Key, KeyPart, TableName, TableSchema};
use oms_plan::RowNeeds;
use oms_proto::{
    meta::{ProjectRecord, QualifiedName, SelectedObject},
    v1::{
        ConflictOptions, DatabaseSelection, DmlSelection, IncrementalOptions, KafkaOptions, MessageDialect,
        Project, ProjectSpec, Step, StepKind, TableSelection, TopicRule,
    },
};

const COPY: [StepKind; 2] = [StepKind::StructTransfer, StepKind::FullTransfer];

/// A project of the table `d.t`.
fn project(kinds: &[StepKind]) -> ProjectRecord {
    let step = |kind: &StepKind| Step {
        kind: *kind as i32,
        ..Step::default()
    };
    let table = SelectedObject {
        source: Some(QualifiedName {
            database: "d".to_owned(),
            table: "t".to_owned(),
        }),
        ..SelectedObject::default()
    };

    ProjectRecord {
        public: Some(Project {
            steps: kinds.iter().map(step).collect(),
            ..Project::default()
        }),
        selection: vec![table],
        ..ProjectRecord::default()
    }
}

fn with_incremental(options: IncrementalOptions) -> ProjectSpec {
    ProjectSpec {
        incremental: Some(options),
        ..ProjectSpec::default()
    }
}

/// A spec with these options for `d.t`.
fn with_table(options: TableSelection) -> ProjectSpec {
    let database = DatabaseSelection {
        name: "d".to_owned(),
        tables: vec![TableSelection {
            name: "t".to_owned(),
            ..options
        }],
        ..DatabaseSelection::default()
    };
    ProjectSpec {
        databases: vec![database],
        ..ProjectSpec::default()
    }
}

#[test]
fn only_tables_that_the_project_creates_and_fills_allow_omissions() {
    let allows = |project: &ProjectRecord| RowNeeds::new(&ProjectSpec::default(), project).allows_omissions;

    assert!(allows(&project(&COPY)));
    assert!(!allows(&project(&[StepKind::StructTransfer])));
    assert!(!allows(&project(&[StepKind::FullTransfer])));

    let read_by_others = ProjectRecord {
        keeps_log: true,
        ..project(&COPY)
    };
    assert!(!allows(&read_by_others));
}

#[test]
fn options_that_read_or_insert_whole_rows_allow_no_omissions() {
    let allows = |spec: &ProjectSpec| RowNeeds::new(spec, &project(&COPY)).allows_omissions;
    assert!(allows(&with_table(TableSelection::default())));
    assert!(allows(&with_incremental(IncrementalOptions::default())));

    let dml = Some(DmlSelection {
        insert: false,
        update: true,
        delete: true,
    });
    let specs = [
        with_incremental(IncrementalOptions {
            dml,
            ..IncrementalOptions::default()
        }),
        with_incremental(IncrementalOptions {
            both_ways: true,
            ..IncrementalOptions::default()
        }),
        with_table(TableSelection {
            dml,
            ..TableSelection::default()
        }),
        with_table(TableSelection {
            filter: "n > 1".to_owned(),
            ..TableSelection::default()
        }),
        ProjectSpec {
            conflicts: Some(ConflictOptions::default()),
            ..ProjectSpec::default()
        },
    ];
    for spec in specs {
        assert!(!allows(&spec), "{spec:?}");
    }
}

/// The table `d.t`, with a unique key on a prefix of the required `code`, and one on the optional `mail`.
fn table_without_row_key() -> TableSchema {
    let column = |name: &str, nullable| Column {
        name: name.to_owned(),
        ty: ColumnType::VarBinary { length: 20 },
        nullable,
        generated: None,
        invisible: false,
        declared: Default::default(),
    };
    let key = |name: &str, column, prefix| Key {
        name: name.to_owned(),
        primary: false,
        parts: vec![KeyPart {
            column: Some(column),
            prefix,
        }],
    };

    TableSchema {
        name: TableName::new("d", "t"),
        engine: String::new(),
        columns: vec![column("code", false), column("mail", true)].into(),
        keys: vec![key("code", 0, Some(8)), key("mail", 1, None)],
        estimated_rows: 0,
        estimated_bytes: 0,
        cascades: Vec::new(),
    }
}

#[test]
fn topic_rules_and_the_dialect_choose_the_keys_of_messages() {
    let table = table_without_row_key();
    let key_names = |options: KafkaOptions| -> Vec<String> {
        let spec = ProjectSpec {
            kafka: Some(options),
            ..ProjectSpec::default()
        };
        let keys = RowNeeds::new(&spec, &ProjectRecord::default()).message_keys(&table);
        keys.iter().map(|key| key.name.clone()).collect()
    };
    let keyed_by_mail = |tables: &str| KafkaOptions {
        topics: vec![TopicRule {
            tables: tables.to_owned(),
            key_columns: vec!["mail".to_owned()],
            ..TopicRule::default()
        }],
        ..KafkaOptions::default()
    };

    assert_eq!(key_names(keyed_by_mail("d.*")), ["mail"]);
    assert!(key_names(keyed_by_mail("other.*")).is_empty());

    let debezium = KafkaOptions {
        dialect: MessageDialect::Debezium3 as i32,
        ..KafkaOptions::default()
    };
    assert_eq!(key_names(debezium), ["code"]);
}
