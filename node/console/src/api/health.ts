/** Reads progress and throughput from a project's snapshot. Health is computed by the node: see `Project.health`. */
import {
  ProjectState,
  StepKind,
  StepState,
  type Project,
  type ProjectSnapshot,
  type StepProgress,
} from "@api/project_pb";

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

export function rowsPerSecond(snapshot: ProjectSnapshot): bigint | undefined {
  const writing = working(snapshot).filter((progress) =>
    [StepKind.FULL_TRANSFER, StepKind.INCR_TRANSFER].includes(progress.kind),
  );
  return writing.length ? writing.reduce((sum, progress) => sum + progress.rowsPerSecond, 0n) : undefined;
}
