/** Lists the row changes that a project has skipped. */
import { RowChange, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { count, objectName } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Table } from "../../ui/Table";

export function SkippedChanges({ project }: { project: Project }): ReactNode {
  const listed = usePolled(["skipped", project.id], () => projects.listSkippedChanges({ project: project.id }), 10_000);
  return (
    <Card title={t("Skipped changes")}>
      <Loaded from={listed}>
        {({ changes, truncated }) => (
          <>
            {truncated && <p className="notice warn">{t("Only the first {0} are listed.", count(changes.length))}</p>}
            <Table
              searchable
              rows={changes}
              id={({ table, condition }, at) => `${table && objectName(table)} ${condition} ${at}`}
              empty={t("None")}
              columns={[
                [
                  t("Row"),
                  ({ table, condition }) => (
                    <>
                      {table && objectName(table)}
                      <small>
                        <code>{condition}</code>
                      </small>
                    </>
                  ),
                ],
                [t("Change at the source"), ({ change }) => label(RowChange, change)],
                [t("Reason"), ({ description }) => description, "wide"],
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
