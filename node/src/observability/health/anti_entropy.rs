//! Derives health findings from the anti-entropy of a project's topology.

use oms_actors::DIVERGENCE_ALERT_MS;
use oms_core::{ComponentKind, listed};
use oms_meta::{AntiEntropyObstacle, MetaState};
use oms_proto::{
    meta::{Desired, ProjectRecord},
    v1::{ComponentState, LocalizedText},
};

use super::finding::{Finding, FindingCause, is_running, listed_zh};

/// The findings of the anti-entropy that this project hosts.
pub(super) fn findings(state: &MetaState, record: &ProjectRecord, now_ms: i64) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut components = record.components.iter();
    let component = components.find(|c| c.kind == ComponentKind::AntiEntropy.as_str());
    let Some((component, project)) = component.zip(record.public.as_ref()) else {
        return found;
    };
    let Some(topology) = state
        .topology(record)
        .filter(|topology| topology.host == project.id)
    else {
        return found;
    };
    if component.state() == ComponentState::Failed && component.desired() == Desired::Run {
        let finding = Finding::new(
            FindingCause::AntiEntropyFailed,
            component.updated_at_ms,
            "Anti-entropy has failed, so the sites may differ. It is tried again every minute.",
            "反熵修复失败，各站点可能不一致。每分钟重试一次。",
        );
        found.push(finding.with_error(component.error.as_ref()));
    }
    let Some(reported) = state.anti_entropy_state(&project.id) else {
        return found;
    };
    if !reported.differing_tables.is_empty() {
        let tables = &reported.differing_tables;
        found.push(Finding::new(
            FindingCause::SitesDiffer,
            reported.differing_since_ms,
            format!(
                "The sites differ in {}. `omsnode group repair --from SITE` repairs them.",
                listed(tables)
            ),
            format!(
                "各站点的以下表不一致：{}。可用 `omsnode group repair --from SITE` 修复。",
                listed_zh(tables)
            ),
        ));
    }
    if !is_running(project) {
        return found;
    }
    let mut sites = reported.sites.iter();
    if let Some(site) = sites.find(|site| site.distrusted && topology.sites.contains(&site.data_source)) {
        let data_source = state
            .data_source(&site.data_source)
            .and_then(|d| d.public.as_ref());
        let name = data_source.map_or("", |data_source| data_source.name.as_str());
        found.push(Finding::new(
            FindingCause::SiteRestarted,
            site.started_at.saturating_mul(1_000),
            format!(
                "The server of {name} has restarted; all rows are compared to find commits that it lost."
            ),
            format!("{name} 的数据库已重启，正在比对全部数据以查找丢失的提交。"),
        ));
    }
    let tables = &reported.repaired_tables;
    if !tables.is_empty() && now_ms.saturating_sub(reported.repaired_at_ms) <= DIVERGENCE_ALERT_MS {
        found.push(Finding::new(
            FindingCause::DivergenceRepaired,
            reported.repaired_at_ms,
            format!(
                "The sites had diverged, and rows were repaired: {}.",
                listed(tables)
            ),
            format!("各站点曾出现不一致，已修复以下表中的行：{}。", listed_zh(tables)),
        ));
    }
    found
}

/// Adds to a summary why the project's topology has no anti-entropy, or which tables that leaves out.
pub(super) fn with_limits(
    mut summary: LocalizedText,
    state: &MetaState,
    record: &ProjectRecord,
) -> LocalizedText {
    let Some(topology) = state.topology(record) else {
        return summary;
    };
    let (en, zh) = match state.anti_entropy_obstacle(&topology) {
        None => {
            let tables = state
                .anti_entropy_state(&topology.host)
                .map(|reported| &reported.uncompared_tables);
            if let Some(tables) = tables.filter(|tables| !tables.is_empty()) {
                summary.en = format!(
                    "{} Anti-entropy could not compare {}.",
                    summary.en,
                    listed(tables)
                );
                summary.zh = format!("{}反熵修复未能比对以下表：{}。", summary.zh, listed_zh(tables));
            }
            return summary;
        }
        Some(AntiEntropyObstacle::Product) => (
            "a site is not MySQL, MariaDB or OceanBase",
            "有站点不是 MySQL、MariaDB 或 OceanBase",
        ),
        Some(AntiEntropyObstacle::DmlFilter) => ("changes are filtered by `dml`", "变更经过 `dml` 过滤"),
        Some(AntiEntropyObstacle::PartialRows) => ("the logs may lack whole rows", "日志可能不含完整的行"),
        Some(AntiEntropyObstacle::FeatureLevel) => ("not all nodes are upgraded", "尚有节点未升级"),
    };
    summary.en = format!("{} Anti-entropy does not run, because {en}.", summary.en);
    summary.zh = format!("{}反熵修复未运行：{zh}。", summary.zh);
    summary
}
