/** A project's report tab, which begins with its last precheck. */
import type { Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { Report } from "../report/Report";

export function ProjectReport({ project: { id, spec } }: { project: Project }): ReactNode {
  const precheck = usePolled(["precheck", id], () => projects.listPrecheckItems({ project: id }));
  const skip = (key: string): Promise<unknown> =>
    projects.setProject({
      project: id,
      settings: [{ key: "precheck.skip", value: [...(spec?.precheck?.skip ?? []), key].join(",") }],
    });
  return <Report spec={spec} project={id} precheck={precheck} skip={skip} />;
}
