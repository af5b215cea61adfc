/** The checklist of a running switchover: its steps and pending decisions. */
import {
  StepKind,
  SwitchoverDecision,
  SwitchoverState,
  SwitchStepKind,
  SwitchStepState,
  type Project,
  type Switchover,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { isInPanel } from "../../../api/actions";
import { projects } from "../../../api/clients";
import { duration, time, UNKNOWN } from "../../../text/format";
import { label } from "../../../text/labels";
import { t } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { Clock } from "../../../ui/Clock";
import { ErrorBox } from "../../../ui/ErrorBox";
import { Field } from "../../../ui/Fields";
import { Card, Figures, Fold } from "../../../ui/Layout";
import { Badge, Status } from "../../../ui/Status";
import { Table } from "../../../ui/Table";
import { expectedMs } from "./expected";
import { Items } from "./Items";
import { stepResult } from "./results";
import { Untracked } from "./Untracked";

function writeStop({ state, writeStopMs, writesStoppedAtMs, finishedAtMs }: Switchover, nowMs: bigint): ReactNode {
  if (state === SwitchoverState.DONE) return duration(writeStopMs);
  if (!writesStoppedAtMs) return UNKNOWN;
  return finishedAtMs ? (
    duration(finishedAtMs - writesStoppedAtMs)
  ) : (
    <Clock sinceMs={writesStoppedAtMs} nowMs={nowMs} />
  );
}

/** A switchover that has begun: its steps, and the decisions that the failure panel does not offer. */
export function Checklist({
  project,
  switchover,
  nowMs,
}: {
  project: Project;
  switchover: Switchover;
  nowMs: bigint;
}): ReactNode {
  const decide = (
    decision: SwitchoverDecision,
    about: { step?: SwitchStepKind; reason?: string } = {},
  ): Promise<unknown> => projects.decideSwitchover({ project: project.id, decision, ...about });
  const isUnderWay = switchover.state === SwitchoverState.RUNNING;
  const undoError =
    switchover.state === SwitchoverState.CANCELLING
      ? project.steps.find((step) => step.kind === StepKind.TRANSFER_APP_SWITCH)?.error
      : undefined;
  const name = project.spec?.name;
  const outcome: [string, ReactNode] = [t("State"), <Status of={SwitchoverState} value={switchover.state} />];
  const shownCode = project.health?.failure?.code;
  return (
    <>
      {switchover.state === SwitchoverState.DONE && (
        <p className="notice good" role="status">
          {t("The switchover is done. Applications belong at the writable database.")}
        </p>
      )}
      {undoError && undoError.code !== shownCode && <ErrorBox problem={undoError} hasActions />}
      {switchover.captured && switchover.state === SwitchoverState.DONE && (
        <p className="notice warn">
          {t(
            "Commits of the source after {0} ({1}) are lost.",
            switchover.captured.description,
            time(switchover.captured.sourceTimeMs),
          )}
        </p>
      )}
      <Figures
        figures={[
          ...(isUnderWay ? [] : [outcome]),
          [t("Write stop"), writeStop(switchover, nowMs)],
          [t("Expected write stop"), duration(expectedMs(project.id, switchover.number))],
        ]}
      />
      <Card
        title={t("Checklist")}
        actions={
          (isUnderWay || undoError) &&
          !switchover.forwardStopped &&
          !isInPanel(project, "cancel-switchover") && (
            <Action label={t("Cancel the switchover")} run={() => decide(SwitchoverDecision.CANCEL)}>
              <p>{t("The source is as before, and synchronization goes on.")}</p>
            </Action>
          )
        }
      >
        <Table
          rows={switchover.steps}
          id={(step) => String(step.kind)}
          empty={t("None")}
          columns={[
            [t("Step"), (step) => label(SwitchStepKind, step.kind), "nowrap"],
            [
              t("State"),
              ({ state, unchecked }) =>
                unchecked && state === SwitchStepState.DONE ? (
                  <Badge tone="warn">{t("Not checked")}</Badge>
                ) : (
                  <Status of={SwitchStepState} value={state} />
                ),
            ],
            [
              t("Result"),
              (step) =>
                step.error && step.state === SwitchStepState.FAILED ? (
                  step.error.code === shownCode ? (
                    <code>{shownCode}</code>
                  ) : (
                    <ErrorBox problem={step.error} hasActions />
                  )
                ) : (
                  stepResult(switchover, step)
                ),
              "wide",
            ],
            [
              t("Actions"),
              ({ kind: step, state }) =>
                isUnderWay &&
                state === SwitchStepState.FAILED && (
                  <>
                    {!isInPanel(project, "retry-switchover") && (
                      <Action label={t("Retry")} run={() => decide(SwitchoverDecision.RETRY)} />
                    )}
                    {!isInPanel(project, "skip-step") && (
                      <Action
                        label={t("Skip")}
                        confirm={name}
                        run={(value) => decide(SwitchoverDecision.SKIP, { step, reason: value("reason") })}
                      >
                        <p className="notice warn">
                          {t("What this step would prove or do stays open. The skip is recorded.")}
                        </p>
                        <Field name="reason" label={t("Reason")} isRequired />
                      </Action>
                    )}
                  </>
                ),
              "tools",
            ],
          ]}
        />
        {isUnderWay && <Untracked known={switchover.changeVerification} />}
        <Fold title={t("Log")}>
          {" "}
          <Table
            rows={switchover.log.toReversed()}
            id={(_, at) => String(at)}
            empty={t("No lines so far.")}
            columns={[
              [t("Time"), (line) => time(line.atMs), "nowrap"],
              [t("Message"), (line) => line.text, "wide"],
            ]}
          />
        </Fold>
      </Card>
      <Items project={project} switchover={switchover} />
    </>
  );
}
