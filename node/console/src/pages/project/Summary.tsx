/** A project's summary tab: steps, progress and bottleneck diagnosis. */
import { ComponentState } from "@api/component_pb";
import { HealthState, Verdict as Verdicts } from "@api/health_pb";
import { Bottleneck } from "@api/monitoring_pb";
import { ProjectState, StepKind, StepState, type Project, type ProjectSnapshot, type Step } from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { components, monitoring } from "../../api/clients";
import { isRunning, progressOf, rowsPerSecond } from "../../api/health";
import { usePolled } from "../../api/queries";
import { count, duration, UNKNOWN } from "../../text/format";
import { label } from "../../text/labels";
import { localized, t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Card, Figures } from "../../ui/Layout";
import { Badge, Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Charts } from "./Charts";
import { hasPanel } from "./Failure";
import { StepAdvance } from "./Health";
import { StepResult } from "./StepResult";
import { Verdict } from "./Verdict";

/** A step keeps its state while the project stands still or its component retries. */
function StepStatus({ step, snapshot }: { step: Step; snapshot: ProjectSnapshot }): ReactNode {
  if ([StepState.RUNNING, StepState.MONITORING].includes(step.state)) {
    if (!isRunning(snapshot.project)) return <Badge tone="plain">{t("Stopped")}</Badge>;
    if (progressOf(snapshot, step.kind)?.retrying) return <Status of={HealthState} value={HealthState.RETRYING} />;
  }
  const isUnproven = step.kind === StepKind.FULL_VERIFIER && snapshot.project?.health?.verdict !== Verdicts.EQUAL;
  if (isUnproven && step.state === StepState.FINISHED) return <Badge tone="warn">{t("Finished")}</Badge>;
  return <Status of={StepState} value={step.state} />;
}

/** The step of change capture finishes once capture has begun. Capture goes on until incremental synchronization ends. */
function isCapturing({ state, steps }: Project, step: Step): boolean {
  return (
    step.kind === StepKind.TRANSFER_INCR_LOG_PULL &&
    step.state === StepState.FINISHED &&
    ![ProjectState.FINISHED, ProjectState.RELEASING, ProjectState.RELEASED].includes(state) &&
    steps.some(({ kind, state }) => kind === StepKind.INCR_TRANSFER && state !== StepState.FINISHED)
  );
}

function CaptureStatus({ project }: { project: Project }): ReactNode {
  const placed = usePolled(["components", project.id], () => components.listComponents({ project: project.id }));
  const store = placed.data?.components.find(({ kind }) => kind === "store");
  if (store?.progress?.retrying) return <Status of={HealthState} value={HealthState.RETRYING} />;
  const state = store?.state ?? (isRunning(project) && ComponentState.RUNNING);
  return state ? <Status of={ComponentState} value={state} /> : UNKNOWN;
}

export function Summary({ project, snapshot }: { project: Project; snapshot: ProjectSnapshot }): ReactNode {
  const result = (step: Step): ReactNode => {
    const progress = progressOf(snapshot, step.kind);
    return (
      <div title={step.summary || progress?.detail}>
        <StepResult project={project} step={step} progress={progress} />
      </div>
    );
  };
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
      {!hasPanel(project) && <p className="muted">{localized(project.health?.summary)}</p>}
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
      <Card
        title={t("Steps")}
        actions={
          <>
            <Link className="button" href={`/projects/${project.id}/logs`}>
              {t("Show the log")}
            </Link>
            {diagnosis}
          </>
        }
      >
        <Table
          rows={project.steps}
          id={(step) => String(step.kind)}
          empty={t("None")}
          columns={[
            [t("Step"), (step) => label(StepKind, step.kind), "nowrap"],
            [
              t("State"),
              (step) =>
                isCapturing(project, step) ? (
                  <CaptureStatus project={project} />
                ) : (
                  <StepStatus step={step} snapshot={snapshot} />
                ),
            ],
            [t("Result"), result, "wide"],
            [
              t("Duration"),
              (step) =>
                step.finishedAtMs && step.startedAtMs && step.kind !== StepKind.TRANSFER_INCR_LOG_PULL
                  ? duration(step.finishedAtMs - step.startedAtMs)
                  : "",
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
    </>
  );
}
