/** Shows a project's precheck results. */
import { PrecheckStatus, Side, type PrecheckItem, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Code } from "../../ui/Code";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Badge, Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Action } from "../../ui/Action";

const ORDER = [PrecheckStatus.FAILED, PrecheckStatus.WARNING, PrecheckStatus.SKIPPED, PrecheckStatus.PASSED];

/** Statements at the end of the advice stand apart, to be copied without it. */
function Fix({ action }: { action: string }): ReactNode {
  const [, advice = action, statements] =
    /^(.*?)(?:^|: |\n)\s*((?:GRANT|ALTER|CREATE|SET|CALL|DROP) .*;)\s*$/s.exec(action) ?? [];
  return (
    <>
      <small className="lines">{advice}</small>
      {statements && <Code text={statements} />}
    </>
  );
}

/** The items with their fixes, the failed ones first. */
export function PrecheckTable({
  items,
  skipped = [],
  skip,
}: {
  items: PrecheckItem[];
  /** Keys that the next precheck skips. */
  skipped?: string[];
  skip?: (key: string) => Promise<unknown>;
}): ReactNode {
  return (
    <Table
      rows={items.toSorted((a, b) => ORDER.indexOf(a.status) - ORDER.indexOf(b.status))}
      id={(item, at) => `${item.key} ${at}`}
      empty={t("The precheck has not run yet.")}
      columns={[
        [t("Result"), (item) => <Status of={PrecheckStatus} value={item.status} />],
        [
          t("Item"),
          (item) => (
            <>
              <code>{item.key}</code>
              <small>{label(Side, item.side)}</small>
            </>
          ),
          "nowrap",
        ],
        [
          t("Message"),
          (item) => (
            <>
              <span className="lines">{item.message}</span>
              {item.action && item.status !== PrecheckStatus.PASSED && <Fix action={item.action} />}
            </>
          ),
        ],
        [
          t("Actions"),
          (item) =>
            skip &&
            item.skippable &&
            item.status === PrecheckStatus.FAILED &&
            (skipped.includes(item.key) ? (
              <Badge tone="warn">{t("Will be skipped")}</Badge>
            ) : (
              <Action
                label={t("Skip")}
                done={t("{0} is skipped from the next precheck on.", item.key)}
                run={() => skip(item.key)}
              >
                <p>{t("The project may then run although {0} fails.", item.key)}</p>
              </Action>
            )),
          "tools",
        ],
      ]}
    />
  );
}

export function Prechecks({ project }: { project: Project }): ReactNode {
  const listed = usePolled(["precheck", project.id], () => projects.listPrecheckItems({ project: project.id }));
  const skip = (key: string): Promise<unknown> =>
    projects.setProject({
      project: project.id,
      settings: [{ key: "precheck.skip", value: [...(project.spec?.precheck?.skip ?? []), key].join(",") }],
    });
  return (
    <Card title={t("Last precheck")}>
      <Loaded from={listed}>
        {({ items }) => <PrecheckTable items={items} skipped={project.spec?.precheck?.skip} skip={skip} />}
      </Loaded>
    </Card>
  );
}
