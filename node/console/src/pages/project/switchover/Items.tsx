/** Lists a switchover's items, with buttons for those that are left to the user. */
import {
  SwitchoverDecision,
  SwitchoverState,
  SwitchStepKind,
  SwitchStepState,
  type Project,
  type Switchover,
  type SwitchoverItem,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../../api/clients";
import { t } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { Code } from "../../../ui/Code";
import { Card, Fold } from "../../../ui/Layout";
import { Badge } from "../../../ui/Status";
import { Table } from "../../../ui/Table";
import { itemResult, needsUser } from "./results";

/** The node's English description is folded, unless the user must act on it. */
export function ItemResult({ switchover, item }: { switchover: Switchover; item: SwitchoverItem }): ReactNode {
  return (
    <Fold title={itemResult(switchover, item)} open={needsUser(switchover, item)}>
      {item.what}
      <small>{item.error}</small>
      {item.statement && <Code text={item.statement} />}
    </Fold>
  );
}

export function Items({ project, switchover }: { project: Project; switchover: Switchover }): ReactNode {
  const { awaitsItems, steps } = switchover;
  const items = [...switchover.items, ...switchover.plannedItems];
  if (items.length === 0 || switchover.state === SwitchoverState.CANCELED) return null;
  const decide = (decision: SwitchoverDecision, { name }: SwitchoverItem): Promise<unknown> =>
    projects.decideSwitchover({ project: project.id, decision, item: name });
  const isOpen = (item: SwitchoverItem): boolean =>
    switchover.state === SwitchoverState.RUNNING && needsUser(switchover, item);
  const waits =
    awaitsItems ||
    steps.some(({ kind, state }) => kind === SwitchStepKind.OBJECTS && state === SwitchStepState.NEEDS_USER);
  const awaited = items.filter(
    (item) => waits && isOpen(item) && !item.blocksTraffic && !(awaitsItems && item.deferred),
  );
  const completeAll = async (): Promise<void> => {
    for (const item of awaited) await decide(SwitchoverDecision.COMPLETE, item);
  };
  const tools = (item: SwitchoverItem): ReactNode =>
    isOpen(item) ? (
      <>
        <Action
          label={item.schemaDifference ? t("Accept the difference") : t("I have done this")}
          run={() => decide(SwitchoverDecision.COMPLETE, item)}
        >
          <p>{item.what}</p>
        </Action>
        {awaitsItems && !item.deferred && !item.blocksTraffic && (
          <Action label={t("Do it after writes stop")} run={() => decide(SwitchoverDecision.DEFER, item)} />
        )}
      </>
    ) : (
      item.completedAtMs > 0n && <Badge tone={item.automatic ? "good" : "plain"}>{t("Done")}</Badge>
    );
  return (
    <Card
      title={t("Items besides rows")}
      actions={
        awaited.length > 0 && (
          <Action label={t("I have done all of these")} confirm={project.spec?.name} run={completeAll}>
            <p>{awaited.map(({ name }) => name).join(", ")}</p>
          </Action>
        )
      }
    >
      <Table
        rows={items.sort((a, b) => Number(isOpen(b)) - Number(isOpen(a)))}
        id={(item) => item.name}
        empty={null}
        columns={[
          [t("Item"), (item) => <code>{item.name}</code>],
          [t("Result"), (item) => <ItemResult switchover={switchover} item={item} />, "wide"],
          [t("Actions"), tools, "tools"],
        ]}
      />
    </Card>
  );
}
