/** Says what a project's step has done, in a sentence built from the API's fields. */
import { DetectionMethod } from "@api/health_pb";
import {
  ObjectState,
  PrecheckStatus,
  StepKind,
  StepState,
  type Project,
  type Step,
  type StepProgress,
} from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { useOnce } from "../../api/queries";
import { plural, sentence } from "../../text/counts";
import { count, duration, time } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Progress } from "../../ui/Status";
import { precheckRows } from "../report/findings";

interface Props {
  project: Project;
  step: Step;
  progress?: StepProgress;
}

function Prechecked({ project, step }: Props): ReactNode {
  const { data } = useOnce(["prechecked", project.id, String(step.finishedAtMs)], () =>
    projects.listPrecheckItems({ project: project.id }),
  );
  const items = precheckRows(data?.items ?? []).flatMap(({ precheck }) => precheck ?? []);
  const having = (wanted: PrecheckStatus): number =>
    items.filter(({ status, unchecked }) => status === wanted && !unchecked).length;
  return sentence(
    [having(PrecheckStatus.PASSED), "{0} check passed|{0} checks passed"],
    [having(PrecheckStatus.WARNING), "{0} warning|{0} warnings"],
    [having(PrecheckStatus.SKIPPED), "{0} skipped"],
    [items.filter(({ unchecked }) => unchecked).length, "{0} not checked"],
  );
}

function Created({ project, step }: Props): ReactNode {
  const { data } = useOnce(["created", project.id, String(step.finishedAtMs)], () =>
    projects.listObjects({ project: project.id }),
  );
  const isPostponed = step.kind === StepKind.INDEX_TRANSFER;
  const objects =
    data?.objects.filter(({ postponed, atSwitchover }) => postponed === isPostponed && !atSwitchover) ?? [];
  const having = (...states: ObjectState[]): number => objects.filter(({ state }) => states.includes(state)).length;
  return sentence(
    [having(ObjectState.COMPLETED, ObjectState.CONVERTED), "{0} object migrated|{0} objects migrated"],
    [having(ObjectState.CONVERTED), "{0} of them converted"],
    [having(ObjectState.SKIPPED), "{0} skipped"],
    [having(ObjectState.REMOVED), "{0} removed"],
  );
}

function verified({ verification: result, verificationExpiry }: Project): string {
  if (!result || verificationExpiry) return t("The result has expired.");
  if (result.consistent)
    return sentence([result.rows, "{0} row is equal|{0} rows are equal"]) || t("No differences were found.");
  return sentence(
    [result.rows, "{0} row compared|{0} rows compared"],
    [result.sourceOnly + result.destinationOnly + result.mismatched, "{0} difference|{0} differences"],
    [result.failedTables, "{0} table not compared|{0} tables not compared"],
  );
}

function Advance({ step, progress }: { step: Step; progress: StepProgress }): ReactNode {
  const [done, total] = progress.totalRows
    ? [progress.rows, progress.totalRows]
    : [progress.objects, progress.totalObjects];
  return (
    <>
      {total > 0n ? (
        <>
          <Progress name={label(StepKind, step.kind)} done={done} total={total} /> {count(done)} / {count(total)}
        </>
      ) : (
        sentence([progress.rows, "{0} row|{0} rows"])
      )}
      {progress.etaSeconds > 0n && ` · ${t("{0} left", duration(progress.etaSeconds * 1000n))}`}
      {progress.heldBack && <small>{t("Throttled: the destination is overloaded.")}</small>}
    </>
  );
}

function Captured({ progress: { position, changeDetection } }: { progress: StepProgress }): ReactNode {
  return (
    <>
      {position && t("Captured up to {0}.", position)}
      {changeDetection?.method === DetectionMethod.REDO_LOG && <small>{t("Changes are found by the redo log.")}</small>}
      {changeDetection?.method === DetectionMethod.TRANSACTIONS && (
        <small>{t("Transactions are read from the redo log.")}</small>
      )}
      {changeDetection?.netChanges && (
        <small>
          {t(
            "From {0} to {1} only net changes were captured: {2}.",
            time(changeDetection.netChanges.fromMs),
            time(changeDetection.netChanges.toMs),
            changeDetection.netChanges.reason,
          )}
        </small>
      )}
      {changeDetection?.method === DetectionMethod.SCANNING && (
        <small>{t("Changes are found by scanning: {0}.", changeDetection.reason)}</small>
      )}
    </>
  );
}

export function StepResult(props: Props): ReactNode {
  const { project, step, progress } = props;
  const position = progress?.position;
  if (step.error) return <code>{step.error.code}</code>;
  if (step.kind === StepKind.TRANSFER_INCR_LOG_PULL) return progress && <Captured progress={progress} />;
  if (step.kind === StepKind.INCR_TRANSFER) return position && t("Applied up to {0}.", position);
  if (step.state === StepState.RUNNING) return progress && <Advance step={step} progress={progress} />;
  if (step.state !== StepState.FINISHED) return null;
  switch (step.kind) {
    case StepKind.TRANSFER_PRECHECK:
      return <Prechecked {...props} />;
    case StepKind.STRUCT_TRANSFER:
    case StepKind.INDEX_TRANSFER:
      return project.spec?.kafka || project.spec?.rocketmq ? t("The topics are ready.") : <Created {...props} />;
    case StepKind.FULL_TRANSFER:
      // The counts do not survive a restart of the node.
      return progress?.rows && progress.objects
        ? t(
            "Copied {0} from {1}.",
            plural(progress.rows, "{0} row|{0} rows"),
            plural(progress.objects, "{0} table|{0} tables"),
          )
        : t("The tables are copied.");
    case StepKind.FULL_VERIFIER:
      return verified(project);
    default:
      return null;
  }
}
