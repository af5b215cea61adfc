/** The overview page's table of projects and groups. */
import { HealthState } from "@api/health_pb";
import type { Project } from "@api/project_pb";
import { useState, type ReactNode } from "react";
import { Link } from "wouter";
import { useMay } from "../../api/identity";
import { isInSwitchedMigration } from "../../api/migration";
import { count, duration } from "../../text/format";
import { localized, t } from "../../text/translate";
import { Clock } from "../../ui/Clock";
import { Check } from "../../ui/Fields";
import { Card, Empty } from "../../ui/Layout";
import { Table, type Column } from "../../ui/Table";
import { HealthBadge, HealthSince, StepAdvance } from "../project/Health";
import { MigrationRoute } from "../project/switchover/Migration";
import { Verdict } from "../project/Verdict";
import { BatchActions, BatchReport, type Report } from "./Batch";
import { Filters, HealthCounts } from "./Filters";
import { listed, useView } from "./view";

const PAGE_SIZE = 25;

function NameCell({ project }: { project: Project }): ReactNode {
  const { id, spec, group } = project;
  const ends = group ? (spec?.source ?? "") : `${spec?.source} → ${spec?.destination}`;
  return (
    <div>
      <Link href={`/${group ? "groups" : "projects"}/${id}`}>{spec?.name}</Link>
      {!group && isInSwitchedMigration(project) ? (
        <MigrationRoute project={project} otherwise={ends} />
      ) : (
        <small>{ends}</small>
      )}
    </div>
  );
}

function HealthCell({ project, nowMs }: { project: Project; nowMs: bigint }): ReactNode {
  const health = project.health;
  const isTroubled = health && ![HealthState.HEALTHY, HealthState.INACTIVE].includes(health.state);
  return (
    <div>
      <HealthBadge project={project} /> <HealthSince project={project} nowMs={nowMs} />
      {health && health.writesStoppedAtMs > 0n && (
        <small className="stopped">
          {t("Writes stopped for")} <Clock sinceMs={health.writesStoppedAtMs} nowMs={nowMs} />
        </small>
      )}
      {isTroubled && (
        <small className="clipped" title={localized(health.summary)}>
          {health.failure && <code>{health.failure.code} </code>}
          {localized(health.summary)}
        </small>
      )}
    </div>
  );
}

export function ProjectList({ all, nowMs }: { all: Project[]; nowMs: bigint }): ReactNode {
  const [view, change] = useView();
  const [ticked, setTicked] = useState<string[]>([]);
  const [report, setReport] = useState<Report>();
  const mayWrite = useMay("write");
  const rows = listed(all, view);
  // A project that the filters hide is never acted on.
  const selectable = rows.filter(({ group }) => !group);
  const selected = selectable.filter(({ id }) => ticked.includes(id));
  const areAllSelected = selectable.length > 0 && selected.length === selectable.length;
  const selection: Column<Project> = [
    t("Selection"),
    ({ id, spec, group }) =>
      !group && (
        <input
          type="checkbox"
          aria-label={t("Select {0}", spec?.name ?? id)}
          checked={ticked.includes(id)}
          onChange={(event) =>
            setTicked(event.target.checked ? [...ticked, id] : ticked.filter((other) => other !== id))
          }
        />
      ),
    "selection",
  ];
  const columns: Column<Project>[] = [
    [t("Project"), (project) => <NameCell project={project} />],
    [t("Health"), (project) => <HealthCell project={project} nowMs={nowMs} />],
    [t("Lag"), ({ health }) => duration(health?.lagMs), "number"],
    [t("Verification"), (project) => <Verdict project={project} brief />],
    [t("Progress"), (project) => <StepAdvance project={project} />],
    [
      t("Labels"),
      ({ spec }) =>
        spec?.labels.map((name) => (
          <span key={name} className="tag">
            {name}
          </span>
        )),
    ],
  ];
  return (
    <>
      {all.length > 0 && <HealthCounts all={all} view={view} change={change} />}
      {report && <BatchReport report={report} close={() => setReport(undefined)} />}
      <Card title={t("Projects")} actions={all.length > 0 && <Filters all={all} view={view} change={change} />}>
        {mayWrite && selectable.length > 0 && (
          <div className="row batch">
            <Check
              label={t("Select all {0}", count(selectable.length))}
              checked={areAllSelected}
              onChange={() => setTicked(areAllSelected ? [] : selectable.map(({ id }) => id))}
            />
            {selected.length > 0 && (
              <>
                <b>{t("Selected: {0}", count(selected.length))}</b>
                <BatchActions selected={selected} onReport={setReport} />
              </>
            )}
          </div>
        )}
        {all.length === 0 ? (
          <Empty>
            {t("No projects yet. A project needs a source and a destination.")}{" "}
            <Link href="/data-sources">{t("Data sources")}</Link>
          </Empty>
        ) : (
          <div className="projects">
            <Table
              rows={rows}
              id={({ id }) => id}
              columns={mayWrite ? [selection, ...columns] : columns}
              paging={{
                size: PAGE_SIZE,
                page: (parseInt(view.page) || 1) - 1,
                turnTo: (page) => change("page", page ? String(page + 1) : ""),
              }}
              empty={
                <>
                  {t("Nothing matches.")} <Link href="/">{t("Remove the filters")}</Link>
                </>
              }
            />
          </div>
        )}
      </Card>
    </>
  );
}
