//! Derives a replication group's health from that of its links (the projects between its sites).

use oms_core::{Disposition, ErrorCode};
use oms_meta::{MetaState, sites_in};
use oms_proto::{
    meta::{GroupRecord, SiteJoinPhase},
    v1::{GroupLink, Health, HealthState, LocalizedText, ProjectState, SiteState},
};

use super::{finding::text, judge::rank};
use crate::failure_report;

/// The worst of the links and of the group's own next move. Anti-entropy counts in the link that hosts it.
pub(crate) fn group_health(state: &MetaState, group: &GroupRecord, links: &[GroupLink]) -> Health {
    let mut found = vec![own_health(state, group)];
    for link in links {
        let Some(mut health) = link.health.clone() else {
            continue;
        };
        let project = state
            .project(&link.project)
            .and_then(|record| record.public.as_ref());
        // One paused direction lets the sites drift apart while all else looks well.
        let is_paused = project.is_some_and(|project| project.state() == ProjectState::Suspend);
        if is_paused && !group.paused && health.state() == HealthState::Inactive {
            health.set_state(HealthState::Behind);
        }
        if rank(health.state(), false) < rank(HealthState::Healthy, false) {
            let (from, to) = (&link.source, &link.destination);
            let summary = health.summary.take().unwrap_or_default();
            found.push(Health {
                summary: Some(text(
                    format!("From {from} to {to}: {}", summary.en),
                    format!("{from} 到 {to}：{}", summary.zh),
                )),
                caused_by: link.project.clone(),
                ..health
            });
        }
    }
    let worst = found
        .into_iter()
        .min_by_key(|health| rank(health.state(), false))
        .unwrap_or_default();
    let all = || links.iter().filter_map(|link| link.health.as_ref());
    let latest_ms = all().map(|health| health.since_ms).max().unwrap_or_default();
    let is_well = matches!(worst.state(), HealthState::Healthy | HealthState::Inactive);
    Health {
        since_ms: if is_well { latest_ms } else { worst.since_ms },
        lag_ms: all().filter_map(|health| health.lag_ms).max(),
        rank: rank(worst.state(), false),
        percent: all().filter_map(|health| health.percent).min(),
        eta_seconds: all().filter_map(|health| health.eta_seconds).max(),
        // Each link has its own.
        change_detection: None,
        ..worst
    }
}

fn own_health(state: &MetaState, group: &GroupRecord) -> Health {
    let of = |health: HealthState, summary: LocalizedText| Health {
        state: health as i32,
        summary: Some(summary),
        ..Health::default()
    };
    if let Some(error) = group.error.as_ref().filter(|_| state.group_move(group).is_some()) {
        let passes =
            ErrorCode::find(&error.code).is_some_and(|code| code.disposition() == Disposition::Retry);
        let health = if passes {
            HealthState::Retrying
        } else {
            HealthState::NeedsYou
        };
        return Health {
            since_ms: error.failed_at_ms,
            failure: Some(failure_report::render(error)),
            ..of(
                health,
                text("A site cannot join or leave.", "站点无法加入或退出。"),
            )
        };
    }
    if group.deleted {
        of(
            HealthState::Inactive,
            text("The group is being deleted.", "复制组正在删除。"),
        )
    } else if group.paused {
        of(
            HealthState::Inactive,
            text("The group is paused.", "复制组已暂停。"),
        )
    } else {
        of(HealthState::Healthy, activity(group))
    }
}

fn activity(group: &GroupRecord) -> LocalizedText {
    let names = |ids: Vec<String>| {
        let sites = group.public.iter().flat_map(|group| &group.sites);
        let sites = sites.filter(|site| ids.contains(&site.data_source));
        sites
            .map(|site| site.name.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    let leaving = names(sites_in(group, SiteState::Leaving));
    if !leaving.is_empty() {
        return text(format!("Leaving: {leaving}."), format!("正在退出：{leaving}。"));
    }
    let joining = names(sites_in(group, SiteState::Joining));
    if joining.is_empty() {
        return text("All sites keep up with each other.", "所有站点均已追平。");
    }
    let (en, zh) = match group
        .join
        .as_ref()
        .map_or(SiteJoinPhase::Unspecified, |join| join.phase())
    {
        SiteJoinPhase::Unspecified | SiteJoinPhase::Copy => ("the tables are copied", "正在复制表"),
        SiteJoinPhase::Hold | SiteJoinPhase::Handover => {
            ("the other sites' links take over", "其他站点的链路正在接管")
        }
        SiteJoinPhase::CatchUp => ("changes are applied", "正在追赶增量"),
        SiteJoinPhase::Scan => ("all rows are compared", "正在比较所有行"),
    };
    text(
        format!("Joining: {joining}; {en}."),
        format!("正在加入：{joining}；{zh}。"),
    )
}
