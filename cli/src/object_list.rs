//! Parses and writes CSV object lists: the tables and views to migrate, and their destination names.

use std::{collections::BTreeMap, fmt};

use oms_proto::v1::{DatabaseSelection, FilterRules, MatchRules, ProjectSpec, TableSelection};
use oms_sql::quote_identifier;

use crate::{
    column_mapping::{read_columns, write_columns},
    output::amount,
    text_file,
};

/// The columns, in the order in which lists are written.
const COLUMNS: [&str; 6] = [
    "source_database",
    "source_table",
    "destination_database",
    "destination_table",
    "column_mapping",
    "filter",
];

/// The normalized headings of each of [`COLUMNS`]. `node/console/src/object-list/header.ts` has the same.
const HEADINGS: [&[&str]; 6] = [
    &["sourcedatabase", "源库", "源数据库"],
    &["sourcetable", "源表"],
    &["destinationdatabase", "targetdatabase", "目标库", "目标数据库"],
    &["destinationtable", "targettable", "目标表"],
    &["columnmapping", "列映射"],
    &["filter", "rowfilter", "rowfiltercondition", "行过滤条件"],
];

/// The normalized headings under which OMS writes filters. These have its rules.
const OMS_FILTER_HEADINGS: [&str; 2] = ["rowfiltercondition", "行过滤条件"];

/// Columns of OMS's lists that are accepted only while they are empty.
const UNSUPPORTED_HEADINGS: [&str; 2] = ["selectedcolumns", "shardingcolumns"];

const SEPARATORS: [u8; 4] = *b",;\t|";

/// The header is searched for in this many lines that are not blank.
const MAX_LEADING_LINES: usize = 100;

const NO_OBJECTS: &str = "the list names no objects";
const MISSING_COLUMNS: &str = "a header must name the columns source_database and source_table";

/// The selection that an object list makes: rules that match each object by name or, if any table has a filter or a
/// column mapping, the same objects grouped by database.
#[derive(Clone, Debug, PartialEq)]
pub enum ObjectList {
    /// For a spec's `rules`.
    Rules(MatchRules),
    /// For a spec's `databases`.
    Databases(Vec<DatabaseSelection>),
}

impl ObjectList {
    /// Puts it in the place of what a spec selects.
    pub fn replace(self, spec: &mut ProjectSpec) {
        (spec.rules, spec.databases) = match self {
            Self::Rules(rules) => (Some(rules), Vec::new()),
            Self::Databases(databases) => (None, databases),
        };
    }
}

/// Mistakes that are shown; a list in a wrong format has one in every line.
const MAX_SHOWN_ERRORS: usize = 50;

/// All errors found in an object list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectListError {
    /// The file, as the user named it.
    pub file: String,
    /// Lines from 1, and what is wrong there.
    pub mistakes: Vec<(u64, String)>,
}

impl fmt::Display for ObjectListError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (line, what)) in self.mistakes.iter().take(MAX_SHOWN_ERRORS).enumerate() {
            let end = if i == 0 { "" } else { "\n" };
            write!(f, "{end}{}:{line}: {what}", self.file)?;
        }
        match self.mistakes.len().saturating_sub(MAX_SHOWN_ERRORS) {
            0 => Ok(()),
            more => write!(f, "\n{more} more lines with mistakes"),
        }
    }
}

impl std::error::Error for ObjectListError {}

/// Reads a list: after any title rows, a header names the columns in any order, and each further line an object. Columns
/// for the destination may be missing or empty: the same names; `column_mapping` and `filter`: all columns and rows. Fields
/// may be quoted with `"`. The separator is a comma, a semicolon, a tab or `|`. White space around a field does not count; a name
/// between backquotes keeps it.
///
/// # Errors
/// All lines that cannot be used.
pub fn parse_object_list(bytes: &[u8], file: &str) -> Result<ObjectList, ObjectListError> {
    let refuse = |mistake: (u64, String)| ObjectListError {
        file: file.to_owned(),
        mistakes: vec![mistake],
    };
    let text = text_file::decode(bytes).map_err(|at| {
        let what = "not UTF-8 text: save the list as \"CSV UTF-8\"";
        refuse((at.line as u64, what.to_owned()))
    })?;
    let header = find_header(&text).map_err(refuse)?;
    let (head, body) = text.split_at(header.end);
    let lines_before = line_breaks(head);
    if let Some(line) = unclosed_quote(body, header.separator) {
        return Err(refuse((lines_before + line, "a quote is not closed".to_owned())));
    }

    let places = &header.places;
    let width = header.headings.len();
    let mut headings = header.headings.iter().map(|heading| normalized(heading));
    let has_oms_rules = headings.any(|heading| OMS_FILTER_HEADINGS.contains(&heading.as_str()));
    let mut mistakes = Vec::new();
    let mut lines = Vec::new();
    let mut seen: BTreeMap<(String, String), u64> = BTreeMap::new();
    let mut reader = csv_reader(body, header.separator);
    for record in reader.records() {
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                mistakes.push((lines_before + line_at(body, error.position()), error.to_string()));
                continue;
            }
        };
        let line = lines_before + line_at(body, record.position());
        if record.iter().all(str::is_empty) {
            continue;
        }
        let cell = |column: usize| {
            places
                .get(column)
                .copied()
                .flatten()
                .and_then(|i| record.get(i))
                .unwrap_or("")
        };
        let names = [0, 1, 2, 3].map(|column| unquoted(cell(column)));
        let [database, table, to_database, to_table] = names.each_ref().map(String::as_str);
        if record.len() != width {
            mistakes.push((
                line,
                format!(
                    "{} where the header has {width}",
                    amount(record.len() as u64, "field")
                ),
            ));
            continue;
        }
        let unread = |(i, cell): &(usize, &str)| !cell.is_empty() && !places.contains(&Some(*i));
        if let Some((i, _)) = record.iter().enumerate().find(unread) {
            let what = match header.headings.get(i) {
                Some(heading) if !heading.is_empty() => {
                    format!("the column {heading:?} is not supported and must be empty")
                }
                _ => format!("field {} has a value, but no name in the header", i + 1),
            };
            mistakes.push((line, what));
            continue;
        }
        let empty = |name: &str, text: &str| text.is_empty().then(|| format!("{name} is empty"));
        if let Some(what) = empty(COLUMNS[0], database).or_else(|| empty(COLUMNS[1], table)) {
            mistakes.push((line, what));
            continue;
        }
        let key = (database.to_owned(), table.to_owned());
        if let Some(first) = seen.insert(key, line) {
            mistakes.push((line, format!("{database}.{table} is in line {first} already")));
            continue;
        }
        let or = |text: &str, same: &str| if text.is_empty() { same } else { text }.to_owned();
        let mut selection = TableSelection {
            name: table.to_owned(),
            rename_to: or(to_table, table),
            filter: cell(5).to_owned(),
            ..TableSelection::default()
        };
        if has_oms_rules && !selection.filter.is_empty() {
            selection.set_filter_rules(FilterRules::Oms);
        }
        if let Err(what) = read_columns(cell(4), &mut selection) {
            mistakes.push((line, what));
            continue;
        }
        lines.push(ObjectLine {
            number: line,
            database: database.to_owned(),
            to_database: or(to_database, database),
            table: selection,
        });
    }
    if mistakes.is_empty() && lines.is_empty() {
        mistakes.push((1, NO_OBJECTS.to_owned()));
    }
    let list = if lines.iter().any(ObjectLine::chooses) {
        ObjectList::Databases(by_database(lines, &mut mistakes))
    } else {
        ObjectList::Rules(MatchRules {
            include: lines.iter().map(ObjectLine::rule).collect(),
            exclude: Vec::new(),
        })
    };
    if mistakes.is_empty() {
        Ok(list)
    } else {
        Err(ObjectListError {
            file: file.to_owned(),
            mistakes,
        })
    }
}

/// One parsed line of an object list.
struct ObjectLine {
    number: u64,
    database: String,
    to_database: String,
    table: TableSelection,
}

impl ObjectLine {
    /// Whether not everything of the table moves as it is.
    fn chooses(&self) -> bool {
        let plain = TableSelection {
            name: self.table.name.clone(),
            rename_to: self.table.rename_to.clone(),
            ..TableSelection::default()
        };
        self.table != plain
    }

    fn rule(&self) -> String {
        format!(
            "{}.{}={}.{}",
            quote_identifier(&self.database),
            quote_identifier(&self.table.name),
            quote_identifier(&self.to_database),
            quote_identifier(&self.table.rename_to)
        )
    }
}

/// The lines by database, which has one destination then.
fn by_database(lines: Vec<ObjectLine>, mistakes: &mut Vec<(u64, String)>) -> Vec<DatabaseSelection> {
    let mut databases: Vec<DatabaseSelection> = Vec::new();
    for line in lines {
        let known = databases.iter_mut().find(|d| d.name == line.database);
        match known {
            Some(database) if database.rename_to == line.to_database => database.tables.push(line.table),
            Some(database) => mistakes.push((
                line.number,
                format!(
                    "in a list with filters or column mappings all tables of {} go to one database, and another line \
                     names {}",
                    line.database, database.rename_to
                ),
            )),
            None => databases.push(DatabaseSelection {
                name: line.database,
                rename_to: line.to_database,
                tables: vec![line.table],
..Default::default()
            }),
        }
    }
    databases
}

fn csv_reader(text: &str, separator: u8) -> csv::Reader<&[u8]> {
    csv::ReaderBuilder::new()
        .flexible(true)
        .has_headers(false)
        .delimiter(separator)
        .trim(csv::Trim::All)
        .from_reader(text.as_bytes())
}

/// The cells of one line, which may leave a quote open.
fn cells_of(line: &str, separator: u8) -> Vec<String> {
    let mut record = csv::StringRecord::new();
    match csv_reader(line, separator).read_record(&mut record) {
        Ok(true) => record.iter().map(|cell| cell.trim().to_owned()).collect(),
        _ => Vec::new(),
    }
}

fn line_breaks(text: &str) -> u64 {
    text.matches('\n').count() as u64
}

/// The line on which a record begins. The reader's position is before the line breaks that it skips to get there.
fn line_at(text: &str, position: Option<&csv::Position>) -> u64 {
    let Some(position) = position else {
        return 0;
    };
    let rest = text.get(position.byte() as usize..).unwrap_or("");
    let skipped = rest.len() - rest.trim_start_matches(['\r', '\n']).len();
    position.line() + line_breaks(&rest[..skipped])
}

/// The line of a quote that is never closed. The reader would take all further objects for the text of one cell.
fn unclosed_quote(text: &str, separator: u8) -> Option<u64> {
    let mut line = 1;
    let mut opened_in = None;
    // A quote opens at the start of a cell, and again directly after a closing one: that is a doubled quote.
    let mut may_open = true;
    for byte in text.bytes() {
        if byte == b'"' && opened_in.is_some() {
            opened_in = None;
            may_open = true;
        } else if byte == b'"' && may_open {
            opened_in = Some(line);
        } else {
            may_open = [separator, b'\r', b'\n'].contains(&byte);
        }
        if byte == b'\n' {
            line += 1;
        }
    }
    opened_in
}

/// The name in a cell, which may be between backquotes.
fn unquoted(cell: &str) -> String {
    match cell.strip_prefix('`').and_then(|rest| rest.strip_suffix('`')) {
        Some(name) => name.replace("``", "`"),
        None => cell.to_owned(),
    }
}

/// Whether a spreadsheet would compute the cell.
fn is_formula(cell: &str) -> bool {
    cell.trim_start().starts_with(['=', '+', '-', '@'])
}

/// A name as a cell that is no formula and reads back as it is.
fn name_cell(name: &str) -> String {
    if is_formula(name) || name.starts_with('`') || name.trim() != name {
        quote_identifier(name)
    } else {
        name.to_owned()
    }
}

/// The line of a list that names its columns.
struct Header {
    /// As the file spells them.
    headings: Vec<String>,
    /// The index of the field for each of [`COLUMNS`].
    places: [Option<usize>; 6],
    separator: u8,
    /// The offset in the text of the header's line break. The objects are read from there, since a reader would drop
    /// a name's first character if it is U+FEFF.
    end: usize,
}

/// Finds the first line with several values of which one names a column. Only titles may precede it.
fn find_header(text: &str) -> Result<Header, (u64, String)> {
    let mut above: Vec<(u64, &str)> = Vec::new();
    let mut next_number = 1;
    let mut next_start = 0;
    for line in text.split_inclusive(['\r', '\n']) {
        let number = next_number;
        let end = next_start + line.trim_end_matches(['\r', '\n']).len();
        next_number += line_breaks(line);
        next_start += line.len();
        if line.trim().is_empty() {
            continue;
        }
        if above.len() == MAX_LEADING_LINES {
            break;
        }
        let Some(separator) = header_separator(line) else {
            above.push((number, line));
            continue;
        };

        let headings = cells_of(line, separator);
        let places = columns(&headings).map_err(|what| (number, what))?;
        for (number, line) in above {
            if !is_title(line, separator) {
                let what = "a title has only one field: move objects below the header, or quote the title";
                return Err((number, what.to_owned()));
            }
        }
        return Ok(Header {
            headings,
            places,
            separator,
            end,
        });
    }
    let what = if above.is_empty() {
        NO_OBJECTS
    } else {
        MISSING_COLUMNS
    };
    Err((1, what.to_owned()))
}

/// The separator with which a line is a header, if it is one.
fn header_separator(line: &str) -> Option<u8> {
    SEPARATORS.into_iter().find(|&separator| {
        let cells = cells_of(line, separator);
        has_several_values(&cells) && cells.iter().any(|cell| column_of(cell).is_some())
    })
}

/// An object needs two values, so a title may have only one. A line without the list's separator may use another.
fn is_title(line: &str, separator: u8) -> bool {
    let cells = cells_of(line, separator);
    if cells.len() > 1 {
        return !has_several_values(&cells);
    }
    !SEPARATORS
        .into_iter()
        .any(|other| has_several_values(&cells_of(line, other)))
}

fn has_several_values(cells: &[String]) -> bool {
    cells.iter().filter(|cell| !cell.is_empty()).count() > 1
}

/// A heading without case, white space, `_`, `-` and a final "name".
fn normalized(heading: &str) -> String {
    let letters = heading
        .to_lowercase()
        .replace(|c: char| c.is_whitespace() || c == '_' || c == '-', "");
    let stem = letters
        .strip_suffix("name")
        .or_else(|| letters.strip_suffix('名'));
    stem.unwrap_or(letters.as_str()).to_owned()
}

/// The index in [`COLUMNS`] of the column that a heading names.
fn column_of(heading: &str) -> Option<usize> {
    let heading = normalized(heading);
    HEADINGS
        .iter()
        .position(|known| known.contains(&heading.as_str()))
}

/// The index of each known column in the header.
fn columns(headings: &[String]) -> Result<[Option<usize>; 6], String> {
    let mut places: [Option<usize>; 6] = [None; 6];
    for (i, name) in headings.iter().enumerate() {
        if name.is_empty() || UNSUPPORTED_HEADINGS.contains(&normalized(name).as_str()) {
            continue;
        }
        match column_of(name).and_then(|k| places.get_mut(k)) {
            None => {
                return Err(format!(
                    "unknown column {name:?}; there are {}",
                    COLUMNS.join(", ")
                ));
            }
            Some(Some(_)) => return Err(format!("the column {name:?} is there twice")),
            Some(place) => *place = Some(i),
        }
    }
    match places {
        [Some(_), Some(_), ..] => Ok(places),
        _ => Err(MISSING_COLUMNS.to_owned()),
    }
}

/// Writes a list with these objects: database and table at the source, then at the destination, and what is chosen of it.
///
/// # Errors
/// If some filters have OMS's rules and others do not, since the heading states the rules of all.
pub fn write_object_list<'a>(
    objects: impl IntoIterator<Item = ([&'a str; 4], Option<&'a TableSelection>)>,
) -> std::io::Result<Vec<u8>> {
    let objects = Vec::from_iter(objects);
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(written_header(objects.iter().filter_map(|(_, chosen)| *chosen))?)?;
    for (names, chosen) in objects {
        let (mapping, filter) = chosen.map_or((String::new(), ""), |t| (write_columns(t), t.filter.as_str()));
        let filter = if is_formula(filter) {
            format!("({filter})")
        } else {
            filter.to_owned()
        };
        let cells = names.into_iter().map(name_cell).chain([mapping, filter]);
        writer.write_record(cells)?;
    }
    writer.into_inner().map_err(|e| e.into_error())
}

fn written_header<'a>(
    tables: impl Iterator<Item = &'a TableSelection>,
) -> std::io::Result<[&'static str; 6]> {
    let filtered = tables.filter(|table| !table.filter.is_empty());
    let (of_oms, others): (Vec<_>, Vec<_>) =
        filtered.partition(|table| table.filter_rules() == FilterRules::Oms);

    let mut header = COLUMNS;
    match (of_oms.is_empty(), others.is_empty()) {
        (true, _) => {}
        (false, true) => header[5] = "row_filter_condition",
        (false, false) => {
            let why = "it cannot hold filters with and without `filter_rules: oms`; keep the spec instead";
            return Err(std::io::Error::other(why));
        }
    }
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_becomes_rules_for_exactly_its_objects() {
        let text = "source_table,source_database,destination_table\r\n\
                    a,shop,\r\n\"b,*\"\"`\",shop,c.d\r\n订单,商店,x\r\n";
        let ObjectList::Rules(rules) = parse_object_list(text.as_bytes(), "f").unwrap() else {
            panic!("nothing is chosen")
        };
        assert_eq!(
            rules.include,
            [
                "`shop`.`a`=`shop`.`a`",
                "`shop`.`b,*\"```=`shop`.`c.d`",
                "`商店`.`订单`=`商店`.`x`"
            ]
        );
    }

    #[test]
    fn filters_and_mappings_are_written_and_read() {
        let chosen = TableSelection {
            filter: "name = 'a,\"b\"' AND id > 7".into(),
            omit_columns: vec!["secret".into()],
            ..Default::default()
        };
        let objects = [
            (["shop", "orders", "new", "o"], Some(&chosen)),
            (["shop", "items", "new", "items"], None),
        ];
        let bytes = write_object_list(objects).unwrap();
        let mut spec = ProjectSpec {
            rules: Some(MatchRules::default()),
            ..Default::default()
        };
        parse_object_list(&bytes, "f").unwrap().replace(&mut spec);
        assert_eq!(spec.rules, None);
        let database = &spec.databases[0];
        assert_eq!(
            (database.name.as_str(), database.rename_to.as_str()),
            ("shop", "new")
        );
        let orders = TableSelection {
            name: "orders".into(),
            rename_to: "o".into(),
            ..chosen
        };
        assert_eq!(database.tables[0], orders);
        assert_eq!(database.tables[1].name, "items");

        let text = "source_database,source_table,destination_database,filter,column_mapping\n\
                    d,a,x,id > 1,\nd,b,y,,\nd,c,x,,\"`a\"\n";
        let error = parse_object_list(text.as_bytes(), "f").unwrap_err().to_string();
        assert!(
            error.contains("f:4: column_mapping: a name has no closing `"),
            "{error}"
        );
        assert!(error.contains("f:3: in a list with filters"), "{error}");
    }

    #[test]
    fn all_bad_lines_are_reported() {
        let text = "source_database,source_table\nshop,a\nshop\nshop,\n,b\nshop,a\nshop,b,c\n";
        let error = parse_object_list(text.as_bytes(), "list.csv").unwrap_err();
        let lines: Vec<u64> = error.mistakes.iter().map(|(line, _)| *line).collect();
        assert_eq!(lines, [3, 4, 5, 6, 7]);
        let text = error.to_string();
        for part in [
            "list.csv:3: 1 field where the header has 2",
            "list.csv:4: source_table is empty",
            "list.csv:5: source_database is empty",
            "list.csv:6: shop.a is in line 2 already",
            "list.csv:7: 3 fields",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn bad_headers_and_empty_lists() {
        for (text, part) in [
            ("", "names no objects"),
            ("source_database,source_table\n", "names no objects"),
            ("source_database\n", "must name the columns"),
            (
                "source_database,source_table,condition\n",
                "unknown column \"condition\"",
            ),
            ("source_database,source_table,source_table\n", "there twice"),
        ] {
            let error = parse_object_list(text.as_bytes(), "f").unwrap_err().to_string();
            assert!(error.contains(part), "{text:?}: {error}");
        }
        let error = parse_object_list(b"source_database,source_table\na,\xff\n", "f").unwrap_err();
        assert_eq!(
            error.to_string(),
            "f:2: not UTF-8 text: save the list as \"CSV UTF-8\""
        );
    }

    #[test]
    fn lists_as_spreadsheets_save_them_read_like_the_clean_one() {
        let clean = "source_database,source_table,destination_table,filter\nv,a,b,id > 1\nv,c,d,\n";
        let expected = parse_object_list(clean.as_bytes(), "f").unwrap();
        let utf16 = |text: String| -> Vec<u8> {
            let units = std::iter::once(0xfeff).chain(text.encode_utf16());
            units.flat_map(u16::to_le_bytes).collect()
        };
        for saved in [
            clean.replace(',', ";").into_bytes(),
            clean.replace(',', "\t").into_bytes(),
            utf16(clean.replace(',', "\t")),
            clean.replace(',', ", ").into_bytes(),
            clean.replace('\n', ",\r\n").into_bytes(),
            clean.replace('\n', "\n   \n,,,\n").into_bytes(),
            format!("sep=;\n{}", clean.replace(',', ";")).into_bytes(),
        ] {
            let shown = String::from_utf8_lossy(&saved);
            assert_eq!(parse_object_list(&saved, "f").as_ref(), Ok(&expected), "{shown}");
        }
        let error = parse_object_list(b"source_database,source_table,\nv,a,id > 1\n", "f").unwrap_err();
        assert_eq!(
            error.to_string(),
            "f:2: field 3 has a value, but no name in the header"
        );
    }

    /// The console's unit tests read the same cases.
    #[test]
    fn titles_and_headings_are_read_as_in_the_console() {
        let cases = include_str!("../../node/console/unit-tests/object-lists.json");
        let cases: serde_json::Value = serde_json::from_str(cases).unwrap();
        let parse = |text: &serde_json::Value| parse_object_list(text.as_str().unwrap().as_bytes(), "f");
        let plain = parse(&cases["plain"]).unwrap();
        let mut of_oms = plain.clone();
        if let ObjectList::Databases(databases) = &mut of_oms {
            databases[0].tables[0].set_filter_rules(FilterRules::Oms);
        }
        for case in cases["accepted"].as_array().unwrap() {
            let expected = if case["oms"] == true { &of_oms } else { &plain };
            assert_eq!(parse(&case["text"]).as_ref(), Ok(expected), "{case}");
        }
        for case in cases["refused"].as_array().unwrap() {
            let first_mistake = parse(&case["text"]).err().map(|error| error.mistakes[0].0);
            assert_eq!(first_mistake, case["line"].as_u64(), "{case}");
        }
    }

    #[test]
    fn a_written_list_keeps_the_rules_of_its_filters() {
        let table = |rules: FilterRules| TableSelection {
            filter: "id > 1".into(),
            filter_rules: rules as i32,
            ..Default::default()
        };
        let of_oms = table(FilterRules::Oms);
        let of_source = table(FilterRules::Unspecified);

        let bytes = write_object_list([(["d", "a", "d", "a"], Some(&of_oms))]).unwrap();
        let ObjectList::Databases(read) = parse_object_list(&bytes, "f").unwrap() else {
            panic!("a filter is chosen")
        };
        assert_eq!(read[0].tables[0].filter_rules(), FilterRules::Oms);

        let mixed = [
            (["d", "a", "d", "a"], Some(&of_oms)),
            (["d", "b", "d", "b"], Some(&of_source)),
        ];
        assert!(write_object_list(mixed).is_err());
    }

    #[test]
    fn no_cell_is_a_formula() {
        let chosen = TableSelection {
            filter: "-id < 0".into(),
            ..Default::default()
        };
        let bytes = write_object_list([(["=1+1", "@a", "+b", " -c"], Some(&chosen))]).unwrap();
        assert!(bytes.ends_with(b"\n`=1+1`,`@a`,`+b`,` -c`,,(-id < 0)\n"));
        let ObjectList::Databases(read) = parse_object_list(&bytes, "f").unwrap() else {
            panic!("a filter is chosen")
        };
        assert_eq!(
            (read[0].name.as_str(), read[0].tables[0].rename_to.as_str()),
            ("=1+1", " -c")
        );
    }

    proptest::proptest! {
        #[test]
        fn what_was_written_is_read(names in proptest::collection::btree_set(("[^\\x00]{1,6}", "[^\\x00]{1,6}"), 1..5)) {
            let objects = names.iter().map(|(d, t)| ([d.as_str(), t.as_str(), t.as_str(), d.as_str()], None));
            let bytes = write_object_list(objects).unwrap();
            let ObjectList::Rules(rules) = parse_object_list(&bytes, "f").unwrap() else {
                panic!("nothing is chosen")
            };
            let expected: Vec<String> = names
                .iter()
                .map(|(d, t)| [quote_identifier(d), ".".into(), quote_identifier(t), "=".into(), quote_identifier(t), ".".into(), quote_identifier(d)].concat())
                .collect();
            proptest::prop_assert_eq!(rules.include, expected);
        }
    }
}
