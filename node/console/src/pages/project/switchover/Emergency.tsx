/** Starts an emergency cut-over, for a source that is unavailable. */
import type { Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../../api/clients";
import { t } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { Card, Fold } from "../../../ui/Layout";

/** The button is folded, so that it is never the only one in view. It does not wait for the dry run, which needs the source. */
export function Emergency({ project }: { project: Project }): ReactNode {
  return (
    <Card title={t("If the source is dead")}>
      <Fold title={t("Cut over without the source")}>
        <p>{t("Applies what was captured and ends the project, without verification or reverse replication.")}</p>
        <Action
          label={t("Emergency cut-over")}
          confirm={project.spec?.name}
          run={() => projects.startSwitchover({ project: project.id, emergency: true })}
        >
          <p className="notice warn">{t("Later commits of the source are lost, also if it still runs.")}</p>
        </Action>
      </Fold>
    </Card>
  );
}
