/** Shows a project's error and the actions that resolve it. */
import { HealthState, Verdict, type Health, type ProjectAction } from "@api/health_pb";
import { StepKind, StepState, SwitchoverState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { projects } from "../../api/clients";
import { useOnce } from "../../api/queries";
import { objectName } from "../../text/format";
import { localized, t, type Text } from "../../text/translate";
import { Action } from "../../ui/Action";
import { ErrorBox } from "../../ui/ErrorBox";

const TROUBLED = [HealthState.FAILED, HealthState.RETRYING, HealthState.NEEDS_YOU];

/** Where the failure of a step is dealt with. */
const VIEWS: Partial<Record<StepKind, [string, Text]>> = {
  [StepKind.TRANSFER_PRECHECK]: ["precheck", "Show the precheck"],
  [StepKind.STRUCT_TRANSFER]: ["objects", "Show the objects"],
  [StepKind.INDEX_TRANSFER]: ["objects", "Show the objects"],
  [StepKind.FULL_VERIFIER]: ["verification", "Show the differences"],
  [StepKind.TRANSFER_APP_SWITCH]: ["switchover", "Show the switchover"],
};

const offer = (health: Health, kind: string): ProjectAction | undefined =>
  health.actions.find(({ id }) => id.startsWith(`${kind}:`));

/** The address and the name of the page with the details. */
function details(project: Project, health: Health): [string, Text] | undefined {
  if (health.causedBy) return [`/projects/${health.causedBy}`, "Show the project that causes it"];
  const failed = project.steps.find((step) => step.state === StepState.FAILED);
  let view = failed && VIEWS[failed.kind];
  if (offer(health, "skip-ddl")) view = ["ddl", "Show the DDL"];
  else if (!failed && project.switchovers.at(-1)?.state === SwitchoverState.RUNNING)
    view = VIEWS[StepKind.TRANSFER_APP_SWITCH];
  else if (!failed && health.verdict === Verdict.DIFFERENT) view = VIEWS[StepKind.FULL_VERIFIER];
  return view && [`/projects/${project.id}/${view[0]}`, view[1]];
}

/** The key of the refused row. It is kept at the destination, which may not answer. */
function RefusedRow({ skip }: { skip: ProjectAction }): ReactNode {
  const { data } = useOnce(["failed change", skip.project, skip.id], () =>
    projects.getFailedChange({ project: skip.project }),
  );
  if (!data?.table) return null;
  return (
    <p>
      <code>
        {objectName(data.table)}: {data.condition}
      </code>
    </p>
  );
}

function Actions({ project, health }: { project: Project; health: Health }): ReactNode {
  const link = details(project, health);
  const skip = offer(health, "skip-transaction");
  const take = (action: ProjectAction): Promise<Project> =>
    projects.takeAction({ project: action.project, action: action.id, acceptDataLoss: action.destroysData });
  return (
    <>
      {skip && <RefusedRow skip={skip} />}
      {health.state === HealthState.RETRYING && <p>{t("omsnode keeps trying.")}</p>}
      <div className="row">
        {health.actions.map((action, at) => (
          <Action
            key={`${action.project} ${action.id}`}
            label={localized(action.label)}
            primary={at === 0}
            confirm={action.destroysData ? (project.spec?.name ?? project.id) : undefined}
            run={() => take(action)}
            done={t("Action taken: {0}", localized(action.label))}
          >
            <p className={action.destroysData ? "notice warn" : undefined}>{localized(action.consequence)}</p>
          </Action>
        ))}
        {link && (
          <Link className="button" href={link[0]}>
            {t(link[1])}
          </Link>
        )}
      </div>
    </>
  );
}

/** Why a project has stopped or needs the user, with the actions that the server offers. */
export function Failure({ project }: { project: Project }): ReactNode {
  const health = project.health;
  if (!health) return null;
  const { failure, state } = health;
  const isShown = TROUBLED.includes(state) || (state !== HealthState.INACTIVE && health.actions.length > 0);
  const actions = <Actions project={project} health={health} />;
  return (
    <>
      {isShown && failure && (
        <ErrorBox problem={{ code: failure.code, message: localized(failure.sentence) }} report={failure}>
          {actions}
        </ErrorBox>
      )}
      {isShown && !failure && (
        <div className="notice warn" role="alert">
          <p>{localized(health.summary)}</p>
          {actions}
        </div>
      )}
    </>
  );
}
