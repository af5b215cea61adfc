import { ProjectState, RecopyMode, StepKind, StepState, type Project, type ProjectSnapshot } from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { projects } from "../../api/clients";
import { lastError } from "../../api/health";
import { useOnce } from "../../api/queries";
import { objectName } from "../../text/format";
import { t, type Text } from "../../text/translate";
import { Action } from "../../ui/Action";
import { ErrorBox } from "../../ui/ErrorBox";
import { Loaded } from "../../ui/Loaded";
import { Recopy } from "./Recopy";

const ROW_REFUSED = ["OMS-APPLY-0001", "OMS-APPLY-0002"];
const DDL_NOT_FOLLOWED = "OMS-APPLY-0003";
const DDL_WAITS = "OMS-APPLY-0011";
const NOT_EMPTY = "OMS-IMPORT-0001";
const NEEDS_NEW_COPY = [
  "OMS-SRC-0008",
  "OMS-SRC-0014",
  "OMS-SRC-0035",
  "OMS-APPLY-0016",
  "OMS-SRC-0019",
  "OMS-APPLY-0006",
  DDL_NOT_FOLLOWED,
];

/** Where the failure of a step is dealt with. */
const VIEWS: Partial<Record<StepKind, [string, Text]>> = {
  [StepKind.TRANSFER_PRECHECK]: ["precheck", "Show the precheck"],
  [StepKind.STRUCT_TRANSFER]: ["objects", "Show the objects"],
  [StepKind.INDEX_TRANSFER]: ["objects", "Show the objects"],
  [StepKind.FULL_VERIFIER]: ["verification", "Show the differences"],
  [StepKind.TRANSFER_APP_SWITCH]: ["switchover", "Show the switchover"],
};

function RefusedChange({ project }: { project: Project }): ReactNode {
  const request = { project: project.id };
  const change = useOnce(["failed change", project.id, String(project.error?.failedAtMs)], () =>
    projects.getFailedChange(request),
  );
  return (
    <Loaded from={change}>
      {({ table, condition, transaction, description }) => (
        <>
          <p>
            <code>
              {table && objectName(table)}: {condition}
            </code>
          </p>

          <Recopy project={project} mode={RecopyMode.REPAIR} />
          <Action
            label={t("Resume in safe mode")}
            confirm={project.spec?.name}
            run={() => projects.resumeProject({ ...request, safeMode: true })}
          >
            <p>
              {t(
                "Up to the present end of the source's log, inserts and updates overwrite the destination's rows, and deletes of absent rows do nothing.",
              )}
            </p>
          </Action>
          <Action
            label={t("Skip the transaction")}
            confirm={project.spec?.name}
            run={() => projects.resumeProject({ ...request, skipTransaction: transaction })}
          >
            <p>{t("No change of this transaction reaches the destination: {0}", description)}</p>
          </Action>
        </>
      )}
    </Loaded>
  );
}

/** The ways past destination tables that hold rows. Both delete rows, so both ask first. */
function ExistingRows({ project }: { project: Project }): ReactNode {
  return (
    <>
      <Recopy project={project} mode={RecopyMode.ALL} />
      <Action
        label={t("Resume")}
        confirm={project.spec?.name ?? project.id}
        run={() => projects.resumeProject({ project: project.id })}
      >
        <p>{project.error?.message}</p>
        <p className="notice warn">
          {t(
            "Resuming deletes all rows of the destination's tables that have no key. In the other tables it overwrites rows that have a key of the source. This applies to every table of the project.",
          )}
        </p>
        <p>{t("To keep these rows, close this dialog and copy them elsewhere first.")}</p>
      </Action>
    </>
  );
}

/** Why a project has stopped or does not advance, with its ways out. */
export function Failure({ project, snapshot }: { project: Project; snapshot: ProjectSnapshot }): ReactNode {
  const error = lastError(snapshot);
  if (!error) return null;
  if (project.state !== ProjectState.FAILED)
    return <ErrorBox problem={error}>{!project.error && <p>{t("omsnode keeps trying.")}</p>}</ErrorBox>;
  const step = project.steps.find((step) => step.state === StepState.FAILED);
  const view: [string, Text] | undefined =
    error.code === DDL_WAITS ? ["ddl", "Show the DDL"] : step && VIEWS[step.kind];
  return (
    <ErrorBox problem={error}>
      <div className="row">
        {ROW_REFUSED.includes(error.code) && <RefusedChange project={project} />}
        {view && (
          <Link className="button" href={`/projects/${project.id}/${view[0]}`}>
            {t(view[1])}
          </Link>
        )}
        {error.code === DDL_NOT_FOLLOWED && (
          <Action
            label={t("The DDL is applied")}
            confirm={project.spec?.name}
            run={() => projects.resumeProject({ project: project.id, ddlApplied: true })}
          >
            <p>
              {t(
                "The project goes on after the statement. Run it at the destination first, unless it is not needed there.",
              )}
            </p>
          </Action>
        )}
        {NEEDS_NEW_COPY.includes(error.code) && <Recopy project={project} mode={RecopyMode.ALL} />}
        {error.code === NOT_EMPTY ? (
          <ExistingRows project={project} />
        ) : (
          <Action label={t("Resume")} run={() => projects.resumeProject({ project: project.id })} />
        )}
      </div>
    </ErrorBox>
  );
}
