/** The action that repairs, rebuilds or recopies tables. */
import { RecopyMode, type ObjectName, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { useOnce } from "../../api/queries";
import { objectName } from "../../text/format";
import { t, type Text } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Loaded } from "../../ui/Loaded";

interface Request {
  project: string;
  mode: RecopyMode;
  tables: Pick<ObjectName, "database" | "table">[];
}

const LABELS: Partial<Record<RecopyMode, Text>> = {
  [RecopyMode.REPAIR]: "Repair",
  [RecopyMode.REBUILD]: "Rebuild",
  [RecopyMode.ALL]: "Recopy everything",
};

function DryRun({ request }: { request: Request }): ReactNode {
  const plan = useOnce(["recopy", request], () => projects.recopyTables({ ...request, dryRun: true }));
  return (
    <Loaded from={plan}>
      {({ emptied, repaired, rebuilt, online }) => (
        <>
          {repaired.length > 0 && (
            <p>
              {t(
                "Rows that differ are overwritten or deleted at the destination in: {0}",
                repaired.map(objectName).join(", "),
              )}
            </p>
          )}
          {emptied.length > 0 && (
            <p className="notice warn">
              {t("These tables are emptied at the destination and recopied: {0}", emptied.map(objectName).join(", "))}
            </p>
          )}
          {rebuilt.length > 0 && (
            <p className="notice warn">
              {t(
                "These tables are created from the source's present definitions, copied, and replace the destination's: {0}",
                rebuilt.map(objectName).join(", "),
              )}
            </p>
          )}
          <p>
            {online
              ? t("The other tables are replicated meanwhile, and a verification follows.")
              : t("Incremental synchronization waits meanwhile, and a verification follows.")}
          </p>
        </>
      )}
    </Loaded>
  );
}

/** Repairs, rebuilds or recopies tables, after showing which ones that concerns. */
export function Recopy({
  project,
  mode,
  tables = [],
  done,
}: {
  project: Project;
  mode: RecopyMode;
  tables?: Request["tables"];
  done?: () => void;
}): ReactNode {
  const request = { project: project.id, mode, tables };
  return (
    <Action
      label={t(LABELS[mode] ?? "Recopy")}
      confirm={project.spec?.name}
      run={() => projects.recopyTables(request).then(done)}
    >
      <DryRun request={request} />
    </Action>
  );
}
