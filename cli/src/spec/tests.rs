//! Tests parsing spec files, and their error messages.

use proptest::prelude::*;

use super::*;

fn refused(text: &str, name: &str) -> String {
    parse_spec(text.as_bytes(), name).unwrap_err().to_string()
}

#[test]
fn reads_both_formats() {
    let yaml = "name: x\nsource: a\ndatabases:\n  - name: shop\n    tables: [{name: t, rename_to: u}]\n";
    let json =
        r#"{"name":"x","source":"a","databases":[{"name":"shop","tables":[{"name":"t","rename_to":"u"}]}]}"#;
    let expected = parse_spec(yaml.as_bytes(), "a.yaml").unwrap();
    assert_eq!(expected.databases[0].tables[0].rename_to, "u");
    assert_eq!(parse_spec(json.as_bytes(), "a.json").unwrap(), expected);
    assert_eq!(parse_spec(json.as_bytes(), "-").unwrap(), expected);
    assert_eq!(parse_spec(yaml.as_bytes(), "-").unwrap(), expected);
    let bom = [b"\xef\xbb\xbf", yaml.as_bytes()].concat();
    assert_eq!(parse_spec(&bom, "a.yaml").unwrap(), expected);
}

#[test]
fn names_line_column_field_and_what_was_meant() {
    for (name, text, expected) in [
        (
            "a.yaml",
            "name: x\ndatabases:\n  - nam: shop\n",
            "a.yaml:3:5: databases[0].nam: unknown field `nam`, expected one of `name`, `rename_to`, `tables`, `exclude`, `all_tables` (did you mean `name`?)",
        ),
        (
            "a.json",
            "{\"name\": \"x\",\n \"databases\": [{\"nam\": \"shop\"}]}",
            "a.json:2:21: databases[0].nam: unknown field `nam`, expected one of `name`, `rename_to`, `tables`, `exclude`, `all_tables` (did you mean `name`?)",
        ),
        (
            "a.yaml",
            "full:\n  workers: 1\n  on_existing_rows: stopp\n",
            "a.yaml:3:21: full.on_existing_rows: unknown value `stopp`, expected `stop` or `ignore` (did you mean `stop`?)",
        ),
        (
            "a.yaml",
            "full:\n  workers: many\n",
            "a.yaml:2:12: full.workers: invalid type: string \"many\", expected a whole number from 0 to 4294967295",
        ),
        (
            "a.yaml",
            "full:\n  workers: -1\n",
            "a.yaml:2:12: full.workers: invalid type: integer `-1`, expected a whole number from 0 to 4294967295",
        ),
        (
            "a.json",
            "{\"name\": 12}",
            "a.json:1:11: name: invalid type: integer `12`, expected a string (put the value between quotes)",
        ),
        (
            "a.yaml",
            "name:\n",
            "a.yaml:1:1: name: invalid type: nothing, expected a string (the value is missing)",
        ),
        (
            "a.yaml",
            "databases:\n  - name: a\n    rename_to: null # none\n",
            "a.yaml:3:5: databases[0].rename_to: invalid type: nothing, expected a string (the value is missing)",
        ),
        (
            "a.yaml",
            "labels: [a, ~]\n",
            "a.yaml:1:9: labels[1]: invalid type: nothing, expected a string (the value is missing)",
        ),
        (
            "a.json",
            "{\"name\": null}",
            "a.json:1:14: name: invalid type: null, expected a string (the value is missing)",
        ),
        (
            "a.yaml",
            "databases: shop\n",
            "a.yaml:1:12: databases: invalid type: string \"shop\", expected a sequence (a list is wanted: `[…]`, or lines that begin with `- `)",
        ),
        (
            "a.yaml",
            "full: fast\n",
            "a.yaml:1:7: full: invalid type: string \"fast\", expected fields and their values",
        ),
        (
            "a.yaml",
            "name: a\nname: b\n",
            "a.yaml:2:1: name: duplicate field `name`",
        ),
        (
            "a.json",
            "{\"name\":\"a\",\"name\":\"b\"}",
            "a.json:1:18: name: duplicate field `name`",
        ),
        (
            "a.yaml",
            "name: a\n---\nname: b\n",
            "a.yaml: the file holds several documents (`---`); a spec file holds one project",
        ),
        ("a.json", "{} {}", "a.json:1:4: trailing characters"),
        (
            "a.json",
            "{\n\"name\": \"a\n\"}",
            "a.json:2:11: name: control character (\\u0000-\\u001F) found while parsing a string",
        ),
        ("a.yaml", "", "a.yaml: the file is empty"),
        ("a.json", " \n", "a.json: the file is empty"),
        ("a.yaml", "# nothing\n", "a.yaml: the file is empty"),
        (
            "a.yaml",
            "- name: a\n",
            "a.yaml:1:1: invalid type: sequence, expected fields and their values",
        ),
    ] {
        assert_eq!(refused(text, name), expected);
    }
}

#[test]
fn an_empty_group_is_no_mistake() {
    let spec = parse_spec(b"name: null-free\nfull:\n# lanes: 4\nverify: ~\n", "a.yaml").unwrap();
    assert_eq!((spec.full, spec.verify), (None, None));
}

#[test]
fn a_printed_spec_is_short_and_reads_the_same() {
    let text = "name: a\nsource: s\ndestination: d\nsteps:\n  full: true\n\
                rules:\n  include:\n  - shop.*\n  - '`a`.`b`=c.d'\nfull:\n  concurrency: fast\n";
    let spec = parse_spec(text.as_bytes(), "a.yaml").unwrap();
    let printed = print_spec(&spec).unwrap();
    assert_eq!(parse_spec(printed.as_bytes(), "a.yaml").unwrap(), spec);
    assert_eq!(printed.lines().count(), text.lines().count(), "{printed}");
}

#[test]
fn broken_syntax_is_placed() {
    let error = refused("name: a\nlabels: [a\nsource: b\n", "a.yaml");
    assert!(error.starts_with("a.yaml:3:"), "{error}");
    assert!(refused("{\"name\": }", "a.json").starts_with("a.json:1:10:"));
    let error = parse_spec(b"name: a\nsource: \xff\n", "a.yaml").unwrap_err();
    assert_eq!(
        error.to_string(),
        "a.yaml:2:9: the file is not UTF-8 text (save it with the encoding UTF-8)"
    );
}

fn yaml(text: &str) -> ProjectSpec {
    parse_spec(text.as_bytes(), "a.yaml").unwrap()
}

#[test]
fn other_spellings_read_like_the_usual_one() {
    for (other, usual) in [
        (
            "steps: {full: false}",
            "steps: {schema: true, incremental: true, verification: true}",
        ),
        (
            "steps: {full: false}\nkafka: {}",
            "steps: {schema: true, incremental: true}\nkafka: {}",
        ),
        ("steps: {schema: true, full: false}", "steps: {schema: true}"),
        (
            "incremental: {dml: {delete: false}}",
            "incremental: {dml: {insert: true, update: true}}",
        ),
        (
            "schema: {postpone_indexes: yes, omit_views: No}",
            "schema: {postpone_indexes: true}",
        ),
        (
            "schema: {postpone_indexes: false}",
            "schema: {indexes_with_tables: true}",
        ),
        (
            "full: {chunk_rows: 10_000, workers: '5'}",
            "full: {chunk_rows: 10000, workers: 5}",
        ),
        (
            "databases: [v, {name: w, tables: [t]}]",
            "databases: [{name: v}, {name: w, tables: [{name: t}]}]",
        ),
        (
            "full: {concurrency: CONCURRENCY_FAST}",
            "full: {concurrency: fast}",
        ),
        ("full: {onExistingRows: ON_EXISTING_ROWS_UNSPECIFIED}", "full: {}"),
        (
            "incremental: {startAt: '1700000000500'}",
            "incremental: {start_at: '2023-11-14T22:13:20.5Z'}",
        ),
        (
            "incremental: {start_at: 1700000000}",
            "incremental: {start_at: '2023-11-14T22:13:20Z'}",
        ),
        (
            "incremental: {bidirectional: true}",
            "incremental: {both_ways: true}",
        ),
        ("labels: [&a x, &a y, *a, &b z]", "labels: [x, y, y, z]"),
        ("name: 007", "name: '007'"),
        (
            "databases: [&d {name: a, rename_to: x}, {<<: *d, name: b}, {name: c, <<: [*d]}]",
            "databases: [{name: a, rename_to: x}, {name: b, rename_to: x}, {name: c, rename_to: x}]",
        ),
    ] {
        assert_eq!(yaml(other), yaml(usual), "{other}");
    }
    let steps = yaml("steps: {schema: true}").steps.unwrap();
    assert!(steps.schema && !steps.full && !steps.incremental && !steps.verification);
    let utf16: Vec<u8> = "\u{feff}name: bücher\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_eq!(parse_spec(&utf16, "a.yaml").unwrap().name, "bücher");
}

/// YAML parsers disagree about these scalars, and users' files depend on the results.
#[test]
fn scalars_keep_their_released_meaning() {
    for name in [
        "yes", "No", "on", "True", "010", "1e3", "0x10", "1_000", "1.10", ".inf",
    ] {
        let spec = yaml(&format!("name: {name}"));
        assert_eq!(spec.name, name);
        assert_eq!(yaml(&print_spec(&spec).unwrap()), spec);
    }
    for (text, name) in [("!!str null", "null"), ("'~'", "~")] {
        let spec = yaml(&format!("name: {text}"));
        assert_eq!(spec.name, name);
        assert_eq!(yaml(&print_spec(&spec).unwrap()), spec);
    }
    for (text, expected) in [
        ("010", Some(10)),
        ("0o10", Some(8)),
        ("0x10", Some(16)),
        ("0b10", Some(2)),
        ("+5", Some(5)),
        ("1_000", Some(1000)),
        ("!!int '5'", Some(5)),
        ("1e3", None),
        ("~", None),
    ] {
        let spec = parse_spec(format!("full:\n  workers: {text}").as_bytes(), "a.yaml");
        assert_eq!(
            spec.ok().map(|spec| spec.full.unwrap().workers),
            expected,
            "{text}"
        );
    }
}

#[test]
fn a_spec_may_list_100_000_tables() {
    let mut text = "databases:\n- name: shop\n  tables:\n".to_owned();
    text.extend((0..100_000).map(|i| format!("  - name: t{i}\n")));
    let spec = yaml(&text);
    assert_eq!(spec.databases[0].tables.len(), 100_000);
    assert_eq!(spec.databases[0].tables[99_999].name, "t99999");
}

#[test]
fn what_could_mean_the_opposite_is_refused() {
    for (text, start, cause) in [
        (
            "databases:\n- name: v\n  tables:\n  # - name: a\n",
            "a.yaml:3:3: databases[0].tables:",
            "no entries",
        ),
        (
            "databases:\n- tables:\n  - filter: ! id > 1\n",
            "a.yaml:3:",
            "between quotes",
        ),
        (
            "databases:\n- tables:\n  - filter: !deleted\n",
            "a.yaml:3:",
            "between quotes",
        ),
        ("databases:\n\t- name: v\n", "a.yaml:2:1:", "tab"),
        (
            "incremental:\n  dml: {insert: no, update: no, delete: no}",
            "a.yaml:2:8: incremental.dml:",
            "all is false",
        ),
        (
            "databases: [{rename_to: a, renameTo: b}]",
            "a.yaml:1:28:",
            "duplicate field `rename_to`",
        ),
    ] {
        let error = refused(text, "a.yaml");
        assert!(error.starts_with(start) && error.contains(cause), "{error}");
    }
}

#[test]
fn a_stored_group_that_means_all_is_printed_so() {
    let mut stored = yaml("incremental: {dml: {insert: true}}\ndatabases: [{name: v, tables: [t]}]");
    stored.steps = Some(Default::default());
    stored.databases[0].tables[0].dml = Some(Default::default());
    let json = serde_json::to_string(&with_explicit_selections(stored.clone())).unwrap();
    for read in [
        yaml(&print_spec(&stored).unwrap()),
        parse_spec(json.as_bytes(), "a.json").unwrap(),
    ] {
        let dml = read.databases[0].tables[0].dml.unwrap();
        assert!(dml.insert && dml.update && dml.delete && read.steps.is_none());
        assert_eq!(read.incremental, stored.incremental);
    }
}

#[test]
fn every_field_of_a_spec_has_a_shape() {
    use prost_reflect::Kind;
    let Some(ExpectedValue::Group(spec)) = ExpectedValue::of_message("oms.v1.ProjectSpec") else {
        panic!("a spec is a group")
    };
    let mut messages = vec![spec];
    while let Some(message) = messages.pop() {
        for field in message.fields() {
            match field.kind() {
                Kind::Message(inner) if !field.is_map() => messages.push(inner),
                Kind::Int64 => assert_eq!(field.name(), "start_at"),
                Kind::Enum(_) | Kind::String | Kind::Bool | Kind::Uint32 | Kind::Uint64 => {}
                _ => panic!("{} cannot be read from a file", field.full_name()),
            }
        }
    }
}

#[test]
fn limits_are_stated() {
    let deep = format!("labels: {}", "[".repeat(100_000));
    assert!(refused(&deep, "a.yaml").contains("more than 1000 brackets"));
    let aliased = format!(
        "name: &a {}\nlabels: [{}]",
        "x".repeat(1 << 20),
        "*a, ".repeat(5_000)
    );
    assert!(refused(&aliased, "a.yaml").contains("larger than 32 MiB"));
    assert!(refused(&"- ".repeat(100_000), "a.yaml").contains("recursion limit"));
}

#[test]
fn hostile_documents_are_refused() {
    let mut bomb = "a: &a [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for pair in ["ab", "bc", "cd", "de", "ef", "fg", "gh", "hi"].map(|p| p.split_at(1)) {
        let (from, to) = pair;
        bomb += &format!(
            "{to}: &{to} [*{from}, *{from}, *{from}, *{from}, *{from}, *{from}, *{from}, *{from}, *{from}]\n"
        );
    }
    refused(&bomb, "a.yaml");
    refused(&"[".repeat(200_000), "a.json");
    refused(&"[".repeat(5_000), "a.yaml");
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300), json in any::<bool>()) {
        let _ = parse_spec(&bytes, if json { "a.json" } else { "a.yaml" });
    }

    #[test]
    fn arbitrary_structures_never_panic(text in "[a-z:{}\\[\\]\"'`,& *!|>0-9\\n-]{0,120}", json in any::<bool>()) {
        if let Err(error) = parse_spec(text.as_bytes(), if json { "a.json" } else { "a.yaml" }) {
            prop_assert!(!error.to_string().is_empty());
        }
    }

    #[test]
    fn what_is_written_is_read(name in "\\PC{1,20}", source in "\\PC{0,10}", lanes in any::<u32>()) {
        let spec = ProjectSpec {
            name,
            source,
            incremental: Some(oms_proto::v1::IncrementalOptions { lanes, ..Default::default() }),
            ..Default::default()
        };
        let json = serde_json::to_string(&spec).unwrap();
        prop_assert_eq!(&parse_spec(json.as_bytes(), "a.json").unwrap(), &spec);
        let yaml = yaml_serde::to_string(&spec).unwrap();
        prop_assert_eq!(&parse_spec(yaml.as_bytes(), "a.yaml").unwrap(), &spec);
    }
}

#[test]
fn a_switch_that_is_on_by_default_keeps_its_value_in_a_printed_spec() {
    for section in ["kafka", "rocketmq"] {
        for value in [true, false] {
            let text = format!("name: p\n{section}:\n  split_key_change: {value}\n");
            let spec = parse_spec(text.as_bytes(), "spec.yaml").unwrap();

            assert!(
                print_spec(&spec)
                    .unwrap()
                    .contains(&format!("split_key_change: {value}"))
            );
        }
    }
}
