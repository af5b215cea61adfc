/** Lists a project's additions and removals of tables, and retries or cancels them. */
import {
  JoinPhase,
  ObjectChangeDecision,
  ObjectChangeKind,
  ObjectChangeState,
  type ObjectChange,
  type Project,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { isInPanel } from "../../api/actions";
import { projects } from "../../api/clients";
import { objectName, time } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { ErrorBox } from "../../ui/ErrorBox";
import { Card } from "../../ui/Layout";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";

const { PENDING, RUNNING, INTEGRATING, FAILED } = ObjectChangeState;

/** Whether an addition has not ended. Until then no other table can be added or removed. */
export const isOpen = ({ state }: ObjectChange): boolean => [PENDING, RUNNING, INTEGRATING, FAILED].includes(state);

function Decisions({ project, change }: { project: Project; change: ObjectChange }): ReactNode {
  const decide = (decision: ObjectChangeDecision): Promise<Project> =>
    projects.decideObjectChange({ project: project.id, decision });
  const name = project.spec?.name;
  return (
    <>
      {change.state === PENDING && (
        <Action label={t("Cancel the addition")} run={() => decide(ObjectChangeDecision.CANCEL)} />
      )}
      {change.state === FAILED && !isInPanel(project, "retry-addition") && (
        <Action label={t("Retry")} confirm={name} run={() => decide(ObjectChangeDecision.RETRY)}>
          <p className="notice warn">
            {t(
              "If the added tables have rows at the destination, those with a key or unique value of the source are overwritten, and tables without a key are emptied.",
            )}
          </p>
        </Action>
      )}
      {[RUNNING, FAILED].includes(change.state) &&
        change.phase === JoinPhase.UNSPECIFIED &&
        !isInPanel(project, "abort-addition") && (
          <Action label={t("Abort the addition")} confirm={name} run={() => decide(ObjectChangeDecision.ABORT)}>
            <p>{t("The added tables leave the project. What was written stays at the destination.")}</p>
          </Action>
        )}
    </>
  );
}

/** The additions and removals of tables, the newest first. */
export function ObjectChanges({ project }: { project: Project }): ReactNode {
  const last = project.changes.at(-1);
  if (!last) return null;
  return (
    <Card title={t("Additions and removals")} actions={<Decisions project={project} change={last} />}>
      {last.state === FAILED && last.error && last.error.code !== project.health?.failure?.code && (
        <ErrorBox problem={last.error} hasActions />
      )}
      <Table
        rows={project.changes.toReversed()}
        id={({ number }) => String(number)}
        empty={null}
        columns={[
          [t("Tables"), ({ objects }) => <span className="clipped">{objects.map(objectName).join(", ")}</span>],
          [t("Kind"), ({ kind }) => label(ObjectChangeKind, kind)],
          [
            t("State"),
            (change) => (
              <>
                <Status of={ObjectChangeState} value={change.state} />
                {isOpen(change) && change.subProject && (
                  <small>
                    <Link href={`/projects/${change.subProject}`}>{t("Show the sub-project")}</Link>
                  </small>
                )}
              </>
            ),
          ],
          [t("Time"), ({ requestedAtMs }) => time(requestedAtMs), "nowrap"],
        ]}
      />
    </Card>
  );
}
