/** Runs or skips a verification, and shows its results and row differences. */
import { DifferenceKind, RecopyMode, StepKind, StepState, type Difference, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { useSearchParams } from "wouter";
import { isInPanel } from "../../api/actions";
import { projects } from "../../api/clients";
import { collect, useOnce, usePolled } from "../../api/queries";
import { count, objectName } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { CorrectionSql } from "./CorrectionSql";
import { PartialVerification, VerifyTable } from "./PartialVerification";
import { Recopy } from "./Recopy";
import { Verdict } from "./Verdict";
import { VerifiedTables } from "./VerifiedTables";

const LIMIT = 500;

function SideBySide({ row: { columns, sourceCount, destinationCount } }: { row: Difference }): ReactNode {
  if (columns.length === 0)
    return (
      sourceCount + destinationCount > 0n &&
      t("{0} at the source, {1} at the destination", count(sourceCount), count(destinationCount))
    );
  return (
    <table className="sides">
      <thead>
        <tr>
          <th>{t("Column")}</th>
          <th>{t("Source")}</th>
          <th>{t("Destination")}</th>
        </tr>
      </thead>
      <tbody>
        {columns.map(({ column, source, destination }) => (
          <tr key={column}>
            <td>{column}</td>
            <td>
              <code className="good">{source}</code>
            </td>
            <td>
              <code className="bad">{destination}</code>
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function Differences({ project }: { project: Project }): ReactNode {
  const [search] = useSearchParams();
  const only = { database: search.get("database") ?? "", table: search.get("table") ?? "" };
  const listed = useOnce(
    ["differences", project.id, project.verification?.run, String(project.partialVerification?.finishedAtMs), only],
    () => collect(projects.listDifferences({ project: project.id, ...only, withValues: true, limit: BigInt(LIMIT) })),
  );
  return (
    <Card
      title={only.table ? t("Differences in {0}", objectName(only)) : t("Differences")}
      actions={
        <>
          {!project.spec?.kafka && <CorrectionSql project={project.id} {...only} />}
          {(only.table || !isInPanel(project, "repair-table")) && (
            <Recopy project={project} mode={RecopyMode.REPAIR} tables={only.table ? [only] : []} />
          )}
        </>
      }
    >
      <Loaded from={listed}>
        {(differences) => (
          <>
            {differences.length === LIMIT && <p className="muted">{t("Only the first {0} are listed.", LIMIT)}</p>}
            <Table
              rows={differences}
              id={(_, at) => String(at)}
              empty={t("No rows are recorded as different.")}
              columns={[
                [
                  t("Row"),
                  (row) => (
                    <>
                      {objectName(row)}
                      <small>
                        <code>{row.key.map(({ column, value }) => `${column} = ${value}`).join(", ")}</code>
                      </small>
                    </>
                  ),
                ],
                [t("Kind"), (row) => <Status of={DifferenceKind} value={row.kind} />],
                [t("Values now"), (row) => <SideBySide row={row} />, "wide"],
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}

export function Verification({ project }: { project: Project }): ReactNode {
  const request = { project: project.id };
  const step = project.steps.find((step) => step.kind === StepKind.FULL_VERIFIER);
  const verified = usePolled(
    ["verified", project.id, step?.state, project.verification?.run, project.partialVerification?.state],
    () => projects.listVerifiedTables(request),
    5000,
  );
  const isWorking = step?.state === StepState.RUNNING;
  const actions = (
    <>
      <Verdict project={project} />
      {!isWorking &&
        !isInPanel(project, "verify") &&
        (step?.state !== StepState.INIT || project.verificationExpiry) && (
          <Action label={step ? t("Verify again") : t("Verify")} run={() => projects.verifyProject(request)} />
        )}
      {!isWorking && project.partialVerification?.state !== StepState.RUNNING && <VerifyTable project={project} />}
      {(isWorking || step?.state === StepState.FAILED) && (
        <Action
          label={t("Skip verification")}
          confirm={project.spec?.name}
          run={() => projects.skipVerification(request)}
        />
      )}
    </>
  );
  return (
    <>
      <PartialVerification project={project} />
      <Card title={t("Last verification")} actions={actions}>
        {project.verificationExpiry && (
          <p className="notice warn">
            {t("The last verification has expired, and both sides may differ: {0}", project.verificationExpiry.reason)}
          </p>
        )}
        <Loaded from={verified}>{({ tables }) => <VerifiedTables tables={tables} />}</Loaded>
      </Card>
      {!isWorking && project.verification?.consistent === false && <Differences project={project} />}
    </>
  );
}
