/** Shows a project's error and the actions that resolve it. */
import { HealthState, Verdict, type ProjectAction } from "@api/health_pb";
import { StepKind, StepState, SwitchoverState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { actionKind, isInPanel, panelActions } from "../../api/actions";
import { projects } from "../../api/clients";
import { useMay } from "../../api/identity";
import { useOnce } from "../../api/queries";
import { objectName } from "../../text/format";
import { localized, t, type Text } from "../../text/translate";
import { Action } from "../../ui/Action";
import { ErrorBox } from "../../ui/ErrorBox";

interface Props {
  project: Project;
  /** The path of the view that is shown below the panel. */
  view?: string;
}

const TROUBLED = [HealthState.FAILED, HealthState.RETRYING, HealthState.NEEDS_YOU];

/** The actions that cannot be undone although they destroy no data. */
const IRREVERSIBLE = ["confirm-writes-stopped", "confirm-read-only", "abort-addition"];

/** Where the failure of a step is dealt with. */
const VIEWS: Partial<Record<StepKind, [string, Text]>> = {
  [StepKind.TRANSFER_PRECHECK]: ["report", "Show the report"],
  [StepKind.STRUCT_TRANSFER]: ["objects", "Show the objects"],
  [StepKind.INDEX_TRANSFER]: ["objects", "Show the objects"],
  [StepKind.FULL_VERIFIER]: ["verification", "Show the differences"],
  [StepKind.TRANSFER_APP_SWITCH]: ["switchover", "Show the switchover"],
};

/** The codes of a server that cannot be reached, or that refuses the account or the connection. */
const CONNECTION_ERROR = /^OMS-(SRC|DST)-000[1-4]$/;

function detailView(project: Project): [string, Text] | undefined {
  const failed = project.steps.find((step) => step.state === StepState.FAILED);
  if (isInPanel(project, "skip-ddl")) return ["tables", "Show the DDL"];
  if (failed) return VIEWS[failed.kind];
  if (project.switchovers.at(-1)?.state === SwitchoverState.RUNNING) return VIEWS[StepKind.TRANSFER_APP_SWITCH];
  if (project.tableStates.length > 0) return ["tables", "Show the tables"];
  return project.health?.verdict === Verdict.DIFFERENT ? VIEWS[StepKind.FULL_VERIFIER] : undefined;
}

/** The address and the name of the page with the details, unless that is the present view. */
function detailLink({ project, view }: Props): [string, string] | undefined {
  const { id, spec, health } = project;
  if (health?.causedBy) return [`/projects/${health.causedBy}`, t("Show the project that causes it")];
  if (project.group === id) return undefined;
  const end = CONNECTION_ERROR.exec(health?.failure?.code ?? "")?.[1];
  const name = end && (end === "SRC" ? spec?.source : spec?.destination);
  if (name) return [`/data-sources?${new URLSearchParams({ name })}`, t("Open the data source {0}", name)];
  const detail = detailView(project);
  return detail && detail[0] !== view ? [`/projects/${id}/${detail[0]}`, t(detail[1])] : undefined;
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

function Remedy({ project, action }: { project: Project; action: ProjectAction }): ReactNode {
  const { id, destroysData } = action;
  const [label, consequence] = [localized(action.label), localized(action.consequence)];
  const isFinal = destroysData || IRREVERSIBLE.includes(id);
  return (
    <li data-action={actionKind(action)}>
      <Action
        label={label}
        primary={!destroysData && action === project.health?.actions[0]}
        confirm={isFinal ? (project.spec?.name ?? project.id) : undefined}
        run={() => projects.takeAction({ project: action.project, action: id, acceptDataLoss: destroysData })}
        done={t("Action taken: {0}", label)}
      >
        <p className={destroysData ? "notice warn" : undefined}>{consequence}</p>
      </Action>
      <small>{consequence}</small>
    </li>
  );
}

export function hasPanel(project: Project): boolean {
  return TROUBLED.includes(project.health?.state ?? HealthState.UNSPECIFIED) || panelActions(project).length > 0;
}

/** Why a project has stopped or needs the user, with the actions that the node offers. */
export function Failure({ project, view }: Props): ReactNode {
  const mayWrite = useMay("write");
  if (!project.health || !hasPanel(project)) return null;
  const { failure, state, summary } = project.health;
  const actions = panelActions(project);
  const skip = actions.find((action) => actionKind(action) === "skip-transaction");
  // Resuming needs the cause removed, and only the code's advice says how.
  const needsFix = project.health.actions[0]?.id === "resume";
  const link = detailLink({ project, view });
  const remedies = (
    <>
      {skip && <RefusedRow skip={skip} />}
      {state === HealthState.RETRYING && <p>{t("omsnode keeps trying.")}</p>}
      {mayWrite && actions.length > 0 && (
        <ul className="remedies">
          {actions.map((action) => (
            <Remedy key={`${action.project} ${action.id}`} project={project} action={action} />
          ))}
        </ul>
      )}
      {link && <Link href={link[0]}>{link[1]}</Link>}
    </>
  );
  return failure ? (
    <ErrorBox
      problem={{ code: failure.code, message: localized(failure.sentence) }}
      report={failure}
      hasActions={actions.length > 0 && !needsFix}
    >
      {remedies}
    </ErrorBox>
  ) : (
    <div className="notice failure waiting" role="alert">
      <p>
        <strong>{localized(summary)}</strong>
      </p>
      {remedies}
    </div>
  );
}
