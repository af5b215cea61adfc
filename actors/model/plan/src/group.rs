//! Validates the spec of a replication group and derives its links. See `node/docs/design/replication-groups.md`.

use oms_core::{Capabilities, Failure, LoopPrevention, codes};
use oms_meta::{LinkEnds, group_id};
use oms_proto::{
    Feature,
    meta::{GroupRecord, ProjectRecord, SelectedObject},
    v1::{
        Concurrency, ConflictGranularity, ConflictOptions, ConflictWinner, DdlSynchronization, Group,
        GroupSpec, IncrementalOptions, OnExistingRows, Project, ProjectSpec, SchemaOptions, Steps,
        TableSelection,
    },
};
use oms_types::ProjectId;

use crate::{check_spec, options::schema::choose_conversions};

/// Characters of a group's name.
const MAX_NAME_CHARS: usize = 64;
/// The characters of a group's name that fit into a link's name, beside those of two data sources.
const MAX_NAME_CHARS_IN_LINK: usize = 62;
/// The number of links grows with its square.
const MAX_SITES: usize = 16;

/// The rule that a spec asks for, with its winner and granularity filled in. `present` is the rule of the group, if it exists.
///
/// Sites that decide one conflict by different rules end with different rows. So a spec that is applied again, as when a site
/// joins, keeps what the group may have got by default.
pub fn group_rule(
    asked: Option<ConflictOptions>,
    present: Option<&ConflictOptions>,
    sites: &[Capabilities],
) -> ConflictOptions {
    let mut rule = asked.unwrap_or_default();

    if rule.winner == 0 {
        // Polling does not see commit times.
        let is_polled = sites.iter().any(Capabilities::has_only_net_changes);
        let has_priority = present.is_some_and(|present| present.winner() == ConflictWinner::Priority);
        let keeps_priority = has_priority && sites.iter().any(|site| site.net_changes);
        rule.set_winner(match is_polled || keeps_priority {
            true => ConflictWinner::Priority,
            false => ConflictWinner::LastWriter,
        });
    }

    if rule.granularity == 0 {
        rule.set_granularity(present.map_or(ConflictGranularity::Column, ConflictOptions::granularity));
    }
    rule
}

fn winners(rule: &ConflictOptions) -> impl Iterator<Item = ConflictWinner> {
    rule.tables
        .iter()
        .map(|table| table.winner())
        .chain([rule.winner()])
}

/// Checks a group as far as that needs no database. `sites` has the capabilities of its sites, in their order.
///
/// # Errors
/// `OMS-API-0001` with all problems at once.
pub fn check_group(record: &GroupRecord, sites: &[Capabilities]) -> Result<(), Failure> {
    let group = record.public.clone().unwrap_or_default();
    let spec = group.spec.clone().unwrap_or_default();
    let mut problems = Vec::new();
    if !(1..=MAX_NAME_CHARS).contains(&spec.name.chars().count()) {
        problems.push(format!("name: 1 to {MAX_NAME_CHARS} characters"));
    }
    check_sites(record, &group, sites, &mut problems);
    check_options(&spec, &mut problems);
    if let ([first, second, ..], [source, destination, ..]) = (group.sites.as_slice(), sites) {
        let ends = LinkEnds {
            source: first.data_source.clone(),
            destination: second.data_source.clone(),
            copies: true,
        };
        let checked = check_spec(&link_spec(record, &ends, (source, destination)), source);
        problems.extend(checked.err().map(|failure| failure.detail().to_owned()));
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; "))),
    }
}

fn check_sites(record: &GroupRecord, group: &Group, kinds: &[Capabilities], problems: &mut Vec<String>) {
    if !(2..=MAX_SITES).contains(&group.sites.len()) {
        problems.push(format!("sites: 2 to {MAX_SITES} data sources"));
    }
    for (i, (site, kind)) in group.sites.iter().zip(kinds).enumerate() {
        if group
            .sites
            .iter()
            .take(i)
            .any(|other| other.data_source == site.data_source)
        {
            problems.push(format!("sites[{i}]: {:?} is named twice", site.name));
        }
        if kind.loop_prevention == LoopPrevention::None || kind.needs_slot {
            problems.push(format!(
                "sites[{i}]: {:?} is {}; a site is MySQL, MariaDB or OceanBase",
                site.name, kind.product
            ));
        }
    }
    if !group.sites.is_empty() && group.sites.iter().all(|site| site.data_source != record.ddl_site) {
        problems.push("ddl_site: must be one of the sites".to_owned());
    }
}

fn check_options(spec: &GroupSpec, problems: &mut Vec<String>) {
    for (i, database) in spec.databases.iter().enumerate() {
        if !database.rename_to.is_empty() {
            problems.push(format!(
                "databases[{i}].rename_to: names are the same at all sites"
            ));
        }
        for (j, table) in database.tables.iter().enumerate() {
            let plain = TableSelection {
                name: table.name.clone(),
                ..TableSelection::default()
            };
            if *table != plain {
                problems.push(format!("databases[{i}].tables[{j}]: only `name`, because all sites hold the same rows and columns"));
            }
        }
    }
    if let Some(rule) = &spec.conflicts {
        let names_an_end = |winner| matches!(winner, ConflictWinner::Source | ConflictWinner::Destination);
        if winners(rule).any(names_an_end) {
            problems.push(
                "conflicts: the `winner` in a group is priority, last_writer, newest or stop".to_owned(),
            );
        }
        if rule.ties != 0 {
            problems.push("conflicts.ties: the order of `sites` decides ties".to_owned());
        }
    }
    if spec
        .full
        .is_some_and(|full| full.on_existing_rows() == OnExistingRows::Ignore)
    {
        problems.push("full.on_existing_rows: a joining site's tables must be empty".to_owned());
    }
    if spec
        .verify
        .is_some_and(|verify| matches!(verify.concurrency(), Concurrency::Auto | Concurrency::Custom))
    {
        problems.push("verify.concurrency: stable, normal or fast".to_owned());
    }
    if spec.verify.is_some_and(|verify| verify.only_on_request) {
        problems.push("verify.only_on_request: a group is always verified; leave it out".to_owned());
    }
}

/// The group's rule as one direction applies it.
fn link_rule(mut rule: ConflictOptions, source_ranks_higher: bool) -> ConflictOptions {
    let higher = match source_ranks_higher {
        true => ConflictWinner::Source,
        false => ConflictWinner::Destination,
    };
    if !source_ranks_higher {
        rule.set_ties(higher);
    }
    if rule.winner() == ConflictWinner::Priority {
        rule.set_winner(higher);
    }
    for table in &mut rule.tables {
        if table.winner() == ConflictWinner::Priority {
            table.set_winner(higher);
        }
    }
    rule
}

/// The spec of the link between two of a group's sites, which have these capabilities.
pub fn link_spec(
    record: &GroupRecord,
    ends: &LinkEnds,
    (source, destination): (&Capabilities, &Capabilities),
) -> ProjectSpec {
    let group = record.public.clone().unwrap_or_default();
    let (sites, spec) = (group.sites, group.spec.unwrap_or_default());
    let [from, to] =
        [&ends.source, &ends.destination].map(|id| sites.iter().position(|site| site.data_source == *id));
    let name = |place: Option<usize>| {
        place
            .and_then(|i| sites.get(i))
            .map(|site| site.name.clone())
            .unwrap_or_default()
    };
    let group_name: String = spec.name.chars().take(MAX_NAME_CHARS_IN_LINK).collect();
    let needs_journal =
        [source.loop_prevention, destination.loop_prevention].contains(&LoopPrevention::Journal);
    let mut link = ProjectSpec {
        name: format!("{group_name}:{}:{}", name(from), name(to)),
        source: name(from),
        destination: name(to),
        steps: Some(Steps {
            schema: ends.copies,
            full: ends.copies,
            incremental: true,
            verification: false,
        }),
        databases: spec.databases,
        precheck: spec.precheck,
        // Applications write at every site, and no switchover adds the triggers that would compute a plain column.
        schema: Some(SchemaOptions {
            keep_generated_columns: true,
            ..SchemaOptions::default()
        }),
        full: spec.full.filter(|_| ends.copies),
        incremental: Some(IncrementalOptions {
            both_ways: needs_journal,
            // The destination's own links would take the DDL of a temporary index for a user's.
            scan_keyless_tables: true,
            ddl: DdlSynchronization::Follow as i32,
            ..IncrementalOptions::default()
        }),
        conflicts: spec.conflicts.map(|rule| link_rule(rule, from < to)),
        alert_level: spec.alert_level,
        ..ProjectSpec::default()
    };
    choose_conversions(&mut link, Feature::ReplicationGroups.level());
    link
}

/// The record of a new link for these objects. `own` are 1 to 7 random lower-case letters and digits: a released link's id stays
/// fenced at its destination, so none may be used again.
///
/// # Errors
/// When `own` is something else.
pub fn link_record(
    group: &GroupRecord,
    ends: &LinkEnds,
    kinds: (&Capabilities, &Capabilities),
    selection: &[SelectedObject],
    own: &str,
) -> Result<ProjectRecord, Failure> {
    let id = group_id(group)
        .parse::<ProjectId>()
        .and_then(|id| id.reverse(own));
    let id = id.map_err(|error| Failure::new(codes::api::INTERNAL, error.to_string()))?;
    let objects = selection
        .iter()
        .filter(|object| !object.gone && (ends.copies || !object.view));
    Ok(ProjectRecord {
        public: Some(Project {
            id: id.to_string(),
            spec: Some(link_spec(group, ends, kinds)),
            group: group_id(group).to_owned(),
            ..Project::default()
        }),
        source_id: ends.source.clone(),
        destination_id: ends.destination.clone(),
        selection: objects.cloned().collect(),
        verify_run: 1,
        ..ProjectRecord::default()
    })
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::GroupSite;

    use super::*;
    use crate::testing::{WITH_LOG, WITHOUT_LOG};

    fn group(yaml: &str) -> GroupRecord {
        let spec: GroupSpec = yaml_serde::from_str(yaml).unwrap();
        let site = |name: &String| GroupSite {
            data_source: name.clone(),
            name: name.clone(),
            ..GroupSite::default()
        };
        GroupRecord {
            ddl_site: spec.ddl_site.clone(),
            public: Some(Group {
                sites: spec.sites.iter().map(site).collect(),
                spec: Some(spec),
                ..Group::default()
            }),
            ..GroupRecord::default()
        }
    }

    #[test]
    fn both_directions_of_a_group_let_the_same_site_win() {
        let group = group(
            "{name: g, sites: [a, b], conflicts: {winner: priority, tables: [{table: d.t, winner: newest, column: at}, {table: d.u, winner: priority}]}}",
        );
        let link = |source: &str, destination: &str, kinds| {
            let ends = LinkEnds {
                source: source.into(),
                destination: destination.into(),
                copies: false,
            };
            link_spec(&group, &ends, kinds)
        };
        let (out, back) = (
            link("a", "b", (&WITH_LOG, &WITH_LOG)),
            link("b", "a", (&WITHOUT_LOG, &WITH_LOG)),
        );
        assert_eq!(
            (out.name.as_str(), out.is_bidirectional(), back.is_bidirectional()),
            ("g:a:b", false, true)
        );
        let decisions = |spec: ProjectSpec| {
            let rule = spec.conflicts.unwrap();
            [
                rule.winner(),
                rule.tables[0].winner(),
                rule.tables[1].winner(),
                rule.ties(),
            ]
        };
        use ConflictWinner as W;
        assert_eq!(decisions(out), [W::Source, W::Newest, W::Source, W::Unspecified]);
        assert_eq!(
            decisions(back),
            [W::Destination, W::Newest, W::Destination, W::Destination]
        );
    }

    #[test]
    fn a_new_group_lets_the_last_writer_of_a_column_win_and_an_existing_one_keeps_its_rule() {
        let redo = Capabilities {
            prefers_transactions: true,
            ..WITHOUT_LOG
        };
        let parse = |yaml: &str| -> Option<ConflictOptions> { yaml_serde::from_str(yaml).unwrap() };
        let former = "{winner: priority, granularity: row}";
        let newer = "{winner: last_writer, granularity: column}";

        for (asked, present, site, expected) in [
            ("null", "null", WITH_LOG, newer),
            ("null", "null", redo, newer),
            (
                "null",
                "null",
                WITHOUT_LOG,
                "{winner: priority, granularity: column}",
            ),
            (
                "{granularity: row}",
                "null",
                redo,
                "{winner: last_writer, granularity: row}",
            ),
            ("null", former, redo, former),
            (
                "null",
                former,
                WITH_LOG,
                "{winner: last_writer, granularity: row}",
            ),
            ("null", "{winner: stop, granularity: column}", redo, newer),
            (newer, former, redo, newer),
        ] {
            let rule = group_rule(parse(asked), parse(present).as_ref(), &[WITH_LOG, site]);
            assert_eq!(Some(rule), parse(expected), "{asked} after {present}");
        }
    }

    #[test]
    fn all_problems_of_a_group_are_reported_at_once() {
        let good = group(
            "{name: g, sites: [a, b], ddl_site: b, databases: [{name: d}], conflicts: {winner: priority}}",
        );
        let logged = Capabilities {
            logs_ddl_comments: true,
            ..WITH_LOG
        };
        check_group(&good, &[logged, logged]).unwrap();
        check_group(&good, &[logged, WITHOUT_LOG]).unwrap();
        let bad = group(
            "{sites: [a, b, a], ddl_site: x, conflicts: {winner: source, ties: source}, full: {on_existing_rows: ignore}, \
             databases: [{name: mysql, rename_to: e, tables: [{name: t, filter: 'a > 1'}]}]}",
        );
        let error = check_group(&bad, &[WITH_LOG, Capabilities::NONE, WITH_LOG]).unwrap_err();
        for part in [
            "name:",
            "sites[1]:",
            "sites[2]:",
            "ddl_site:",
            "`winner`",
            "conflicts.ties:",
            "full.on_existing_rows:",
            "databases[0].rename_to:",
            "databases[0].tables[0]:",
            "belongs to the server",
        ] {
            assert!(error.detail().contains(part), "{part}: {error}");
        }
    }
}
