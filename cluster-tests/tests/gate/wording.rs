//! Checks that the product prints the phrases of `../wording.rs`, and that tests match no others.

use std::fs;

use crate::docs::{files, root};
use crate::phrases::PHRASES;

/// Literals that read like prose but are not omsnode's wording.
const NOT_WORDING: &[&str] = &[
    // The operating system's message.
    "No space left",
    // A test's own texts.
    "a secret",
    "the source is read-only",
    // Names of objects, and precheck items with their sides.
    "trigger/public.touch on accounts",
    "unique key",
    "LOOP_TEST at source",
    "LOOP_TEST at destination",
];

/// The string literals of Rust code, each after the code that precedes it. Continued lines are joined; other escapes stay.
fn literals(code: &str) -> Vec<(&str, String)> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(skipped) = code[at..].find(['"', '\'', '/']) {
        at += skipped;
        let (before, rest) = code.split_at(at);
        if rest.starts_with("//") {
            at += rest.find('\n').unwrap_or(rest.len());
        } else if rest.starts_with("'\"'") || rest.starts_with("'\\\"'") {
            at += 3;
        } else if let Some(body) = rest.strip_prefix('"') {
            let prefix = before.trim_end_matches('#');
            let mut end = 0;
            if prefix.ends_with('r') {
                end = body.find(&format!("\"{}", &before[prefix.len()..])).unwrap();
            } else {
                while body.as_bytes()[end] != b'"' {
                    end += if body.as_bytes()[end] == b'\\' { 2 } else { 1 };
                }
            }
            let mut lines = body[..end].split("\\\n");
            let mut text = lines.next().unwrap().to_owned();
            text.extend(lines.map(str::trim_start));
            found.push((before, text));
            at += end + 2;
        } else {
            at += 1;
        }
    }
    found
}

/// The string literals of a Rust file outside its unit tests, one per line, or the whole of a script.
fn messages(file: &str) -> String {
    let text = fs::read_to_string(root().join(file)).unwrap_or_else(|e| panic!("{file}: {e}"));
    if !file.ends_with(".rs") {
        return text;
    }
    let product = text.split("\nmod tests {").next().unwrap();
    let texts: Vec<String> = literals(product).into_iter().map(|(_, text)| text).collect();
    texts.join("\n")
}

/// Whether the text has `count` plain words in a row. SQL keywords, codes, flags and quoted names are not plain words.
fn has_words(text: &str, count: usize) -> bool {
    let is_word = |word: &&str| {
        let word = word.trim_end_matches([',', ';', '.']);
        let word = word.strip_prefix(char::is_uppercase).unwrap_or(word);
        !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase())
    };
    let words: Vec<&str> = text.split(' ').collect();
    words.windows(count).any(|run| run.iter().all(is_word))
}

/// The literals of a test that match prose: two words given to a search method of `str`, or, since tables of cases and
/// assertion functions hide the search, three words anywhere that are part of the product's messages.
fn matched_prose(code: &str, product: &str) -> Vec<String> {
    const SEARCHES: &[&str] = &[
        ".contains(",
        ".starts_with(",
        ".ends_with(",
        ".matches(",
        ".find(",
        ".split_once(",
        ".rsplit_once(",
        ".strip_prefix(",
        ".strip_suffix(",
    ];
    let mut found = Vec::new();
    for (before, text) in literals(code) {
        let call = before.trim_end().trim_end_matches("&format!(").trim_end();
        let is_searched = SEARCHES.iter().any(|search| call.ends_with(search)) && has_words(&text, 2);
        let is_quoted = has_words(&text, 3) && product.contains(&text);
        if is_searched || is_quoted {
            let is_command = text.starts_with("omsnode ") || product.contains(&format!("omsnode {text}"));
            if !is_command && !NOT_WORDING.contains(&text.as_str()) {
                found.push(text);
            }
        }
    }
    found
}

#[test]
fn every_phrase_is_in_the_product() {
    let mut missing = Vec::new();
    for &(file, phrases) in PHRASES {
        let printed = messages(file);
        for &phrase in phrases {
            if !printed.contains(phrase) {
                missing.push(format!("{file}: {phrase}"));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "reworded or moved; update wording.rs: {missing:#?}"
    );
}

#[test]
fn no_other_file_matches_prose() {
    let sources = PHRASES.iter().filter(|(file, _)| file.ends_with(".rs"));
    let product = sources
        .map(|(file, _)| messages(file))
        .collect::<Vec<_>>()
        .join("\n");
    let mut paths = Vec::new();
    files(&root().join("cluster-tests/tests"), ".rs", &mut paths);
    assert!(paths.len() > 100, "{paths:?}");
    let mut found = Vec::new();
    for path in paths.iter().filter(|path| !path.ends_with("wording.rs")) {
        for text in matched_prose(&fs::read_to_string(path).unwrap(), &product) {
            found.push(format!("{}: {text}", path.display()));
        }
    }
    assert!(
        found.is_empty(),
        "assert a code or a field, or name the phrase in wording.rs: {found:#?}"
    );
}

#[test]
fn prose_is_told_from_codes_and_names() {
    let code = r##"
        // log.contains("in a comment")
        log.contains('"') && log.contains(r#"a "raw" `name`"#);
        log.contains("OMS-API-0001") && log.contains("DROP TABLE t") && log.contains("column `id`");
        log.contains(&format!("node {id} has left"));
        refused("project template list", "is not \
            known");
    "##;
    let product = "{name} is not known; see `omsnode project template list`";
    assert_eq!(
        matched_prose(code, product),
        ["node {id} has left", "is not known"]
    );
}
