/** Lists the objects of a schema migration, and retries, skips, edits or removes them. */
import {
  ConversionSeverity,
  ObjectDecision,
  ObjectKind,
  ObjectState,
  type Project,
  type SchemaObject,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { Link, useSearchParams } from "wouter";
import { projects } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { objectName } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { byLoss, Conversions } from "./Conversions";
import { EditStatements } from "./EditStatements";

function Decisions({ project, object }: { project: Project; object: SchemaObject }): ReactNode {
  if (![ObjectState.FAILED, ObjectState.NOT_OBTAINED, ObjectState.NOT_SUPPORTED].includes(object.state)) return null;
  const { kind, database, table, part } = object;
  const decide = (decision: ObjectDecision, statements: string[] = []): Promise<unknown> =>
    projects.decideObject({ project: project.id, kind, database, table, part, decision, statements });
  const retry = <Action label={t("Retry")} run={() => decide(ObjectDecision.RETRY)} />;
  // To the API, an empty table means every failed object.
  if (table === "") return retry;
  return (
    <>
      {retry}
      <EditStatements statements={object.statements} save={(statements) => decide(ObjectDecision.EDIT, statements)} />
      <Action label={t("Skip")} run={() => decide(ObjectDecision.SKIP)}>
        <p>{t("Skip an object that you have created at the destination yourself.")}</p>
      </Action>
      <Action label={t("Remove")} confirm={part || table} run={() => decide(ObjectDecision.REMOVE)}>
        <p>{t("The object and its rows leave the project.")}</p>
      </Action>
    </>
  );
}

/** The state of a table's worst schema object, as a link to all of them. */
export function SchemaLink({ project, object }: { project: Project; object?: SchemaObject }): ReactNode {
  if (!object) return null;
  const { database, table, state, error, conversions } = object;
  const isLossy = !error && conversions.some(({ severity }) => severity >= ConversionSeverity.LOSSY);
  return (
    <Link href={`/projects/${project.id}/objects?${new URLSearchParams({ database, table })}`}>
      {isLossy ? t("Lossy") : label(ObjectState, state)}
    </Link>
  );
}

export function Objects({ project }: { project: Project }): ReactNode {
  const [search] = useSearchParams();
  const isShown = ({ database, table }: SchemaObject): boolean =>
    !search.has("table") || (database === search.get("database") && table === search.get("table"));
  const listed = usePolled(
    ["objects", project.id],
    () => projects.listObjects({ project: project.id, withStatements: true }),
    10_000,
  );
  return (
    <Card
      title={t("Objects of the schema migration")}
      actions={
        <>
          {search.has("table") && <Link href={`/projects/${project.id}/objects`}>{t("Show all")}</Link>}
          <Link className="button" href={`/projects/${project.id}/tables`}>
            {t("Close")}
          </Link>
        </>
      }
    >
      <Loaded from={listed}>
        {({ objects }) => (
          <Table
            searchable
            rows={objects.filter(isShown).sort(byLoss)}
            id={(object) => `${objectName(object)} ${object.kind}`}
            empty={t("The schema migration has not run yet.")}
            columns={[
              [
                t("Object"),
                (object) => (
                  <>
                    {objectName(object)}
                    <small>{label(ObjectKind, object.kind)}</small>
                  </>
                ),
              ],
              [t("State"), (object) => <Status of={ObjectState} value={object.state} />],
              [t("Conversion"), (object) => <Conversions object={object} />, "wide"],
              [t("Actions"), (object) => <Decisions project={project} object={object} />, "tools"],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
