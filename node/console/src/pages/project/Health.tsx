/** Displays a project's health, as computed by the node: badge, current step and write-stop banner. */
import { HealthState } from "@api/health_pb";
import { ProjectState, StepKind, StepState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { duration, time, UNKNOWN } from "../../text/format";
import { label } from "../../text/labels";
import { localized, t } from "../../text/translate";
import { Clock } from "../../ui/Clock";
import { Progress, Status } from "../../ui/Status";

interface Props {
  project: Project;
  /** The node's time. */
  nowMs: bigint;
}

/** An inactive project shows its state, which tells paused from finished. */
export function HealthBadge({ project }: { project: Project }): ReactNode {
  const state = project.health?.state;
  return state && (state !== HealthState.INACTIVE || !project.state) ? (
    <Status of={HealthState} value={state} />
  ) : (
    <Status of={ProjectState} value={project.state} />
  );
}

export function HealthSince({ project, nowMs }: Props): ReactNode {
  const sinceMs = project.health?.sinceMs;
  if (!sinceMs) return null;
  return (
    <span className="muted since" title={time(sinceMs)}>
      {t("for {0}", duration(Math.max(1, Math.floor(Number(nowMs - sinceMs) / 1000)) * 1000))}
    </span>
  );
}

/** The running step, with its percentage and the time left where they are known. */
export function StepAdvance({ project }: { project: Project }): ReactNode {
  const step = project.steps.findLast((step) =>
    [StepState.RUNNING, StepState.MONITORING, StepState.FAILED].includes(step.state),
  );
  if (!step) return UNKNOWN;
  const name = label(StepKind, step.kind);
  const percent = project.health?.percent;
  const etaSeconds = project.health?.etaSeconds;
  return (
    <div>
      {name}
      {percent !== undefined && (
        <small className="advance">
          <Progress name={name} done={BigInt(percent)} total={100n} /> {percent}%
        </small>
      )}
      {etaSeconds !== undefined && <small>{t("{0} left", duration(etaSeconds * 1000n))}</small>}
    </div>
  );
}

/** The banner of a project whose switchover has stopped the source's writes. `named`: among other projects. */
export function WriteStop({
  project,
  nowMs,
  named,
  isAtChecklist,
}: Props & { named?: boolean; isAtChecklist?: boolean }): ReactNode {
  const health = project.health;
  if (!health?.writesStoppedAtMs) return null;
  const checklist = `/projects/${health.causedBy || project.id}/switchover`;
  return (
    <div className="notice bad write-stop">
      <strong>
        {t("Writes stopped for")} <Clock sinceMs={health.writesStoppedAtMs} nowMs={nowMs} />
      </strong>
      <span>
        {named && (
          <>
            <b>{project.spec?.name}</b> {localized(health.summary)}
          </>
        )}
      </span>
      {(!isAtChecklist || health.causedBy) && (
        <Link className="button" href={checklist}>
          {t("Open the checklist")}
        </Link>
      )}
    </div>
  );
}
