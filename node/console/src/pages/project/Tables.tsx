import { ComponentState } from "@api/component_pb";
import type { TableCounts } from "@api/monitoring_pb";
import { RecopyMode, StepKind, StepState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { components, monitoring } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { count, objectName } from "../../text/format";
import { t } from "../../text/translate";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Progress, Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Recopy } from "./Recopy";

const WEEK_MS = 7 * 86_400_000;
const URGENCY = [StepState.FAILED, StepState.RUNNING, StepState.INIT];

interface Row {
  database: string;
  table: string;
  copy?: TableCounts;
  changes?: TableCounts;
}

/** What the components count now. The history has the copied rows of a full import that its node no longer knows. */
async function load(project: string): Promise<Row[]> {
  const placed = (await components.listComponents({ project })).components;
  const tablesOf = async (kind: string): Promise<TableCounts[]> => {
    const component = placed.find((component) => component.kind === kind && component.project === project);
    const counting = component
      ? components.listComponentTables({ id: component.id }).then(({ tables }) => tables)
      : Promise.resolve([]);
    return component?.state === ComponentState.RUNNING ? counting : counting.catch(() => []);
  };
  const [copies, changes] = await Promise.all([tablesOf("full-import"), tablesOf("incr-sync")]);
  const past = copies.length
    ? []
    : (await monitoring.getHistory({ project, fromMs: BigInt(Date.now() - WEEK_MS) })).tables;
  const rows = new Map<string, Row>();
  const add = (part: "copy" | "changes", counts: TableCounts): void => {
    const key = JSON.stringify([counts.database, counts.table]);
    rows.set(key, { ...rows.get(key), database: counts.database, table: counts.table, [part]: counts });
  };
  [...past, ...copies].forEach((counts) => add("copy", counts));
  changes.forEach((counts) => add("changes", counts));
  const urgency = (row: Row): number => (URGENCY.indexOf(row.copy?.importState ?? 0) + 4) % 4;
  return [...rows.values()].sort((a, b) => urgency(a) - urgency(b) || objectName(a).localeCompare(objectName(b)));
}

function Copied({ copy }: Row): ReactNode {
  if (!copy?.importState) return null;
  return copy.importState === StepState.RUNNING ? (
    <>
      <Progress name={objectName(copy)} done={copy.imported} total={copy.estimatedRows} />{" "}
      {t("of about {0}", count(copy.estimatedRows))}
    </>
  ) : (
    <Status of={StepState} value={copy.importState} />
  );
}

export function Tables({ project }: { project: Project }): ReactNode {
  const tables = usePolled(["tables", project.id], () => load(project.id), 2000);
  const isCopied = project.steps.some(
    (step) => step.kind === StepKind.FULL_TRANSFER && step.state === StepState.FINISHED,
  );
  return (
    <Card title={t("Progress per table")}>
      <p className="muted">{t("Changes are counted since incremental synchronization last started.")}</p>
      <Loaded from={tables}>
        {(rows) => (
          <Table
            searchable
            rows={rows}
            id={objectName}
            empty={t("No counts yet.")}
            columns={[
              [t("Table"), objectName],
              [t("Full migration"), (row) => <Copied {...row} />],
              [t("Copied rows"), (row) => count(row.copy?.imported), "number"],
              [t("Inserts"), (row) => count(row.changes?.inserts), "number"],
              [t("Updates"), (row) => count(row.changes?.updates), "number"],
              [t("Deletes"), (row) => count(row.changes?.deletes), "number"],
              [
                t("Actions"),
                ({ database, table }) =>
                  isCopied && <Recopy project={project} mode={RecopyMode.TABLES} tables={[{ database, table }]} />,
                "tools",
              ],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
