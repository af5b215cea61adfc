import { NodeHealth } from "@api/cluster_pb";
import {
  ProjectState,
  StepKind,
  StepState,
  type Project,
  type ProjectSnapshot,
  type ProjectSnapshots,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { monitoring, nodes, projects } from "../api/clients";
import { lagMs, lastError, progressOf, rowsPerSecond, worstFirst } from "../api/health";
import { useMay } from "../api/identity";
import { usePolled } from "../api/queries";
import { useStream } from "../api/streams";
import { count, duration, UNKNOWN } from "../text/format";
import { label } from "../text/labels";
import { t } from "../text/translate";
import { Card, Figures, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Status } from "../ui/Status";
import { Table } from "../ui/Table";
import { AlertTable } from "./Alerts";
import { Verdict } from "./project/Verdict";

function watch(signal: AbortSignal): AsyncIterable<ProjectSnapshots> {
  return projects.watchProjects({}, { signal });
}

function presentStep(project?: Project): string {
  const step = project?.steps.findLast((step) =>
    [StepState.RUNNING, StepState.MONITORING, StepState.FAILED].includes(step.state),
  );
  return step ? label(StepKind, step.kind) : "";
}

export function Overview(): ReactNode {
  const all = useStream(watch);
  const alerts = usePolled(["alerts", false], () => monitoring.listAlerts({}));
  const members = usePolled(["nodes"], () => nodes.listNodes({}));
  const cluster = usePolled(["cluster"], () => nodes.getCluster({}));
  const mayWrite = useMay("write");
  const known = members.error ? undefined : members.data?.nodes;
  const inState = (state: ProjectState): number | undefined =>
    all.data?.snapshots.filter((snapshot) => snapshot.project?.state === state).length;
  return (
    <Page
      title={t("Overview")}
      actions={
        mayWrite && (
          <Link className="button primary" href="/new/ends">
            {t("New project")}
          </Link>
        )
      }
    >
      <Figures
        figures={[
          [t("Running projects"), count(inState(ProjectState.RUNNING))],
          [t("Failed projects"), count(inState(ProjectState.FAILED))],
          [t("Open alerts"), count(alerts.error ? undefined : alerts.data?.alerts.length)],
          [
            t("Nodes online"),
            <Link href="/cluster">
              {known
                ? `${known.filter((node) => node.health === NodeHealth.ONLINE).length} / ${known.length}`
                : UNKNOWN}
            </Link>,
          ],
          [
            t("Node failures tolerated"),
            cluster.data?.leader === 0n ? t("No leader") : count(cluster.error ? undefined : cluster.data?.tolerates),
          ],
        ]}
      />
      <Card title={t("Projects")}>
        <Loaded from={all}>
          {({ snapshots }) => (
            <Table<ProjectSnapshot>
              searchable
              rows={snapshots.toSorted(worstFirst)}
              id={({ project }) => `${project?.spec?.name} ${project?.spec?.labels.join(" ")}`}
              empty={
                <>
                  {t("No projects yet. A project needs a source and a destination.")}{" "}
                  <Link href="/data-sources">{t("Data sources")}</Link>
                </>
              }
              columns={[
                [
                  t("Project"),
                  ({ project }) => (
                    <>
                      <Link href={`/projects/${project?.id}`}>{project?.spec?.name}</Link>
                      <small>
                        {project?.spec?.source} → {project?.spec?.destination}
                      </small>
                    </>
                  ),
                ],
                [
                  t("State"),
                  ({ project }) => (
                    <>
                      <Status of={ProjectState} value={project?.state ?? 0} />
                      <small>{presentStep(project)}</small>
                    </>
                  ),
                ],
                [t("Lag"), (snapshot) => duration(lagMs(snapshot)), "number"],
                [t("Rows/s"), (snapshot) => count(rowsPerSecond(snapshot)), "number"],
                [
                  t("Applied position"),
                  (snapshot) => (
                    <code className="clipped">{progressOf(snapshot, StepKind.INCR_TRANSFER)?.position || UNKNOWN}</code>
                  ),
                ],
                [t("Verification"), ({ project }) => <Verdict project={project} />],
                [
                  t("Last error"),
                  (snapshot) => (
                    <span className="clipped">
                      <code>{lastError(snapshot)?.code}</code> {lastError(snapshot)?.message}
                    </span>
                  ),
                ],
              ]}
            />
          )}
        </Loaded>
      </Card>
      <Card title={t("Open alerts")}>
        <Loaded from={alerts}>{(data) => <AlertTable alerts={data.alerts} />}</Loaded>
      </Card>
    </Page>
  );
}
