//! The conditions of nodes: those that are down or overloaded, and failovers.

use oms_meta::{ClusterView, Liveness, MetaState, Parameter};
use oms_proto::v1::{AlertLevel, NodeLoad, NodeState, TicketKind};

use super::{AlertConditions, AlertSubject};

impl AlertConditions {
    pub(super) fn of_nodes(&mut self, state: &MetaState, view: &ClusterView, now_ms: i64) {
        let ms = |seconds: Parameter| state.parameter(seconds) * 1_000;
        let node = |id: u64| AlertSubject {
            id: format!("node {id}"),
            name: format!("node {id}"),
            project: "",
            level: AlertLevel::High,
        };
        for record in state
            .nodes()
            .filter(|record| record.state() != NodeState::Removed)
        {
            let (subject, address) = (node(record.id), &record.address);
            match (
                view.liveness(record.id),
                view.nodes.get(&record.id).and_then(|seen| seen.load),
            ) {
                (Liveness::Lost { .. }, _) => self.add(
                    "oms_host_down",
                    &subject,
                    (ms(Parameter::NodeDownSeconds), None),
                    format!("The node at {address} is down."),
                ),
                (Liveness::Alive, Some(load)) => {
                    let over = over_limits(state, load);
                    if !over.is_empty() {
                        self.add(
                            "oms_host_threshold",
                            &subject,
                            (ms(Parameter::NodeLoadSeconds), None),
                            format!("The node at {address} uses {over}."),
                        );
                    }
                }
                (Liveness::Alive, None) => {}
                (Liveness::Unknown, _) => drop(self.unseen.insert(subject.id)),
            }
        }
        let from_ms = now_ms.saturating_sub_unsigned(ms(Parameter::FailoverSeconds));
        for ticket in state
            .tickets()
            .rev()
            .filter(|ticket| ticket.kind() == TicketKind::Failover && ticket.created_at_ms > from_ms)
        {
            let level = state
                .project(&ticket.project)
                .and_then(|record| record.public.as_ref()?.spec.as_ref())
                .map(|spec| spec.alert_level());
            let Some((first, last)) = ticket
                .steps
                .first()
                .zip(ticket.steps.last())
                .filter(|_| level.is_some_and(|level| level != AlertLevel::Ignore))
            else {
                continue;
            };
            let subject = AlertSubject {
                id: format!("failover of {}", last.component),
                name: ticket.subject.clone(),
                project: &ticket.project,
                level: AlertLevel::Medium,
            };
            self.add(
                "oms_host_down_migrate_resource",
                &subject,
                (0, None),
                format!("It has failed over (ticket {}): {}.", ticket.id, first.name),
            );
        }
    }
}

/// Lists the resources whose usage exceeds the cluster parameters.
fn over_limits(state: &MetaState, load: NodeLoad) -> String {
    let disk = load
        .disk_total_bytes
        .saturating_sub(load.disk_free_bytes)
        .saturating_mul(100)
        .checked_div(load.disk_total_bytes);
    let all = [
        (load.cpu_percent.into(), Parameter::CpuPercent, "processors"),
        (load.memory_percent.into(), Parameter::MemoryPercent, "memory"),
        (disk.unwrap_or_default(), Parameter::DiskPercent, "disk"),
    ];
    let over = all
        .into_iter()
        .filter(|(used, limit, _)| *used >= state.parameter(*limit));
    over.map(|(used, _, what)| format!("{used} % of its {what}"))
        .collect::<Vec<_>>()
        .join(" and ")
}

#[cfg(test)]
mod tests {
    use oms_meta::NodeView;
    use oms_proto::meta::{NodeRecord, State};
    use prost::Message as _;

    use super::*;
    use crate::observability::health::ProgressByComponent;

    #[test]
    fn a_node_that_the_leader_has_not_heard_yet_is_neither_down_nor_well() {
        let nodes = (1..=4)
            .map(|id| NodeRecord {
                id,
                ..Default::default()
            })
            .collect();
        let state = MetaState::restore(
            &State {
                nodes,
                ..Default::default()
            }
            .encode_to_vec(),
        )
        .unwrap();
        let seen = |liveness, memory_percent| NodeView {
            liveness,
            load: Some(NodeLoad {
                memory_percent,
                ..Default::default()
            }),
            troubles: Vec::new(),
        };
        let nodes = [
            (1, seen(Liveness::Alive, 84)),
            (2, seen(Liveness::Alive, 85)),
            (3, seen(Liveness::Lost { for_ms: 1 }, 99)),
        ]
        .into();
        let all = AlertConditions::evaluate(
            &state,
            &ClusterView { me: 1, nodes },
            &ProgressByComponent::new(),
            0,
        );
        assert_eq!(
            all.found.iter().map(|c| c.key.as_str()).collect::<Vec<_>>(),
            ["oms_host_threshold/node 2", "oms_host_down/node 3"]
        );
        assert!(all.is_unseen("oms_host_down/node 4") && !all.is_unseen("oms_host_down/node 1"));
    }
}
