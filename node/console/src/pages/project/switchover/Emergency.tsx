/** Starts an emergency cut-over, for a source that is unavailable. */
import type { Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../../api/clients";
import { t } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { Card } from "../../../ui/Layout";

/** The cut-over without the source. */
export function Emergency({ project }: { project: Project }): ReactNode {
  return (
    <Card
      title={t("If the source is dead")}
      actions={
        <Action
          label={t("Emergency cut-over")}
          confirm={project.spec?.name}
          run={() => projects.startSwitchover({ project: project.id, emergency: true })}
        >
          <p className="notice warn">{t("Later commits of the source are lost, also if it still runs.")}</p>
        </Action>
      }
    >
      <p>{t("Applies what was captured and ends the project, without verification or reverse replication.")}</p>
    </Card>
  );
}
