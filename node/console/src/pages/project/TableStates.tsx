/** Lists the tables that are not streaming, with the actions that recover them. */
import { RecopyMode, TableState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { count, objectName, time } from "../../text/format";
import { t } from "../../text/translate";
import { Card } from "../../ui/Layout";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Recopy } from "./Recopy";

/** The tables that are parked, incomplete or being copied again, with the ways back. */
export function TableStates({ project }: { project: Project }): ReactNode {
  if (project.tableStates.length === 0) return null;
  return (
    <Card title={t("Tables that are not streaming")}>
      <Table
        searchable
        rows={project.tableStates}
        id={({ table }) => (table ? objectName(table) : "")}
        empty={null}
        columns={[
          [t("Table"), ({ table }) => table && objectName(table), "nowrap"],
          [t("State"), ({ state }) => <Status of={TableState} value={state} />],
          [t("Since"), ({ sinceMs }) => time(sinceMs), "nowrap"],
          [t("Reason"), ({ error, reason }) => (error ? `${error.code} ${error.message}` : reason), "wide"],
          [
            t("Actions"),
            ({ table, state, error }) =>
              table &&
              error && (
                <>
                  {state === TableState.INCOMPLETE && (
                    <Recopy project={project} mode={RecopyMode.REPAIR} tables={[table]} />
                  )}
                  <Recopy project={project} mode={RecopyMode.TABLES} tables={[table]} />
                  <Recopy project={project} mode={RecopyMode.REBUILD} tables={[table]} />
                </>
              ),
            "tools",
          ],
        ]}
      />
      {project.unlistedTableStates > 0 && (
        <p className="notice warn">{t("Only the first {0} are listed.", count(project.tableStates.length))}</p>
      )}
    </Card>
  );
}
