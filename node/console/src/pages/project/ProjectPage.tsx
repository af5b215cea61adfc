/** The page of one project: watches its status and routes to its tabs. */
import { StepKind, type Project, type ProjectSnapshot } from "@api/project_pb";
import { useCallback, type ReactNode } from "react";
import { Link } from "wouter";
import { projects } from "../../api/clients";
import { isInSwitchedMigration } from "../../api/migration";
import { useStream } from "../../api/streams";
import { t } from "../../text/translate";
import { Empty, Page, Tabs } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Badge } from "../../ui/Status";
import { Conflicts } from "./Conflicts";
import { Failure } from "./Failure";
import { HealthBadge, HealthSince, WriteStop } from "./Health";
import { EditLabels } from "./Labels";
import { LifeCycle } from "./LifeCycle";
import { Logs } from "./Logs";
import { Objects } from "./Objects";
import { ProjectReport } from "./ProjectReport";
import { Reuse } from "./Reuse";
import { Settings } from "./Settings";
import { Summary } from "./Summary";
import { MigrationCard } from "./switchover/Migration";
import { SwitchoverView } from "./switchover/SwitchoverView";
import { Tables } from "./Tables";
import { Verification } from "./Verification";

/** The tab of each path that is not a tab itself: detail views, and the tabs of earlier releases. */
const PARENT_TABS = new Map([
  ["logs", ""],
  ["objects", "tables"],
  ["ddl", "tables"],
  ["precheck", "report"],
  ["assessment", "report"],
  ["conflicts", "verification"],
]);

/** The tabs that a project's steps give it, as path, name and content. */
function tabs(project: Project, snapshot: ProjectSnapshot, view: string): [string, string, ReactNode][] {
  const has = (kind: StepKind): boolean => project.steps.some((step) => step.kind === kind);
  const writesRows = !project.spec?.kafka && !project.spec?.rocketmq;
  // A project that was made without the step, such as a reverse project, gets it with its first verification.
  const isVerifiable =
    has(StepKind.FULL_VERIFIER) ||
    Boolean(project.spec?.kafka) ||
    (writesRows && (has(StepKind.FULL_TRANSFER) || has(StepKind.INCR_TRANSFER)));
  const all: [string, string, ReactNode][] = [
    [
      "",
      t("Summary"),
      view === "logs" ? <Logs project={project} /> : <Summary project={project} snapshot={snapshot} />,
    ],
    ["report", t("Report"), <ProjectReport project={project} />],
    ["tables", t("Tables"), view === "objects" ? <Objects project={project} /> : <Tables project={project} />],
    [
      "verification",
      t("Verification"),
      (isVerifiable || project.spec?.conflicts) && (
        <>
          {project.spec?.conflicts && <Conflicts id={project.id} />}
          {isVerifiable && <Verification project={project} />}
        </>
      ),
    ],
    [
      "switchover",
      t("Switchover"),
      has(StepKind.INCR_TRANSFER) && writesRows && !project.spec?.hbase && (
        <SwitchoverView project={project} nowMs={snapshot.atMs} />
      ),
    ],
    ["settings", t("Settings"), <Settings project={project} />],
  ];
  return all.filter(([, , content]) => content);
}

function showsMigration(project: Project, view: string): boolean {
  return !project.group && (view === "switchover" || (view === "" && isInSwitchedMigration(project)));
}

export default function ProjectPage({ id, view }: { id: string; view: string }): ReactNode {
  const watched = useStream(
    useCallback((signal: AbortSignal) => projects.watchProject({ project: id }, { signal }), [id]),
  );
  return (
    <Loaded from={watched}>
      {(snapshot) => {
        const project = snapshot.project;
        if (!project) return null;
        const offered = tabs(project, snapshot, view);
        const tab = PARENT_TABS.get(view) ?? view;
        const href = (path: string): string => `/projects/${id}${path && "/"}${path}`;
        return (
          <Page
            title={project.spec?.name ?? id}
            actions={
              <>
                {!project.parent && <EditLabels project={project} />}
                {!project.parent && !project.reverseOf && <Reuse project={project} />}
                <LifeCycle project={project} />
              </>
            }
            status={
              <>
                <HealthBadge project={project} />
                <HealthSince project={project} nowMs={snapshot.atMs} />
                <span className="muted">
                  {project.spec?.source} → {project.spec?.destination}
                </span>
                {project.spec?.labels.map((name) => (
                  <Badge key={name} tone="plain">
                    {name}
                  </Badge>
                ))}
                {project.parent && <Link href={`/projects/${project.parent}/tables`}>{t("Parent project")}</Link>}
                {project.reverseOf && <Link href={`/projects/${project.reverseOf}`}>{t("Forward project")}</Link>}
              </>
            }
          >
            <Tabs label={t("Project")} tabs={offered.map(([path, name]) => [href(path), name])} current={href(tab)} />
            <WriteStop project={project} nowMs={snapshot.atMs} isAtChecklist={tab === "switchover"} />
            {showsMigration(project, view) && <MigrationCard project={project} />}
            <Failure project={project} view={view === "objects" ? view : tab} />
            {offered.find(([path]) => path === tab)?.[2] ?? (
              <Empty>{t("The console has no page at this address.")}</Empty>
            )}
          </Page>
        );
      }}
    </Loaded>
  );
}
