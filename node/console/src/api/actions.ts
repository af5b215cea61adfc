/** Selects and orders the actions that the node computes for a project. */
import { HealthState, type ProjectAction } from "@api/health_pb";
import type { Project } from "@api/project_pb";

/** An id is the kind, optionally followed by a colon and the subject. */
export const actionKind = ({ id }: ProjectAction): string => id.split(":")[0] ?? id;

/** The switchover's list of items has these, for every item. */
const OF_ITEMS = ["complete-item", "accept-item", "defer-item"];

/** The actions of the failure panel, destructive ones last. The heading starts and resumes an inactive project. */
export function panelActions({ health }: Project): ProjectAction[] {
  if (!health || health.state === HealthState.INACTIVE) return [];
  return health.actions
    .filter((action) => !OF_ITEMS.includes(actionKind(action)))
    .sort((a, b) => Number(a.destroysData) - Number(b.destroysData));
}

/** Whether the failure panel has such an action for this project. A tab then leaves out its own button. */
export function isInPanel(project: Project, kind: string): boolean {
  return panelActions(project).some((action) => action.project === project.id && actionKind(action) === kind);
}
