/** The button that saves tables and views as an object list. */
import type { ProjectSpec } from "@api/spec_pb";
import type { ReactNode } from "react";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { download } from "../ui/download";
import { writeObjectList, type ListedObject } from "./objectList";

export function DownloadList({ spec, load }: { spec?: ProjectSpec; load: () => Promise<ListedObject[]> }): ReactNode {
  const databases = spec?.databases ?? [];
  const isPartial = databases.some(({ tables }) => tables.some(({ addColumns, dml }) => addColumns.length > 0 || dml));
  return (
    <Action
      needs="read"
      label={t("Download the list")}
      run={async () => download("objects.csv", new Blob([writeObjectList(await load(), databases)]))}
    >
      {isPartial && <p className="notice warn">{t("A list cannot hold added columns and DML filters.")}</p>}
    </Action>
  );
}
