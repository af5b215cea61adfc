import { Bottleneck } from "@api/monitoring_pb";
import { StepKind, StepState, type Project, type ProjectSnapshot, type Step, type StepProgress } from "@api/project_pb";
import type { ReactNode } from "react";
import { monitoring } from "../../api/clients";
import { isRunning, lagMs, progressOf, rowsPerSecond } from "../../api/health";
import { count, duration, UNKNOWN } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Card, Figures } from "../../ui/Layout";
import { Progress, Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Charts } from "./Charts";
import { Verdict } from "./Verdict";

function Advance({ step, progress }: { step: Step; progress?: StepProgress }): ReactNode {
  if (!progress || ![StepState.RUNNING, StepState.MONITORING].includes(step.state))
    return step.error?.message ?? step.summary;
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
      <small className="clipped">{progress.detail || step.summary}</small>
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
      <Figures
        figures={[
          [t("Lag"), duration(lagMs(snapshot))],
          [t("Rows/s"), count(rowsPerSecond(snapshot))],
          [t("Verification"), <Verdict project={project} />],
          [t("Source position"), position(StepKind.TRANSFER_INCR_LOG_PULL)],
          [t("Applied position"), position(StepKind.INCR_TRANSFER)],
        ]}
      />
      <Card title={t("Steps")} actions={diagnosis}>
        <Table
          rows={project.steps}
          id={(step) => String(step.kind)}
          empty={t("None")}
          columns={[
            [t("Step"), (step) => label(StepKind, step.kind), "nowrap"],
            [t("State"), (step) => <Status of={StepState} value={step.state} />],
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
      <Charts project={project} snapshot={snapshot} />
    </>
  );
}
