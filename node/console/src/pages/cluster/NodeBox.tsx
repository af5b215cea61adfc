/** The card of one node: its status, its components, and actions such as cordon, drain and move. */
import { NodeHealth, NodeRole, NodeState, type Node } from "@api/cluster_pb";
import { ComponentState, type Component } from "@api/component_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { components, nodes } from "../../api/clients";
import { bytes, duration, time } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Field, Select } from "../../ui/Fields";
import { Badge, Status } from "../../ui/Status";

const PLACED = [ComponentState.ASSIGNED, ComponentState.RUNNING, ComponentState.FAILED];

function ComponentBox({ component, targets }: { component: Component; targets: Node[] }): ReactNode {
  const { id } = component;
  const isFrozen = component.frozenReason !== "";
  return (
    <li>
      <div>
        <Link href={`/projects/${component.project}`}>{component.projectName}</Link> {component.kind}{" "}
        <Status of={ComponentState} value={component.state} />{" "}
        {component.failovers > 0n && (
          <>
            <Badge tone="warn">{t("Failovers: {0}", component.failovers)}</Badge>
            <small>
              {time(component.assignedAtMs)}: {component.placedBecause}
            </small>
          </>
        )}
        <small>{component.waiting}</small>
        {isFrozen && <small>{t("Frozen: {0}", component.frozenReason)}</small>}
      </div>
      <div className="actions">
        {targets.length > 0 && !isFrozen && (
          <Action
            needs="administer"
            label={t("Move")}
            run={(value) => components.moveComponent({ id, node: BigInt(value("node")) })}
          >
            <Select
              name="node"
              label={t("To node")}
              options={targets.map((node) => [String(node.id), `${node.id} · ${node.region} · ${node.address}`])}
            />
          </Action>
        )}
        {isFrozen ? (
          <Action
            key="unfreeze"
            needs="administer"
            label={t("Unfreeze")}
            run={() => components.unfreezeComponent({ id })}
          />
        ) : (
          <Action
            key="freeze"
            needs="administer"
            label={t("Freeze")}
            run={(value) => components.freezeComponent({ id, reason: value("reason").trim() })}
          >
            <p>{t("The component stays on its node until it is unfrozen, also if that node fails.")}</p>
            <Field name="reason" label={t("Reason")} isRequired autoFocus />
          </Action>
        )}
      </div>
    </li>
  );
}

/** A node with the components that it has now. `placed` is absent while they are not known. */
export function NodeBox({ node, all, placed }: { node: Node; all: Node[]; placed?: Component[] }): ReactNode {
  const { id, load } = node;
  const isDown = node.health === NodeHealth.DOWN;
  const own = placed?.filter((component) => component.node === id && PLACED.includes(component.state));
  const targets = all.filter(
    (other) =>
      other.id !== id && !other.witness && other.state === NodeState.ACTIVE && other.health === NodeHealth.ONLINE,
  );
  return (
    <article className={isDown ? "node down" : "node"} aria-label={t("Node {0}", id)}>
      <div className="row">
        <h3>{t("Node {0}", id)}</h3>
        <Status of={NodeHealth} value={node.health} />
        <Status of={NodeRole} value={node.role} />
        {node.state !== NodeState.ACTIVE && <Status of={NodeState} value={node.state} />}
      </div>
      <small>
        {node.address} · {t("Zone {0}", node.zone)} · {node.version}
      </small>
      <small>
        {isDown
          ? node.silentMs !== undefined && t("Silent for {0}", duration(node.silentMs))
          : load &&
            t(
              "CPU {0} % · memory {1} % · {2} free on disk",
              load.cpuPercent,
              load.memoryPercent,
              bytes(load.diskFreeBytes),
            )}
      </small>
      {node.quota > 0 && <small>{t("Quota of components: {0}", node.quota)}</small>}
      <ul>
        {own?.map((component) => (
          <ComponentBox key={component.id} component={component} targets={targets} />
        ))}
      </ul>
      {own?.length === 0 && <p className="muted">{t("No components.")}</p>}
      <div className="row">
        {node.state !== NodeState.DRAINING && (
          <Action needs="administer" label={t("Drain")} run={() => nodes.drainNode({ id })}>
            <p>{t("The components of node {0} move to other nodes, and it takes no new ones.", id)}</p>
          </Action>
        )}
        {node.state === NodeState.ACTIVE ? (
          <Action needs="administer" label={t("Cordon")} run={() => nodes.cordonNode({ id })} />
        ) : (
          <Action needs="administer" label={t("Uncordon")} run={() => nodes.uncordonNode({ id })} />
        )}
        {!node.witness && (
          <Action
            needs="administer"
            label={t("Set quota")}
            run={(value) => nodes.setNodeQuota({ id, quota: Number(value("quota")) })}
          >
            <Field
              name="quota"
              label={t("Components that the node may run")}
              hint={t("Empty: no limit.")}
              defaultValue={node.quota ? String(node.quota) : ""}
              pattern="[0-9]{1,6}"
              autoFocus
            />
          </Action>
        )}
        {all.length > 1 && (
          <Action needs="root" label={t("Remove")} confirm={node.address} run={() => nodes.removeNode({ id })}>
            <p>{t("The node leaves the cluster for good. Drain it first if it is online.")}</p>
          </Action>
        )}
      </div>
    </article>
  );
}
