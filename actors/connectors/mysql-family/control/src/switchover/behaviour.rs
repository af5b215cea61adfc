//! Finds stored programs that the destination would create, and then refuse or run at other times than the source. Read-only.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Cascade, Failure, META_DATABASE, TableName};
use oms_mysql_family::{catalog::ProgramDefinition, connection::Flavor};

use super::{SwitchoverServers, inventory::PlannedRoutine};
use crate::{
    routines::{
        RenderedRoutine, RoutineTarget, SCRATCH, cascades,
        constructs::{Construct, constructs},
        render, timing,
    },
    server::ServerSession,
};

/// The errors for a name that is no built-in function: servers look for a stored one.
const NOT_BUILT_IN: [u16; 4] = [1046, 1305, 1370, 1630];
/// The errors for a built-in or loadable function that lacks its arguments.
const WRONG_ARGUMENTS: [u16; 3] = [1123, 1582, 1583];
/// `ER_UNKNOWN_CHARACTER_SET`.
const UNKNOWN_CHARSET: u16 = 1115;
/// `ER_UNKNOWN_SYSTEM_VARIABLE`.
const UNKNOWN_VARIABLE: u16 = 1193;
/// `ER_NOT_SUPPORTED_YET`.
const NOT_SUPPORTED: u16 = 1235;

/// Leaves the programs to the user that use something which the destination lacks.
pub(super) async fn refuse_constructs(
    programs: &mut [PlannedRoutine],
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<(), Failure> {
    let stored: BTreeSet<Construct> = programs.iter().filter_map(PlannedRoutine::as_callee).collect();
    let mut tried: BTreeMap<Construct, Option<String>> = BTreeMap::new();
    for planned in programs {
        let mut lacking: Vec<String> = Vec::new();
        for construct in constructs(&planned.program) {
            let known = match tried.get(&construct) {
                Some(known) => known.clone(),
                None if stored.contains(&construct) => None,
                None => describe_if_unsupported(&construct, source, destination).await?,
            };
            lacking.extend(known.clone());
            tried.insert(construct, known);
        }
        if planned.rendered.is_ok() && !lacking.is_empty() {
            planned.rendered = Err(format!(
                "it would fail when it runs: the destination lacks {}",
                lacking.join(", ")
            ));
        }
    }
    Ok(())
}

/// The construct in words, if the destination lacks it.
async fn describe_if_unsupported(
    construct: &Construct,
    source: &mut ServerSession,
    destination: &mut ServerSession,
) -> Result<Option<String>, Failure> {
    let is_plain = |name: &str| name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    let (statement, code, description) = match construct {
        Construct::TemporaryTable => (
            format!("CREATE TEMPORARY TABLE {META_DATABASE}.{SCRATCH} (n INT)"),
            NOT_SUPPORTED,
            "temporary tables".to_owned(),
        ),
        Construct::CharacterSet(name) if is_plain(name) => (
            format!("SELECT CONVERT(NULL USING {name})"),
            UNKNOWN_CHARSET,
            format!("the character set {name}"),
        ),
        Construct::SystemVariable(name) if is_plain(name) => (
            format!("SELECT @@{name}"),
            UNKNOWN_VARIABLE,
            format!("the variable @@{name}"),
        ),
        Construct::Function(name) if is_plain(name) => {
            let call = format!("SELECT {name}()");
            let there = destination.prepare_error(&call).await?;
            if !there.is_some_and(|code| NOT_BUILT_IN.contains(&code)) {
                return Ok(None);
            }
            let here = source.prepare_error(&call).await?;
            let is_built_in = here.is_none_or(|code| WRONG_ARGUMENTS.contains(&code));
            return Ok(is_built_in.then(|| format!("the function {}", name.to_uppercase())));
        }
        _ => return Ok(None),
    };
    Ok((destination.prepare_error(&statement).await? == Some(code)).then_some(description))
}

/// A routine among `missing` that the program calls, also through others.
pub(crate) fn missing_callee(
    program: &ProgramDefinition,
    programs: &[PlannedRoutine],
    missing: &BTreeSet<Construct>,
) -> Option<String> {
    if missing.is_empty() {
        return None;
    }
    let mut seen = constructs(program);
    let mut open: Vec<Construct> = seen.iter().cloned().collect();
    while let Some(called) = open.pop() {
        for callee in programs
            .iter()
            .filter(|p| p.as_callee().as_ref() == Some(&called))
        {
            if missing.contains(&called) {
                return Some(callee.name.clone());
            }
            let further = constructs(&callee.program).into_iter();
            open.extend(further.filter(|construct| seen.insert(construct.clone())));
        }
    }
    None
}

/// Renders a program so that, if it is a trigger, it fires for the same rows as at the source; or says why it would not.
pub(super) async fn render_alike(
    ends: &SwitchoverServers,
    source: &mut ServerSession,
    target: &RoutineTarget,
    program: &ProgramDefinition,
) -> Result<Result<RenderedRoutine, String>, Failure> {
    let source_fires = source.info.flavor == Flavor::OceanBase;
    if program.kind != "trigger" || source_fires == target.is_oceanbase || timing(program).ends_with("INSERT")
    {
        return Ok(render(program, target));
    }
    if source_fires {
        if let Some(original) = cascades::without_cascade_guard(program) {
            return Ok(render(&original, target));
        }
        let mut saved = ends.earlier.iter().filter_map(|i| i.program.as_ref());
        if saved.any(|p| p.kind == program.kind && p.name == program.name) {
            return Ok(render(program, target));
        }
    }
    let table = TableName::new(&program.database, &program.table);
    let mut keys = match cascading_keys(source, &table).await {
        Ok(keys) => keys,
        Err(failure) if failure.is_transient() => return Err(failure),
        Err(failure) => return Ok(Err(failure.text())),
    };
    keys.retain(|key| {
        cascades::is_fired_by(program, key) && target.table(&key.parent.database, &key.parent.table).is_some()
    });
    if keys.is_empty() {
        return Ok(render(program, target));
    }
    let names: Vec<String> = keys.iter().map(|key| format!("`{}`", key.name)).collect();
    let rows = format!("rows that the foreign key {} changes", names.join(" or "));
    if source_fires {
        return Ok(Err(format!(
            "it fires for {rows}, and would not at the destination"
        )));
    }
    // In its own table, one statement may change both a row and its parent.
    let ignoring =
        cascades::with_cascade_guard(program, &keys).filter(|_| keys.iter().all(|key| key.parent != table));
    let Some(ignoring) = ignoring else {
        return Ok(Err(format!(
            "the destination would also fire it for {rows}, and the source does not"
        )));
    };
    Ok(render(&ignoring, target).map(|mut rendered| {
        rendered.notes.push(format!(
            "it reads the parent table to ignore {rows}; unlike at the source, it still fires for them when REPLACE overwrites \
             the parent row"
        ));
        rendered
    }))
}

async fn cascading_keys(source: &mut ServerSession, table: &TableName) -> Result<Vec<Cascade>, Failure> {
    let mut catalog = source.catalog();
    let mut tables = catalog.load_tables(std::slice::from_ref(table)).await?;
    catalog.load_cascades(&mut tables).await?;
    Ok(tables.into_iter().flat_map(|t| t.cascades).collect())
}
