/** Lists a project's tables with their state, schema and progress, and removes tables. */
import { ComponentState } from "@api/component_pb";
import type { TableCounts } from "@api/monitoring_pb";
import {
  ProjectState,
  RecopyMode,
  StepKind,
  StepState,
  TableState,
  type ChangedObject,
  type Project,
  type TableStatus,
} from "@api/project_pb";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { useSearchParams } from "wouter";
import { isInPanel } from "../../api/actions";
import { components, monitoring, projects } from "../../api/clients";
import { isRunning } from "../../api/health";
import { useMay } from "../../api/identity";
import { usePolled } from "../../api/queries";
import { DownloadList } from "../../object-list/DownloadList";
import { count, destinationName, objectKey, objectName, time, UNKNOWN } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { ErrorBox } from "../../ui/ErrorBox";
import { Check } from "../../ui/Fields";
import { Card, Fold } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Badge, Progress, Status } from "../../ui/Status";
import { Table, type Column } from "../../ui/Table";
import { AddTables, NewTables } from "./AddTables";
import { byLoss } from "./Conversions";
import { Ddl } from "./Ddl";
import { isOpen, ObjectChanges } from "./ObjectChanges";
import { SchemaLink } from "./Objects";
import { Recopy } from "./Recopy";
import { SkippedChanges } from "./SkippedChanges";

const WEEK_MS = 7 * 86_400_000;
const URGENCY = [StepState.FAILED, StepState.RUNNING, StepState.INIT];
const ENDED = [ProjectState.FINISHED, ProjectState.RELEASING, ProjectState.RELEASED];

interface Row {
  object: ChangedObject;
  status?: TableStatus;
  copy?: TableCounts;
  changes?: TableCounts;
}

/** What full import and incremental synchronization count now. */
async function loadCounts(project: string): Promise<[TableCounts[], TableCounts[]]> {
  const placed = (await components.listComponents({ project })).components;
  const tablesOf = async (kind: string): Promise<TableCounts[]> => {
    const component = placed.find((component) => component.kind === kind && component.project === project);
    const counting = component
      ? components.listComponentTables({ id: component.id }).then(({ tables }) => tables)
      : Promise.resolve([]);
    return component?.state === ComponentState.RUNNING ? counting : counting.catch(() => []);
  };
  return Promise.all([tablesOf("full-import"), tablesOf("incr-sync")]);
}

/** A row for each object, those that need attention first. */
function rowsOf(project: Project, objects: ChangedObject[], copies: TableCounts[], changes: TableCounts[]): Row[] {
  const [copied, changed] = [copies, changes].map((all) => new Map(all.map((counts) => [objectKey(counts), counts])));
  const states = new Map(project.tableStates.map((status) => [status.table && objectKey(status.table), status]));
  const urgency = (row: Row): number => (row.status ? -1 : (URGENCY.indexOf(row.copy?.importState ?? 0) + 4) % 4);
  return objects
    .map((object) => {
      const key = objectKey(object);
      return { object, status: states.get(key), copy: copied?.get(key), changes: changed?.get(key) };
    })
    .sort((a, b) => urgency(a) - urgency(b) || objectName(a.object).localeCompare(objectName(b.object)));
}

const isIn = (project: Project, kind: StepKind, ...states: StepState[]): boolean =>
  project.steps.some((step) => step.kind === kind && states.includes(step.state));

function State({ project, row: { object, status } }: { project: Project; row: Row }): ReactNode {
  if (status)
    return (
      <>
        <Status of={TableState} value={status.state} />
        <small>{time(status.sinceMs)}</small>
        {(status.error || status.reason) && (
          <Fold title={t("Reason")}>
            {status.error ? <ErrorBox problem={status.error} hasActions /> : status.reason}
          </Fold>
        )}
      </>
    );
  if (object.view) return <span className="muted">{t("View")}</span>;
  const streams = isRunning(project) && isIn(project, StepKind.INCR_TRANSFER, StepState.RUNNING, StepState.MONITORING);
  // Where the list of states is cut off, a table that is not in it may be parked.
  return streams && project.unlistedTableStates === 0 ? <Badge tone="plain">{t("Streaming")}</Badge> : UNKNOWN;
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

/** What can be done to the selected objects. */
function Tools({
  project,
  objects,
  done,
}: {
  project: Project;
  objects: ChangedObject[];
  done: () => void;
}): ReactNode {
  const names = objects.map(({ database, table }) => ({ database, table }));
  const copies =
    objects.every(({ view }) => !view) &&
    (isIn(project, StepKind.FULL_TRANSFER, StepState.FINISHED) ||
      isIn(project, StepKind.INCR_TRANSFER, StepState.RUNNING, StepState.MONITORING, StepState.FAILED));
  const writesRows = !project.spec?.kafka && !project.spec?.rocketmq;
  const modes = [...(writesRows ? [RecopyMode.REPAIR] : []), RecopyMode.TABLES, RecopyMode.REBUILD];
  return (
    <>
      {copies && modes.map((mode) => <Recopy key={mode} project={project} mode={mode} tables={names} done={done} />)}
      {!ENDED.includes(project.state) && !project.changes.some(isOpen) && (
        <Action
          label={t("Remove")}
          confirm={project.spec?.name}
          run={() => projects.removeObjects({ project: project.id, objects: names }).then(done)}
        >
          <p className="notice warn">
            {t(
              "These leave the project and get no more changes. Their rows stay at the destination: {0}",
              names.map(objectName).join(", "),
            )}
          </p>
        </Action>
      )}
    </>
  );
}

function List({ project, objects, add }: { project: Project; objects: ChangedObject[]; add: ReactNode }): ReactNode {
  const { id } = project;
  const counts = usePolled(["table counts", id], () => loadCounts(id), 2000);
  // Full import knows only the tables of its last run, and none after its node has restarted.
  const history = usePolled(
    ["table history", id],
    () => monitoring.getHistory({ project: id, fromMs: BigInt(Date.now() - WEEK_MS) }),
    30_000,
  );
  const schema = usePolled(["schema", id], () => projects.listObjects({ project: id }), 10_000).data?.objects ?? [];
  const worst = new Map(
    schema
      .filter(({ atSwitchover }) => !atSwitchover)
      .sort(byLoss)
      .reverse()
      .map((object) => [objectKey(object), object]),
  );
  const schemaColumn: Column<Row> = [
    t("Schema"),
    ({ object }) => <SchemaLink project={project} object={worst.get(objectKey(object))} />,
  ];
  const [copies = [], changes = []] = counts.data ?? [];
  const [keys, setKeys] = useState<string[]>([]);
  const selected = objects.filter((object) => keys.includes(objectKey(object)));
  const selects = useMay("write") && ![ProjectState.RELEASING, ProjectState.RELEASED].includes(project.state);
  const name = ({ object }: Row): ReactNode => {
    const [key, source] = [objectKey(object), objectName(object)];
    const destination = destinationName(object);
    const toggle = (): void => setKeys(keys.includes(key) ? keys.filter((other) => other !== key) : [...keys, key]);
    return (
      <div className="table-name">
        {selects ? <Check label={source} checked={keys.includes(key)} onChange={toggle} /> : source}
        {destination !== source && <small>→ {destination}</small>}
      </div>
    );
  };
  return (
    <Card
      title={t("Tables")}
      actions={
        <>
          <DownloadList spec={project.spec} load={async () => objects} />
          {add}
        </>
      }
    >
      {selects && (
        <div className="row table-tools">
          {selected.length ? (
            <>
              <b>{t("{0} of {1} selected", count(selected.length), count(objects.length))}</b>
              <Tools project={project} objects={selected} done={() => setKeys([])} />
            </>
          ) : (
            <span className="muted">{t("Select tables to repair, recopy, rebuild or remove them.")}</span>
          )}
        </div>
      )}
      {project.unlistedTableStates > 0 && (
        <p className="notice warn">
          {t("Only {0} of the tables that are not streaming are marked.", count(project.tableStates.length))}
        </p>
      )}
      {counts.isError && <Loaded from={counts}>{() => null}</Loaded>}
      <Table
        searchable
        rows={rowsOf(project, objects, [...(history.data?.tables ?? []), ...copies], changes)}
        id={({ object }) => objectName(object)}
        empty={t("None")}
        columns={[
          [t("Table"), name],
          [t("State"), (row) => <State project={project} row={row} />],
          ...(worst.size > 0 ? [schemaColumn] : []),
          [t("Full import"), (row) => <Copied {...row} />],
          [t("Copied rows"), (row) => count(row.copy?.imported), "number"],
          [t("Inserts"), (row) => count(row.changes?.inserts), "number"],
          [t("Updates"), (row) => count(row.changes?.updates), "number"],
          [t("Deletes"), (row) => count(row.changes?.deletes), "number"],
        ]}
      />
      <p className="muted">{t("Changes are counted since incremental synchronization last started.")}</p>
    </Card>
  );
}

export function Tables({ project }: { project: Project }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const listed = usePolled(["tables", project.id], () => projects.listTables({ project: project.id }));
  const isChanging = project.changes.some(isOpen);
  const canAdd =
    useMay("write") &&
    ![...ENDED, ProjectState.FAILED].includes(project.state) &&
    !project.spec?.rules &&
    !project.parent &&
    !project.reverseOf &&
    !isChanging;
  const awaitsDdl = isInPanel(project, "skip-ddl");
  const ddl = project.steps.some(({ kind }) => kind === StepKind.INCR_TRANSFER) && <Ddl project={project} />;
  const add = canAdd && <Button onPress={() => setSearch({ add: "" })}>{t("Add tables")}</Button>;
  return (
    <Loaded from={listed}>
      {({ tables }) =>
        canAdd && search.has("add") ? (
          <AddTables project={project} moved={tables} close={() => setSearch({})} />
        ) : (
          <>
            {awaitsDdl && ddl}
            {isChanging && <ObjectChanges project={project} />}
            <NewTables project={project} canAdd={canAdd} />
            {project.tableStates.some(({ state }) => state === TableState.INCOMPLETE) && (
              <SkippedChanges project={project} />
            )}
            <List project={project} objects={tables} add={add} />
            {!awaitsDdl && ddl}
            {!isChanging && <ObjectChanges project={project} />}
          </>
        )
      }
    </Loaded>
  );
}
