//! Words the answer about a migration's writable database, in English and Chinese.

use oms_actors::MarkedSwitchover;
use oms_proto::v1::{LocalizedText, Migration, Switchover, SwitchoverState, TrafficState};

use super::{End, writable::Writable};

fn text(en: impl Into<String>, zh: impl Into<String>) -> LocalizedText {
    LocalizedText {
        en: en.into(),
        zh: zh.into(),
    }
}

/// Joins clauses into one sentence.
fn joined(clauses: &[LocalizedText]) -> LocalizedText {
    let en: Vec<&str> = clauses.iter().map(|clause| clause.en.as_str()).collect();
    let zh: Vec<&str> = clauses.iter().map(|clause| clause.zh.as_str()).collect();

    text(en.join("; "), zh.join("；"))
}

fn name(migration: &Migration, end: End) -> LocalizedText {
    let (en, zh, database) = match end {
        End::Source => ("source", "源端", &migration.source),
        End::Destination => ("destination", "目标端", &migration.destination),
    };
    let address = database.as_ref().map(|d| format!("{}:{}", d.host, d.port));
    let address = address.unwrap_or_default();

    text(format!("the {en} ({address})"), format!("{zh}（{address}）"))
}

pub(super) fn of(answer: &Writable, migration: &Migration) -> LocalizedText {
    let writable = |end: End| {
        let LocalizedText { en, zh } = name(migration, end);
        text(
            format!("the writable database is {en}"),
            format!("可写数据库是{zh}"),
        )
    };
    let unknown = text(
        "it is unknown which database is writable",
        "无法确定哪个数据库可写",
    );

    joined(&match answer {
        Writable::Recorded(end) => [vec![writable(*end)], cautions(migration, *end)].concat(),
        Writable::Marked(end, switchover) => vec![writable(*end), marked(switchover)],
        Writable::Stopped(end) => vec![
            text("writes are stopped at both databases", "两个数据库的写入均已停止"),
            way_out(migration, *end),
        ],
        Writable::Both => vec![text("both databases are writable", "两个数据库均可写")],
        Writable::Unreadable(end, reason) => {
            let there = name(migration, *end);
            let recorded = name(migration, end.other());
            let cause = text(
                format!(
                    "this node's records name {}, but {} cannot confirm that: {reason}",
                    recorded.en, there.en
                ),
                format!(
                    "本节点的记录指向{}，但{}无法证实：{reason}",
                    recorded.zh, there.zh
                ),
            );
            vec![unknown, cause]
        }
        Writable::Ambiguous(switchover) => vec![unknown, marked(switchover)],
    })
}

fn marked(MarkedSwitchover { name, location, .. }: &MarkedSwitchover) -> LocalizedText {
    text(
        format!("project {name:?} in {location} has made a switchover that this node has no record of"),
        format!("位于 {location} 的项目 {name:?} 执行过本节点没有记录的切换"),
    )
}

/// What the latest switchover has left at the other end and at the proxy.
fn cautions(migration: &Migration, writable: End) -> Vec<LocalizedText> {
    let Some(switchover) = &migration.switchover else {
        return Vec::new();
    };
    let mut clauses = Vec::new();

    if switchover.is_destination_ready() {
        let LocalizedText { en, zh } = name(migration, writable.other());
        let is_written = switchover
            .source_watch
            .as_ref()
            .is_some_and(|w| !w.written.is_empty());
        let was_frozen = switchover.source_writes.is_some_and(|before| !before.read_only);
        clauses.push(match (is_written, was_frozen) {
            (true, _) => text(
                format!("{en} has been written since, and that is not replicated"),
                format!("{zh}此后仍被写入，这些写入不会被同步"),
            ),
            (false, true) => text(format!("{en} was set read-only"), format!("{zh}已被设为只读")),
            (false, false) => text(format!("{en} must not be written"), format!("不得写入{zh}")),
        });
    }
    if switchover.traffic() == TrafficState::Held {
        clauses.push(text(
            "traffic may still be held: repeat the command with --traffic-command",
            "流量可能仍被暂停：请带 --traffic-command 重新执行命令",
        ));
    }
    clauses
}

fn way_out(migration: &Migration, stopped: End) -> LocalizedText {
    let statement = &migration.writable_statement;
    if !statement.is_empty() {
        let LocalizedText { en, zh } = name(migration, stopped);
        return text(
            format!(
                "the cancellation has not made {en} writable again. If it cannot, run this there: {statement}"
            ),
            format!("取消操作尚未恢复{zh}的写入。若无法恢复，请在该库执行：{statement}"),
        );
    }

    let project = &migration.switching_project;
    let progress = |switchover: &Switchover| (switchover.state(), switchover.forward_stopped);
    match migration.switchover.as_ref().map(progress) {
        Some((SwitchoverState::Running, true)) => text(
            "replication has ended, so the switchover can only be finished: repeat its command",
            "同步已结束，切换只能继续完成：请重新执行切换命令",
        ),
        Some((SwitchoverState::Running, false)) => text(
            format!(
                "the node goes on with the switchover, so change nothing by hand. Repeat its command, or give it up with `omsnode \
                 migrate --cancel-switchover` or `omsnode project switchover cancel {project}`"
            ),
            "节点仍在继续切换，请勿手动改动。请重新执行切换命令，或取消切换",
        ),
        _ => text("the switchover is not undone", "切换尚未撤销"),
    }
}
