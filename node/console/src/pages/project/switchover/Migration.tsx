/** Shows a project and its reverse projects as one migration: both databases, the writable one, replication and traffic. */
import {
  NextStep,
  SwitchoverDecision,
  SwitchoverState,
  TrafficState,
  WritableDatabase,
  type Migration,
  type MigrationDatabase,
  type Project,
  type Switchover,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { projects } from "../../../api/clients";
import { address, useMigration } from "../../../api/migration";
import { duration } from "../../../text/format";
import { localized, t, type Text } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { Clock } from "../../../ui/Clock";
import { Card, Figures } from "../../../ui/Layout";
import { Badge } from "../../../ui/Status";

const { SOURCE, DESTINATION, NEITHER, BOTH } = WritableDatabase;

const INSTRUCTIONS = new Map<NextStep, Text>([
  [NextStep.DECIDE_ITEMS, "Do or accept the open items of the switchover."],
  [NextStep.STOP_WRITES, "The switchover is ready for the write stop."],
  [NextStep.RETRY, "A step of the switchover has failed. Retry or cancel it."],
  [NextStep.RESUME, "The switchover goes on when its project is resumed."],
  [NextStep.CANCEL_AGAIN, "The cancellation has failed. Remove the cause and cancel again."],
  [NextStep.MOVE_TRAFFIC, "Traffic is still held. Repeat the command, or send it to the writable database yourself."],
  [
    NextStep.RESTORE_TRAFFIC,
    "Traffic is still held. Repeat the command, or send it to the writable database yourself.",
  ],
  [
    NextStep.RECOVER_WRITES,
    "Traffic must wait: repeat the old database's last writes at the new one, and clear the alert.",
  ],
]);

function isBackward(migration: Migration, project: string): boolean {
  return migration.projects.some(({ id, isBackward }) => id === project && isBackward);
}

/** As in `10.0.0.5:3306 ← 10.0.0.9:2881`. The source is always on the left. */
function route(migration: Migration): string {
  const { source, destination, writable, replicatingProject } = migration;
  const oneWay = isBackward(migration, replicatingProject) ? "←" : "→";
  const arrow = writable === BOTH ? "⇄" : replicatingProject ? oneWay : "·";
  return `${address(source)} ${arrow} ${address(destination)}`;
}

function WritableBadge({ writable, end }: { writable: WritableDatabase; end: WritableDatabase }): ReactNode {
  if (writable === end || writable === BOTH) return <Badge tone="good">{t("Writable")}</Badge>;
  if (writable === NEITHER) return <Badge tone="bad">{t("Writes are stopped")}</Badge>;
  if (writable === SOURCE || writable === DESTINATION) return <Badge tone="plain">{t("Do not write")}</Badge>;
  return <Badge tone="warn">{t("Not known whether writable")}</Badge>;
}

function Replication({ migration }: { migration: Migration }): ReactNode {
  const { replicatingProject, writable, lagMs } = migration;
  if (!replicatingProject) return <span className="small">{t("None")}</span>;
  const oneWay = isBackward(migration, replicatingProject) ? t("Destination → source") : t("Source → destination");
  return (
    <div className="small">
      {writable === BOTH ? t("Both directions") : oneWay}
      <small>{t("Lag: {0}", duration(lagMs))}</small>
    </div>
  );
}

function Traffic({ switchover, nowMs }: { switchover: Switchover; nowMs: bigint }): ReactNode {
  const { traffic, trafficHeldMs, writeStopBeganAtMs, maxWriteStopMs, state } = switchover;
  const released = state === SwitchoverState.CANCELED ? "Sent back after {0}" : "Moved after {0}";
  return (
    <div className="small">
      {traffic === TrafficState.HELD && (
        <span className="stopped">
          {t("Held for")} <Clock sinceMs={writeStopBeganAtMs} nowMs={nowMs} />
        </span>
      )}
      {traffic === TrafficState.RELEASED && t(released, duration(trafficHeldMs))}
      {traffic === TrafficState.UNSPECIFIED && t("Not held by omsnode")}
      <small>{maxWriteStopMs ? t("Deadline: {0}", duration(maxWriteStopMs)) : t("No deadline")}</small>
    </div>
  );
}

function Instruction({ migration }: { migration: Migration }): ReactNode {
  const { switchover, switchingProject, writable } = migration;
  const step = switchover?.nextStep ?? NextStep.NONE;
  const text = INSTRUCTIONS.get(step);
  if (!text) return null;

  const isKnown = writable === SOURCE || writable === DESTINATION;
  const movesTraffic = isKnown && (step === NextStep.MOVE_TRAFFIC || step === NextStep.RESTORE_TRAFFIC);
  const release = (): Promise<unknown> =>
    projects.decideSwitchover({ project: switchingProject, decision: SwitchoverDecision.RELEASE_TRAFFIC });
  return (
    <div className="notice warn">
      {t(text)}{" "}
      {movesTraffic ? (
        <Action label={t("I have sent the traffic")} run={release} />
      ) : (
        <Link href={`/projects/${switchingProject}/switchover`}>{t("Go to the switchover")}</Link>
      )}
    </div>
  );
}

export function MigrationCard({ project }: { project: Project }): ReactNode {
  const migration = useMigration(project);
  if (!migration) return null;

  const { source, destination, writable, switchover, atMs } = migration;
  const end = (database: MigrationDatabase | undefined, role: WritableDatabase): ReactNode => (
    <div className="small">
      <WritableBadge writable={writable} end={role} />
      <code>{address(database)}</code>
    </div>
  );
  const figures: [string, ReactNode][] = [
    [t("Source"), end(source, SOURCE)],
    [t("Replication"), <Replication migration={migration} />],
    [t("Destination"), end(destination, DESTINATION)],
  ];
  if (switchover) figures.push([t("Application traffic"), <Traffic switchover={switchover} nowMs={atMs} />]);

  const links = migration.projects.map(({ id, name }) =>
    id === project.id ? (
      <b key={id}>{name}</b>
    ) : (
      <Link key={id} href={`/projects/${id}`}>
        {name}
      </Link>
    ),
  );
  return (
    <Card title={t("Migration")} actions={links.length > 1 && links}>
      <Figures figures={figures} />
      <p className="sentence">{localized(migration.summary)}</p>
      <Instruction migration={migration} />
      {isBackward(migration, project.id) && (
        <p className="muted">{t("This project replicates back. Below, its source is {0}.", address(destination))}</p>
      )}
    </Card>
  );
}

/** A migration's line in the list of projects. */
export function MigrationRoute({ project, otherwise }: { project: Project; otherwise: string }): ReactNode {
  const migration = useMigration(project);
  if (!migration) return <small>{otherwise}</small>;

  const { writable, source, destination } = migration;
  return (
    <>
      <small>{route(migration)}</small>
      <small>
        {writable === SOURCE || writable === DESTINATION ? (
          t("Writable: {0}", address(writable === SOURCE ? source : destination))
        ) : (
          <WritableBadge writable={writable} end={SOURCE} />
        )}
      </small>
    </>
  );
}
