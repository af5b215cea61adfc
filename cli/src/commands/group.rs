//! `omsnode group`: creates, changes, shows and deletes replication groups, and waits for them.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use oms_proto::v1::{
    ApplyGroupRequest, ApplyGroupResponse, ConflictGranularity, ConflictOptions, ConflictWinner, ErrorInfo,
    Group, GroupRequest, Health, HealthState, ListGroupsRequest, PrecheckItem, PrecheckStatus,
    RepairGroupRequest, SiteState,
};
use oms_types::{ErrorCode, codes};

use super::project::{conflicts, precheck_table, spec_file};
use crate::{
    client::Context,
    confirm::confirm,
    error::CliError,
    exit::Exit,
    output::{Table, TimeFormatter, duration_ms, health},
    spec::parse_group_spec,
    watch::duration,
};

/// How often `apply` asks for the group's state.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Subcommand, Debug)]
pub(crate) enum GroupCommand {
    /// Create a group from a file, or change it to match the file, and wait until all sites are active
    Apply(ApplyArgs),
    /// List groups
    #[command(visible_alias = "ls")]
    List,
    /// Show a group's health, its sites and the lag of each direction
    Show {
        /// Name or id
        name: String,
    },
    /// Stop applying changes at all sites; capture goes on
    Pause {
        /// Name or id
        name: String,
    },
    /// Resume all links that are paused or failed
    Resume {
        /// Name or id
        name: String,
    },
    /// Wait until all that is committed now is at every site, and the rows that it changed are equal
    Wait {
        /// Name or id
        name: String,
        /// Stop waiting after this time, with exit code 4
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        timeout: Option<Duration>,
    },
    /// Give all sites one site's rows where they differ; replaced rows are listed as conflicts
    Repair {
        /// Name or id of a group, or of a bidirectional project
        name: String,
        /// The site whose rows are right
        #[arg(long, value_name = "SITE")]
        from: String,
        /// Repair only this table [default: those that are known to differ, or else all]
        #[arg(long = "table", value_name = "DB.TABLE")]
        tables: Vec<String>,
    },
    /// List the rows that lost a conflict, or restore one
    Conflicts(conflicts::ConflictArgs),
    /// End replication and remove the group; the sites keep their rows
    #[command(visible_alias = "rm")]
    Delete {
        /// Name or id
        name: String,
    },
}

#[derive(Args, Debug)]
pub(crate) struct ApplyArgs {
    /// The group's spec file, YAML or JSON; `-`: standard input
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    /// Only run the prechecks and list the changes
    #[arg(long)]
    dry_run: bool,
    /// Remove sites at once; their changes that are not applied yet are lost
    #[arg(long)]
    force: bool,
    /// Return without waiting for sites to join or leave
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,
    /// Stop waiting after this time, with exit code 4; the group goes on
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
}

pub(crate) async fn run(command: GroupCommand, context: &Context) -> Result<Exit, CliError> {
    match command {
        GroupCommand::Apply(arguments) => Box::pin(apply(context, &arguments)).await?,
        GroupCommand::List => Box::pin(list(context)).await?,
        GroupCommand::Show { name } => show(context, &Box::pin(get(context, &name)).await?)?,
        GroupCommand::Pause { name } => {
            let mut client = context.groups().await?;
            let answer = client.pause_group(request(&name)).await;
            let group = answer.map_err(context.failed())?.into_inner();
            context.out.done(&group, &format!("group {name} is paused"))?;
        }
        GroupCommand::Resume { name } => {
            let mut client = context.groups().await?;
            let answer = client.resume_group(request(&name)).await;
            let group = answer.map_err(context.failed())?.into_inner();
            context.out.done(&group, &format!("group {name} is resumed"))?;
        }
        GroupCommand::Wait { name, timeout } => {
            let group = limited(&name, timeout, Box::pin(converged(context, &name))).await?;
            context.out.done(&group, &format!("group {name} has caught up"))?;
        }
        GroupCommand::Repair { name, from, tables } => {
            Box::pin(repair(
                context,
                RepairGroupRequest {
                    group: name,
                    from,
                    tables,
                },
            ))
            .await?
        }
        GroupCommand::Conflicts(arguments) => return Box::pin(conflicts::list(context, arguments)).await,
        GroupCommand::Delete { name } => Box::pin(delete(context, &name)).await?,
    }
    Ok(Exit::Ok)
}

fn request(name: &str) -> GroupRequest {
    GroupRequest {
        group: name.to_owned(),
    }
}

fn refusal(code: ErrorCode, message: String) -> CliError {
    CliError::Api(ErrorInfo {
        code: code.as_str().to_owned(),
        message,
        ..ErrorInfo::default()
    })
}

fn name_of(group: &Group) -> &str {
    group.spec.as_ref().map_or("", |spec| spec.name.as_str())
}

fn summary(health: &Health) -> String {
    health
        .summary
        .as_ref()
        .map(|text| text.en.clone())
        .unwrap_or_default()
}

async fn get(context: &Context, name: &str) -> Result<Group, CliError> {
    let mut client = context.groups().await?;
    let answer = client.get_group(request(name)).await;
    Ok(answer.map_err(context.failed())?.into_inner())
}

async fn converged(context: &Context, name: &str) -> Result<Group, CliError> {
    let mut client = context.groups().await?;
    let answer = client.wait_group(request(name)).await;
    Ok(answer.map_err(context.failed())?.into_inner())
}

async fn limited(
    name: &str,
    timeout: Option<Duration>,
    waiting: impl Future<Output = Result<Group, CliError>>,
) -> Result<Group, CliError> {
    let Some(limit) = timeout else {
        return waiting.await;
    };
    tokio::time::timeout(limit, waiting).await.unwrap_or_else(|_| {
        let limit = duration_ms(u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
        Err(CliError::TimedOut(format!(
            "waited {limit} for group {name}; `omsnode group show` has its state"
        )))
    })
}

async fn submit(
    context: &Context,
    file: &Path,
    dry_run: bool,
    force: bool,
) -> Result<ApplyGroupResponse, CliError> {
    let (bytes, file_name) = spec_file::bytes(file)?;
    let spec = parse_group_spec(&bytes, &file_name)?;
    if force && !dry_run {
        let what = "Sites that the file leaves out are removed at once, and their last changes may be lost";
        confirm(context, what, &spec.name).await?;
    }
    let request = ApplyGroupRequest {
        spec: Some(spec),
        dry_run,
        force,
    };
    let mut client = context.groups().await?;
    let answer = client.apply_group(request).await;
    Ok(answer.map_err(context.failed())?.into_inner())
}

async fn apply(context: &Context, arguments: &ApplyArgs) -> Result<(), CliError> {
    let mut response = Box::pin(submit(
        context,
        &arguments.file,
        arguments.dry_run,
        arguments.force,
    ))
    .await?;
    if !context.out.is_json() {
        print_plan(context, &response, arguments.dry_run)?;
    }
    if let Some(group) = response.group.as_mut().filter(|_| !arguments.no_wait) {
        let name = name_of(group).to_owned();
        *group = limited(&name, arguments.timeout, Box::pin(all_active(context, &name))).await?;
    }
    if context.out.is_json() {
        context.out.json(&response)?;
    } else if let Some(group) = &response.group {
        context.out.line("")?;
        show(context, group)?;
    }
    let mut failed: Vec<&str> = response
        .prechecks
        .iter()
        .filter(|item| item.status() == PrecheckStatus::Failed)
        .map(|item| item.key.as_str())
        .collect();
    failed.sort_unstable();
    failed.dedup();
    if failed.is_empty() {
        return Ok(());
    }
    Err(refusal(
        codes::precheck::FAILED,
        format!(
            "nothing was changed, because these prechecks failed: {}; fix them and apply the file again",
            failed.join(", ")
        ),
    ))
}

/// Prints the changes and the prechecks. Only a dry run lists those that passed.
fn print_plan(context: &Context, response: &ApplyGroupResponse, dry_run: bool) -> Result<(), CliError> {
    let items: Vec<PrecheckItem> = response
        .prechecks
        .iter()
        .filter(|item| dry_run || item.status() != PrecheckStatus::Passed)
        .cloned()
        .collect();
    if !items.is_empty() {
        context.out.table(&precheck_table(&items))?;
        context.out.line("")?;
    }
    context
        .out
        .line(match (response.changes.is_empty(), response.group.is_some()) {
            (true, _) => "No changes.",
            (false, true) => "Changes:",
            (false, false) => "Changes, not made:",
        })?;
    for change in &response.changes {
        context.out.line(&format!("  {change}"))?;
    }
    Ok(())
}

/// Waits until no site joins or leaves. Fails if the group does not get there by itself.
async fn all_active(context: &Context, name: &str) -> Result<Group, CliError> {
    let mut shown = String::new();
    loop {
        let group = Box::pin(get(context, name)).await?;
        if group.sites.iter().all(|site| site.state() == SiteState::Active) {
            return Ok(group);
        }
        let health = group.health.unwrap_or_default();
        let summary = summary(&health);
        let is_stuck = match health.state() {
            HealthState::Failed | HealthState::Inactive => true,
            HealthState::NeedsYou => health.failure.is_some(),
            _ => false,
        };
        if is_stuck {
            if !context.out.is_json() {
                for line in health::advice(&health) {
                    context.out.note(&line)?;
                }
            }
            let cause = health.failure.map(|failure| format!(" ({})", failure.code));
            return Err(refusal(
                codes::api::WRONG_STATE,
                format!(
                    "the file is applied, but not all sites of group {name} are active: {summary}{}",
                    cause.unwrap_or_default()
                ),
            ));
        }
        // A lag that only counts on is no news.
        let wording = summary.replace(|c: char| c.is_ascii_digit(), "");
        if wording != shown && !context.out.is_json() {
            context.out.note(&summary)?;
            shown = wording;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn repair(context: &Context, request: RepairGroupRequest) -> Result<(), CliError> {
    let what = format!(
        "Rows that differ from those at {} are replaced or deleted at all other sites",
        request.from
    );
    confirm(context, &what, &request.group).await?;
    let done = format!("{} is repaired from {}", request.group, request.from);
    let answer = context.groups().await?.repair_group(request).await;
    context
        .out
        .done(&answer.map_err(context.failed())?.into_inner(), &done)
}

async fn delete(context: &Context, name: &str) -> Result<(), CliError> {
    let group = Box::pin(get(context, name)).await?;
    let what = format!(
        "Group {name} stops replicating for good. Changes in transit and its list of conflicts are lost"
    );
    confirm(context, &what, name).await?;
    let mut client = context.groups().await?;
    let answer = client.delete_group(request(&group.id)).await;
    let deleted = answer.map_err(context.failed())?.into_inner();
    context.out.done(&deleted, &format!("group {name} is deleted"))
}

/// The groups with this health and this text in their names, for the list of projects.
pub(crate) async fn matching(
    context: &Context,
    health: Option<HealthState>,
    name: &str,
) -> Result<Vec<String>, CliError> {
    let listed = context.groups().await?.list_groups(ListGroupsRequest {}).await;
    let listed = listed.map_err(context.failed())?.into_inner();
    let lines = listed
        .groups
        .iter()
        .filter(|group| name_of(group).contains(name))
        .filter_map(|group| {
            let own = group
                .health
                .as_ref()
                .filter(|own| health.is_none_or(|wanted| own.state() == wanted))?;
            Some(format!(
                "group {}: {}. {}",
                name_of(group),
                own.state().name(),
                summary(own)
            ))
        });
    Ok(lines.collect())
}

async fn list(context: &Context) -> Result<(), CliError> {
    let mut client = context.groups().await?;
    let answer = client.list_groups(ListGroupsRequest {}).await;
    let listed = answer.map_err(context.failed())?.into_inner();
    let rows = listed.groups.iter().map(|group| {
        let health = group.health.clone().unwrap_or_default();
        let sites: Vec<&str> = group.sites.iter().map(|site| site.name.as_str()).collect();
        [
            name_of(group).to_owned(),
            health.state().name().to_owned(),
            health::lag(&health),
            sites.join(", "),
            summary(&health),
        ]
    });
    let names = ["NAME", "HEALTH", "LAG>", "SITES", "SUMMARY"];
    context.out.list(&listed, names, rows, "there are no groups")
}

/// Adds the conflict rule, and how to leave one that undoes writes needlessly.
fn describe_rule(rule: &ConflictOptions, group: &str, properties: &mut Table) {
    let (winner, granularity) = (rule.winner(), rule.granularity());
    properties.property(
        "Conflict rule",
        format!("{}, by {}", winner.name(), granularity.name()),
    );

    let alternatives = [
        (
            granularity == ConflictGranularity::Row,
            "`conflicts.granularity: column` keeps writes to different columns of a row",
        ),
        (
            winner == ConflictWinner::Priority,
            "`conflicts.winner: last_writer` keeps the later write, unless a site is polled",
        ),
    ];
    let alternatives: Vec<&str> = alternatives
        .into_iter()
        .filter_map(|(applies, text)| applies.then_some(text))
        .collect();
    if !alternatives.is_empty() {
        let advice = format!(
            "{}. Let only one site write, run `omsnode group wait {group}`, and apply the file with that option",
            alternatives.join("; ")
        );
        properties.property("To change it", advice);
    }
}

fn show(context: &Context, group: &Group) -> Result<(), CliError> {
    if context.out.is_json() {
        return context.out.json(group);
    }
    let overall = group.health.clone().unwrap_or_default();
    let rule = group.spec.as_ref().and_then(|spec| spec.conflicts.as_ref());
    let mut properties = Table::properties();
    properties.property("Name", name_of(group));
    properties.property("Id", &group.id);
    health::describe(&overall, &TimeFormatter::now(), &mut properties);
    if let Some(rule) = rule {
        describe_rule(rule, name_of(group), &mut properties);
    }
    context.out.table(&properties)?;

    let mut sites = Table::new(&["SITE", "REGION", "STATE"]);
    for site in &group.sites {
        sites.row([site.name.as_str(), site.region.as_str(), site.state().name()]);
    }
    let mut links = Table::new(&["FROM", "TO", "HEALTH", "LAG>", "LINK", "SUMMARY"]);
    for link in &group.links {
        let health = link.health.clone().unwrap_or_default();
        links.row([
            link.source.clone(),
            link.destination.clone(),
            health.state().name().to_owned(),
            health::lag(&health),
            link.name.clone(),
            summary(&health),
        ]);
    }
    for table in [&sites, &links] {
        context.out.line("")?;
        context.out.table(table)?;
    }
    let advice = health::advice(&overall);
    if !advice.is_empty() {
        context.out.line(&format!("\n{}", advice.join("\n")))?;
    }
    Ok(())
}
