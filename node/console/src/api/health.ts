/** What a project's snapshot says about how it is doing. */
import {
  ProjectState,
  StepKind,
  StepState,
  type ErrorInfo,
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

export function lagMs(snapshot: ProjectSnapshot): bigint | undefined {
  return working(snapshot).find((progress) => progress.kind === StepKind.INCR_TRANSFER)?.lagMs;
}

export function rowsPerSecond(snapshot: ProjectSnapshot): bigint | undefined {
  const writing = working(snapshot).filter((progress) =>
    [StepKind.FULL_TRANSFER, StepKind.INCR_TRANSFER].includes(progress.kind),
  );
  return writing.length ? writing.reduce((sum, progress) => sum + progress.rowsPerSecond, 0n) : undefined;
}

/** What has stopped the project, or what a component keeps retrying. */
export function lastError(snapshot: ProjectSnapshot): ErrorInfo | undefined {
  return snapshot.project?.error ?? snapshot.progress.find((progress) => progress.retrying)?.retrying;
}

function rank(snapshot: ProjectSnapshot): number {
  const project = snapshot.project;
  if (project?.state === ProjectState.RELEASED) return 6;
  const signs = [
    project?.state === ProjectState.FAILED,
    lastError(snapshot),
    project?.verification?.consistent === false,
    project?.state === ProjectState.SUSPEND,
    isRunning(project),
    true,
  ];
  return signs.findIndex(Boolean);
}

/** Lags count in steps of five seconds, so that rows do not change places all the time. */
export function worstFirst(a: ProjectSnapshot, b: ProjectSnapshot): number {
  return rank(a) - rank(b) || Number((lagMs(b) ?? 0n) / 5000n - (lagMs(a) ?? 0n) / 5000n);
}
