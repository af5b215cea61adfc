/** A project's switchover tab: shows the plan or the checklist, depending on the state. */
import { SwitchoverState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { useMay } from "../../../api/identity";
import { t } from "../../../text/translate";
import { Empty } from "../../../ui/Layout";
import { Checklist } from "./Checklist";
import { Emergency } from "./Emergency";
import { OldDatabase } from "./OldDatabase";
import { Plan } from "./Plan";

export function SwitchoverView({ project, nowMs }: { project: Project; nowMs: bigint }): ReactNode {
  const last = project.switchovers.at(-1);
  const mayWrite = useMay("write");
  return (
    <>
      {(!last || last.state === SwitchoverState.CANCELED) &&
        (mayWrite ? <Plan project={project} /> : <Empty>{t("No switchover is under way.")}</Empty>)}
      {last?.sourceWatch && <OldDatabase project={project} watch={last.sourceWatch} />}
      {last && <Checklist project={project} switchover={last} nowMs={nowMs} />}
      {mayWrite && last?.state !== SwitchoverState.DONE && <Emergency project={project} />}
    </>
  );
}
