/** The form that plans and starts a switchover, with the estimated write stop. */
import { SwitchStepKind, type Project } from "@api/project_pb";
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { projects } from "../../../api/clients";
import { sentence } from "../../../text/counts";
import { duration } from "../../../text/format";
import { label } from "../../../text/labels";
import { t } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { Check, Field } from "../../../ui/Fields";
import { Card, Figures } from "../../../ui/Layout";
import { Loaded } from "../../../ui/Loaded";
import { Table } from "../../../ui/Table";
import { rememberExpected } from "./expected";
import { ItemResult } from "./Items";
import { Untracked } from "./Untracked";

/** The options of a switchover and its dry run. */
export function Plan({ project }: { project: Project }): ReactNode {
  const [setReadOnly, setSetReadOnly] = useState(false);
  const [isReversed, setReversed] = useState(true);
  const [moveAccounts, setMoveAccounts] = useState(false);
  const [verifyAtRest, setVerifyAtRest] = useState(false);
  const [asks, setAsks] = useState(false);
  const askBeforeStop = setReadOnly && asks;
  const runsThrough = setReadOnly && !asks;
  const request = { project: project.id, setReadOnly, askBeforeStop, moveAccounts, verifyAtRest };
  const states = project.steps.map((step) => step.state);
  const plan = useQuery({
    queryKey: ["switchover", request, isReversed, project.state, states],
    queryFn: () => projects.startSwitchover({ ...request, withoutWayBack: isReversed ? "" : "dry run", dryRun: true }),
    gcTime: 0,
    // An open dialog stays while the dry run is repeated.
    placeholderData: keepPreviousData,
  });
  const isReady = plan.data?.missing.length === 0;
  const begin = async (withoutWayBack: string, expected: bigint): Promise<void> => {
    rememberExpected(project.id, (project.switchovers.at(-1)?.number ?? 0) + 1, expected);
    await projects.startSwitchover({ ...request, withoutWayBack });
  };
  return (
    <Card
      title={t("Move the applications to the destination")}
      actions={
        <Button data-busy={plan.isFetching} onPress={() => void plan.refetch()}>
          {t("Check again")}
        </Button>
      }
    >
      <Check
        label={t("Set the source read-only with all its databases, instead of waiting until I have stopped the writes")}
        checked={setReadOnly}
        onChange={() => setSetReadOnly(!setReadOnly)}
      />
      {setReadOnly && (
        <Check label={t("Ask me before the source is set read-only")} checked={asks} onChange={() => setAsks(!asks)} />
      )}
      <Check
        label={t("Compare all rows while writes are stopped, instead of beforehand")}
        checked={verifyAtRest}
        onChange={() => setVerifyAtRest(!verifyAtRest)}
      />
      <Check
        label={t("Start reverse replication afterwards")}
        checked={isReversed}
        onChange={() => setReversed(!isReversed)}
      />
      <Check
        label={t("Create the applications' accounts at the destination")}
        checked={moveAccounts}
        onChange={() => setMoveAccounts(!moveAccounts)}
      />
      <Loaded from={plan}>
        {({ missing, estimates, writeStopMs, deferredObjects, switchover, changeVerification, ...changes }) => (
          <>
            {missing.map((line) => (
              <p key={line} className="notice warn lines">
                {line}
              </p>
            ))}
            <Figures figures={[[t("Expected write stop"), duration(estimates.length ? writeStopMs : undefined)]]} />
            <Table
              rows={estimates}
              id={(_, at) => String(at)}
              empty={t("No estimate yet.")}
              columns={[
                [t("Step"), (part) => label(SwitchStepKind, part.step), "nowrap"],
                [t("Basis"), (part) => part.basis],
                [t("Duration"), (part) => duration(part.ms), "number"],
              ]}
            />
            <Untracked known={changeVerification} />
            {changes.pollingCycles.map((item) => (
              <p key={item.side} className={item.action ? "notice warn" : "notice"}>
                {item.message}. {item.action}
              </p>
            ))}
            <ul>
              {deferredObjects > 0n && (
                <li>
                  {sentence([
                    deferredObjects,
                    "{0} deferred constraint is created|{0} deferred constraints are created",
                  ])}
                </li>
              )}
              {changes.destinationChanges.map((change) => (
                <li key={change}>{t("At the destination: {0}", change)}</li>
              ))}
              {changes.sourceChanges.map((change) => (
                <li key={change}>{t("At the source: {0}", change)}</li>
              ))}
              {switchover?.items.map((item) => (
                <li key={item.name}>
                  <code>{item.name}</code>
                  <ItemResult switchover={switchover} item={item} />
                </li>
              ))}
            </ul>
            {isReady && (
              <Action
                primary
                label={t("Start switchover")}
                confirm={runsThrough ? project.spec?.name : undefined}
                run={(value) => begin(value("reason"), writeStopMs)}
              >
                <p>
                  {runsThrough
                    ? t("The source becomes read-only, and the switchover runs to its end without asking again.")
                    : setReadOnly
                      ? t("You will be asked before the source is set read-only. Until then you can cancel.")
                      : t("You will be asked to stop the writes at the source. Until then you can cancel.")}
                </p>
                {switchover?.items
                  .filter((item) => item.name === "other-databases")
                  .map((item) => (
                    <p key={item.name}>{item.error}</p>
                  ))}
                {!isReversed && <Field name="reason" label={t("Why is no reverse replication needed?")} isRequired />}
              </Action>
            )}
          </>
        )}
      </Loaded>
      {!isReady && (
        <Button className="primary" isDisabled>
          {t("Start switchover")}
        </Button>
      )}
    </Card>
  );
}
