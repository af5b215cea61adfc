/** The start page: cluster status, open alerts and the project list. */
import { NodeHealth } from "@api/cluster_pb";
import type { ProjectSnapshots } from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { groups, nodes, projects } from "../../api/clients";
import { asProject } from "../../api/health";
import { useMay } from "../../api/identity";
import { asMigrations } from "../../api/migration";
import { usePolled } from "../../api/queries";
import { useStream } from "../../api/streams";
import { count, UNKNOWN } from "../../text/format";
import { t } from "../../text/translate";
import { Page } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { WriteStop } from "../project/Health";
import { OpenAlerts } from "./OpenAlerts";
import { ProjectList } from "./ProjectList";

function watch(signal: AbortSignal): AsyncIterable<ProjectSnapshots> {
  return projects.watchProjects({}, { signal });
}

function ClusterSummary(): ReactNode {
  const members = usePolled(["nodes"], () => nodes.listNodes({}));
  const cluster = usePolled(["cluster"], () => nodes.getCluster({}));
  const known = members.error ? undefined : members.data?.nodes;
  return (
    <span className="muted cluster-summary">
      <Link href="/cluster">
        {t("Nodes online")}{" "}
        {known ? `${known.filter((node) => node.health === NodeHealth.ONLINE).length} / ${known.length}` : UNKNOWN}
      </Link>
      {" · "}
      {cluster.data?.leader === 0n
        ? t("No leader")
        : `${t("Node failures tolerated")} ${count(cluster.error ? undefined : cluster.data?.tolerates)}`}
    </span>
  );
}

export function Overview(): ReactNode {
  const watched = useStream(watch);
  const grouped = usePolled(["groups"], () => groups.listGroups({}));
  const mayWrite = useMay("write");
  const all = [
    // A group stands for its links.
    ...(watched.data?.snapshots.flatMap(({ project }) => (project && !project.group ? project : [])) ?? []),
    ...(grouped.data?.groups.map(asProject) ?? []),
  ];
  const nowMs = watched.data?.snapshots[0]?.atMs ?? BigInt(grouped.dataUpdatedAt);
  // A reverse project's write stop also shows on its parent, and needs one banner only.
  const stopped = all
    .filter(({ health }) => health?.writesStoppedAtMs)
    .filter(({ health }, _, others) => !others.some(({ id }) => id === health?.causedBy));
  return (
    <Page
      title={t("Overview")}
      status={<ClusterSummary />}
      actions={
        mayWrite && (
          <Link className="button primary" href="/new/ends">
            {t("New project")}
          </Link>
        )
      }
    >
      {stopped.map((project) => (
        <WriteStop key={project.id} project={project} nowMs={nowMs} named />
      ))}
      <OpenAlerts />
      <Loaded from={{ data: grouped.isFetched ? watched.data : undefined, error: watched.error ?? grouped.error }}>
        {() => <ProjectList all={asMigrations(all)} nowMs={nowMs} />}
      </Loaded>
    </Page>
  );
}
