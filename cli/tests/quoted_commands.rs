//! Tests that the commands and flags quoted in docs and messages exist.

use std::path::Path;

/// Calls `visit` with every page and every source file that is no test.
fn walk(folder: &Path, visit: &mut impl FnMut(&Path, &str)) {
    for entry in std::fs::read_dir(folder).unwrap().flatten() {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        if name.starts_with('.')
            || ["target", "node_modules", "tests", "test-results"].contains(&name.as_str())
        {
            continue;
        }
        if entry.file_type().unwrap().is_dir() {
            walk(&path, visit);
        } else if [".md", ".rs", ".proto", ".yaml"]
            .iter()
            .any(|ending| name.ends_with(ending))
        {
            visit(&path, &std::fs::read_to_string(&path).unwrap());
        }
    }
}

/// The arguments of the commands in backquotes and in blocks of code. Those of projects may lack the program's name.
fn quoted(text: &str) -> Vec<&str> {
    let spans = |start: &'static str, skipped: usize| {
        let rests = text
            .match_indices(start)
            .map(move |(at, _)| &text[at + skipped..]);
        rests.filter_map(|rest| Some(rest.split_once('`')?.0))
    };
    let blocks = text.split("```").skip(1).step_by(2).flat_map(str::lines);
    spans("`omsnode ", "`omsnode ".len())
        .chain(spans("`project ", 1))
        .chain(blocks.filter_map(|line| line.strip_prefix("omsnode ")))
        // The first line of a backup, and the one that a node prints when it has started.
        .filter(|line| !["backup", "is ready on ADDRESS"].contains(line))
        .collect()
}

/// The first subcommand or long flag that the parser does not have. Values are not parsed, since most are placeholders.
fn unknown<'a>(mut command: &clap::Command, line: &'a str) -> Option<&'a str> {
    let words = line
        .split_whitespace()
        .filter(|word| !["\\", "//", "///", "//!"].contains(word));
    let mut words = words.take_while(|word| !word.starts_with(['#', '|', '&', '>']));
    while let Some(word) = words.next() {
        let word = word.trim_matches(['[', ']']);
        let name = word.split('=').next().unwrap();
        let is_literal = name.bytes().all(|b| b.is_ascii_lowercase() || b == b'-');
        if let Some(long) = name.strip_prefix("--").filter(|_| is_literal) {
            let is_it = |a: &&clap::Arg| {
                a.get_long() == Some(long) || a.get_all_aliases().is_some_and(|all| all.contains(&long))
            };
            let Some(flag) = command.get_arguments().find(is_it) else {
                return Some(word);
            };
            if flag.get_action().takes_values() && name == word {
                words.next();
            }
        } else if let Some(below) = command.find_subcommand(word) {
            command = below;
        } else if command.has_subcommands() && command.get_positionals().next().is_none() {
            return (is_literal && !word.starts_with('-')).then_some(word);
        }
    }
    None
}

#[test]
fn the_parser_has_them() {
    let mut parser = oms_cli::command_line();
    parser.build();
    assert_eq!(unknown(&parser, "project differences shop"), Some("differences"));
    assert_eq!(
        unknown(&parser, "--server a project diff NAME --rows"),
        Some("--rows")
    );
    let (mut count, mut wrong) = (0, Vec::new());
    walk(
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap(),
        &mut |path, text| {
            for line in quoted(text) {
                count += 1;
                wrong.extend(
                    unknown(&parser, line).map(|word| format!("{}: {word} in `{line}`", path.display())),
                );
            }
        },
    );
    assert!(count > 300, "only {count} commands were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
