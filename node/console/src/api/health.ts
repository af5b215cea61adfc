/** Reads progress and throughput from a project's snapshot. Health is computed by the node: see `Project.health`. */
import type { Group } from "@api/group_pb";
import {
  ProjectSchema,
  ProjectState,
  StepKind,
  StepState,
  type Project,
  type ProjectSnapshot,
  type StepProgress,
} from "@api/project_pb";
import { create } from "@bufbuild/protobuf";

export function progressOf(snapshot: ProjectSnapshot, kind: StepKind): StepProgress | undefined {
  return snapshot.progress.find((progress) => progress.kind === kind);
}

export function isRunning(project?: Project): boolean {
  return [ProjectState.RUNNING, ProjectState.RUNNING_MODIFYING, ProjectState.RUNNING_MERGING].some(
    (state) => state === project?.state,
  );
}

/** The progress of the steps that work now. Those that have stopped keep their last figures, which say nothing about the present. */
function working(snapshot: ProjectSnapshot): StepProgress[] {
  const steps = isRunning(snapshot.project) ? (snapshot.project?.steps ?? []) : [];
  return steps
    .filter((step) => [StepState.RUNNING, StepState.MONITORING].includes(step.state))
    .flatMap((step) => progressOf(snapshot, step.kind) ?? []);
}

/** The sum of a rate over the steps that write rows now. */
function throughput(snapshot: ProjectSnapshot, rate: "rowsPerSecond" | "bytesPerSecond"): bigint | undefined {
  const writing = working(snapshot).filter((progress) =>
    [StepKind.FULL_TRANSFER, StepKind.INCR_TRANSFER].includes(progress.kind),
  );
  return writing.length ? writing.reduce((sum, progress) => sum + progress[rate], 0n) : undefined;
}

export function rowsPerSecond(snapshot: ProjectSnapshot): bigint | undefined {
  return throughput(snapshot, "rowsPerSecond");
}

export function bytesPerSecond(snapshot: ProjectSnapshot): bigint | undefined {
  return throughput(snapshot, "bytesPerSecond");
}

/** A group in the shape of a project, for the views that show the health of both. Its `group` is its own id. */
export function asProject({ id, spec, sites, health, createdAtMs }: Group): Project {
  const source = sites.map(({ name }) => name).join(" ⇄ ");
  return create(ProjectSchema, { id, group: id, spec: { name: spec?.name, source }, health, createdAtMs });
}
