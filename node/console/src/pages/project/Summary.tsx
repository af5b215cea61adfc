/** A project's summary tab: steps, progress and bottleneck diagnosis. */
import { HealthState } from "@api/health_pb";
import { Bottleneck } from "@api/monitoring_pb";
import { StepKind, StepState, type Project, type ProjectSnapshot, type Step, type StepProgress } from "@api/project_pb";
import type { ReactNode } from "react";
import { monitoring } from "../../api/clients";
import { isRunning, progressOf, rowsPerSecond } from "../../api/health";
import { count, duration, UNKNOWN } from "../../text/format";
import { label } from "../../text/labels";
import { stepResult } from "../../text/results";
import { localized, t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Card, Figures } from "../../ui/Layout";
import { Badge, Progress, Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Charts } from "./Charts";
import { StepAdvance } from "./Health";
import { Verdict } from "./Verdict";

/** A step keeps its state while the project stands still or its component retries. */
function StepStatus({ step, snapshot }: { step: Step; snapshot: ProjectSnapshot }): ReactNode {
  if ([StepState.RUNNING, StepState.MONITORING].includes(step.state)) {
    if (!isRunning(snapshot.project)) return <Badge tone="plain">{t("Stopped")}</Badge>;
    if (progressOf(snapshot, step.kind)?.retrying) return <Status of={HealthState} value={HealthState.RETRYING} />;
  }
  return <Status of={StepState} value={step.state} />;
}

function Advance({ step, progress }: { step: Step; progress?: StepProgress }): ReactNode {
  if (!progress || ![StepState.RUNNING, StepState.MONITORING].includes(step.state))
    return step.error ? <code>{step.error.code}</code> : stepResult(step.summary);
  const [done, total] = progress.totalRows
    ? [progress.rows, progress.totalRows]
    : [progress.objects, progress.totalObjects];
  return (
    <>
      {total > 0n ? (
        <>
          <Progress name={label(StepKind, step.kind)} done={done} total={total} /> {count(done)} / {count(total)}
        </>
      ) : (
        progress.rows > 0n && t("Rows: {0}", count(progress.rows))
      )}
      {progress.etaSeconds > 0n && ` · ${t("{0} left", duration(progress.etaSeconds * 1000n))}`}
      <small className="clipped">{progress.detail || stepResult(step.summary)}</small>
    </>
  );
}

export function Summary({ project, snapshot }: { project: Project; snapshot: ProjectSnapshot }): ReactNode {
  const position = (kind: StepKind): ReactNode => <code>{progressOf(snapshot, kind)?.position || UNKNOWN}</code>;
  const diagnosis = isRunning(project) && (
    <Action
      needs="read"
      label={t("Diagnose")}
      run={() => monitoring.diagnoseProject({ project: project.id })}
      result={({ bottleneck, findings, advice }) => (
        <>
          <p>
            <b>{t("Bottleneck: {0}", label(Bottleneck, bottleneck))}</b>
          </p>
          <ul>
            {findings.map((line) => (
              <li key={line}>{line}</li>
            ))}
          </ul>
          <p>{advice}</p>
        </>
      )}
    />
  );
  return (
    <>
      {!project.health?.failure && !project.health?.actions.length && (
        <p className="muted">{localized(project.health?.summary)}</p>
      )}
      <Figures
        figures={[
          [t("Lag"), duration(project.health?.lagMs)],
          [t("Rows/s"), count(rowsPerSecond(snapshot))],
          [t("Verification"), <Verdict project={project} />],
          [
            t("Progress"),
            <div className="small">
              <StepAdvance project={project} />
            </div>,
          ],
        ]}
      />
      <Charts project={project} snapshot={snapshot} />
      <Card title={t("Steps")} actions={diagnosis}>
        <Table
          rows={project.steps}
          id={(step) => String(step.kind)}
          empty={t("None")}
          columns={[
            [t("Step"), (step) => label(StepKind, step.kind), "nowrap"],
            [t("State"), (step) => <StepStatus step={step} snapshot={snapshot} />],
            [t("Progress"), (step) => <Advance step={step} progress={progressOf(snapshot, step.kind)} />],
            [
              t("Duration"),
              (step) => (step.finishedAtMs && step.startedAtMs ? duration(step.finishedAtMs - step.startedAtMs) : ""),
              "number",
            ],
          ]}
        />
        {project.leftBehind.map((line) => (
          <p key={line} className="notice warn">
            {t("Left behind: {0}", line)}
          </p>
        ))}
      </Card>
      <Figures
        figures={[
          [t("Source position"), position(StepKind.TRANSFER_INCR_LOG_PULL)],
          [t("Applied position"), position(StepKind.INCR_TRANSFER)],
        ]}
      />
    </>
  );
}
