/** The buttons that start, pause, resume, release and delete a project. */
import { ProjectState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { useLocation } from "wouter";
import { projects } from "../../api/clients";
import { isRunning } from "../../api/health";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Check } from "../../ui/Fields";

/** The buttons that the project's state allows. */
export function LifeCycle({ project }: { project: Project }): ReactNode {
  const [, go] = useLocation();
  const request = { project: project.id };
  const name = project.spec?.name ?? project.id;
  const is = (...states: ProjectState[]): boolean => states.includes(project.state);
  return (
    <>
      {is(ProjectState.INIT) && <Action primary label={t("Start")} run={() => projects.startProject(request)} />}
      {isRunning(project) && <Action label={t("Pause")} run={() => projects.pauseProject(request)} />}
      {is(ProjectState.SUSPEND) && <Action primary label={t("Resume")} run={() => projects.resumeProject(request)} />}
      {is(ProjectState.SUSPEND, ProjectState.FAILED, ProjectState.FINISHED, ProjectState.RELEASING) && (
        <Action
          label={t("Release")}
          confirm={name}
          run={(value) => projects.releaseProject({ ...request, force: value("force") !== "" })}
        >
          <p>
            {t(
              "The project ends for good. Its change log and what omsnode keeps in the databases are removed; the migrated rows stay.",
            )}
          </p>
          <Check name="force" label={t("Give up what cannot be removed")} />
        </Action>
      )}
      {is(ProjectState.INIT, ProjectState.RELEASED) && (
        <Action label={t("Delete")} confirm={name} run={() => projects.deleteProject(request).then(() => go("/"))} />
      )}
    </>
  );
}
