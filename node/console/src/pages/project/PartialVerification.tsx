/** Verifies a single table, and shows a verdict that speaks only of the compared tables. */
import { StepState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { time } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { ErrorBox } from "../../ui/ErrorBox";
import { Field } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Badge, Status } from "../../ui/Status";
import { VerifiedTables } from "./VerifiedTables";

export function VerifyTable({ project }: { project: Project }): ReactNode {
  return (
    <Action
      label={t("Verify one table")}
      done={t("The table is being verified.")}
      run={(values) =>
        projects.verifyTables({
          project: project.id,
          tables: [{ database: values("database"), table: values("table") }],
        })
      }
    >
      <Field
        name="database"
        label={t("Database at the source")}
        defaultValue={project.spec?.databases[0]?.name ?? ""}
        isRequired
      />
      <Field name="table" label={t("Table at the source")} isRequired />
    </Action>
  );
}

export function PartialVerification({ project }: { project: Project }): ReactNode {
  const partial = project.partialVerification;
  if (!partial) return null;

  const verdict = partial.consistent ? (
    <Badge tone="good">{t("These tables are equal")}</Badge>
  ) : (
    <Badge tone="bad">{t("Different, or not fully compared")}</Badge>
  );
  const actions = (
    <>
      <div>
        {partial.state === StepState.FINISHED ? verdict : <Status of={StepState} value={partial.state} />}
        <small>{time(partial.finishedAtMs || partial.startedAtMs)}</small>
      </div>
      {partial.state === StepState.RUNNING && (
        <Action
          label={t("Skip verification")}
          confirm={project.spec?.name}
          run={() => projects.skipVerification({ project: project.id })}
        />
      )}
    </>
  );

  return (
    <Card title={t("Partial verification")} actions={actions}>
      <p className="muted">
        {t("No other table is compared. Only a full verification clears the project's differences.")}
      </p>
      {partial.error && <ErrorBox problem={partial.error} />}
      <VerifiedTables tables={partial.tables} />
    </Card>
  );
}
