/** The checklist of a running switchover: its steps and pending decisions. */
import {
  StepKind,
  SwitchoverDecision,
  SwitchoverState,
  SwitchStepKind,
  SwitchStepState,
  type Project,
  type Switchover,
  type SwitchoverItem,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../../api/clients";
import { duration, time, UNKNOWN } from "../../../text/format";
import { label } from "../../../text/labels";
import { stepResult } from "../../../text/results";
import { t } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { Clock } from "../../../ui/Clock";
import { Code } from "../../../ui/Code";
import { ErrorBox } from "../../../ui/ErrorBox";
import { Field } from "../../../ui/Fields";
import { Card, Figures } from "../../../ui/Layout";
import { Badge, Status } from "../../../ui/Status";
import { Table } from "../../../ui/Table";
import { HealthBadge } from "../Health";
import { expectedMs } from "./expected";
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

/** A switchover that has begun: its steps, and the decisions that it waits for. */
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
    about: { step?: SwitchStepKind; reason?: string; item?: string } = {},
  ): Promise<unknown> => projects.decideSwitchover({ project: project.id, decision, ...about });
  const isUnderWay = switchover.state === SwitchoverState.RUNNING;
  const undoError =
    switchover.state === SwitchoverState.CANCELLING
      ? project.steps.find((step) => step.kind === StepKind.TRANSFER_APP_SWITCH)?.error
      : undefined;
  const asked = switchover.awaitsItems ? undefined : SwitchStepKind.WRITES_STOPPED;
  const name = project.spec?.name;
  const waitsForItems =
    isUnderWay &&
    (switchover.awaitsItems ||
      switchover.steps.some(
        (step) => step.kind === SwitchStepKind.OBJECTS && step.state === SwitchStepState.NEEDS_USER,
      ));
  // The other open items are omsnode's to do.
  const holdsStop = (item: SwitchoverItem): boolean =>
    switchover.awaitsItems && !item.deferred && Boolean(item.error || item.statement);
  const completeAll = async (): Promise<void> => {
    for (const item of switchover.items.filter(
      (item) => !item.completedAtMs && (!switchover.awaitsItems || holdsStop(item)),
    ))
      await decide(SwitchoverDecision.COMPLETE, { item: item.name });
  };
  return (
    <>
      {switchover.state === SwitchoverState.DONE && (
        <p className="notice good" role="status">
          {t("The switchover is done. Point the applications at the destination.")}
        </p>
      )}
      {isUnderWay && switchover.awaitsItems && (
        <p className="notice warn" role="status">
          {t("Do not stop writes yet. First do, accept or defer each open item.")}
        </p>
      )}
      {undoError && <ErrorBox problem={undoError} />}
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
          [
            t("State"),
            isUnderWay ? <HealthBadge project={project} /> : <Status of={SwitchoverState} value={switchover.state} />,
          ],
          [t("Write stop"), writeStop(switchover, nowMs)],
          [t("Expected write stop"), duration(expectedMs(project.id, switchover.number))],
        ]}
      />
      <Card
        title={t("Checklist")}
        actions={
          (isUnderWay || undoError) &&
          !switchover.forwardStopped && (
            <Action label={t("Cancel switchover")} run={() => decide(SwitchoverDecision.CANCEL)}>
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
            [t("State"), (step) => <Status of={SwitchStepState} value={step.state} />],
            [
              t("Result"),
              (step) =>
                step.error && step.state === SwitchStepState.FAILED ? (
                  <ErrorBox problem={step.error} />
                ) : (
                  stepResult(step.summary)
                ),
              "wide",
            ],
            [
              t("Actions"),
              ({ kind: step, state }) =>
                isUnderWay && (
                  <>
                    {state === SwitchStepState.NEEDS_USER && switchover.awaitsItems && (
                      <Action label={t("Retry")} run={() => decide(SwitchoverDecision.RETRY)} />
                    )}
                    {state === SwitchStepState.NEEDS_USER && step === asked && (
                      <Action
                        primary
                        label={switchover.setReadOnly ? t("Set the source read-only") : t("Writes have stopped")}
                        confirm={name}
                        run={() => decide(SwitchoverDecision.CONFIRM, { step })}
                      >
                        <p>
                          {t(
                            "No application may write to the source any more. Once both sides are found equal, synchronization ends for good.",
                          )}
                        </p>
                      </Action>
                    )}
                    {state === SwitchStepState.FAILED && (
                      <>
                        <Action primary label={t("Retry")} run={() => decide(SwitchoverDecision.RETRY)} />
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
                      </>
                    )}
                  </>
                ),
              "tools",
            ],
          ]}
        />
        {switchover.positions?.stop && <p>{t("Writes at the source stopped at {0}.", switchover.positions.stop)}</p>}
        {isUnderWay && <Untracked known={switchover.changeVerification} />}
      </Card>
      {switchover.items.length > 0 && (
        <Card
          title={t("Items besides rows")}
          actions={waitsForItems && <Action label={t("I have done all of these")} confirm={name} run={completeAll} />}
        >
          <Table
            rows={switchover.items}
            id={(item) => item.name}
            empty={t("None")}
            columns={[
              [t("Item"), (item) => <code>{item.name}</code>],
              [
                t("Message"),
                (item) => (
                  <>
                    {item.what}
                    <small>{item.error}</small>
                    {item.statement && <Code text={item.statement} />}
                  </>
                ),
                "wide",
              ],
              [
                t("Actions"),
                (item) =>
                  item.completedAtMs ? (
                    <Badge tone="good">{t("Done")}</Badge>
                  ) : (
                    isUnderWay && (
                      <>
                        <Action
                          label={item.schemaDifference ? t("Accept the difference") : t("I have done this")}
                          run={() => decide(SwitchoverDecision.COMPLETE, { item: item.name })}
                        >
                          <p>{item.what}</p>
                        </Action>
                        {holdsStop(item) && (
                          <Action
                            label={t("Do it after writes stop")}
                            run={() => decide(SwitchoverDecision.DEFER, { item: item.name })}
                          />
                        )}
                      </>
                    )
                  ),
                "tools",
              ],
            ]}
          />
        </Card>
      )}
      <Card title={t("Log")}>
        <Table
          rows={switchover.log.toReversed()}
          id={(_, at) => String(at)}
          empty={t("No lines so far.")}
          columns={[
            [t("Time"), (line) => time(line.atMs), "nowrap"],
            [t("Message"), (line) => line.text, "wide"],
          ]}
        />
      </Card>
    </>
  );
}
