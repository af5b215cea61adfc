/** Lists the writes detected at the old source after a switchover, and clears their alert. */
import { SwitchoverDecision, type Project, type SourceWatch } from "@api/project_pb";
import type { ReactNode } from "react";
import { isInPanel } from "../../../api/actions";
import { projects } from "../../../api/clients";
import { time } from "../../../text/format";
import { t } from "../../../text/translate";
import { Action } from "../../../ui/Action";
import { ErrorBox } from "../../../ui/ErrorBox";
import { Card } from "../../../ui/Layout";
import { Table } from "../../../ui/Table";

/** What others have written at the old database since the switchover. */
export function OldDatabase({ project, watch }: { project: Project; watch: SourceWatch }): ReactNode {
  const problem = watch.gap ?? watch.failure;
  if (watch.written.length === 0 && !problem) return null;
  return (
    <Card
      title={t("Writes of others at the old database")}
      actions={
        !isInPanel(project, "clear-alert") && (
          <Action
            label={t("Clear the alert")}
            run={() => projects.decideSwitchover({ project: project.id, decision: SwitchoverDecision.CLEAR_ALERT })}
          />
        )
      }
    >
      {problem && problem.code !== project.health?.failure?.code && (
        <ErrorBox problem={problem} hasActions={isInPanel(project, "clear-alert")} />
      )}
      <Table
        rows={watch.written}
        id={(written) => written.table}
        empty={t("None")}
        columns={[
          [t("Table"), (written) => <code>{written.table}</code>],
          [t("Time"), (written) => time(written.foundAtMs), "nowrap"],
          [t("Position"), (written) => written.position, "wide"],
        ]}
      />
    </Card>
  );
}
