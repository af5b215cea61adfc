import { StepKind, StepState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { count, time, UNKNOWN } from "../../text/format";
import { t } from "../../text/translate";
import { Badge, Status } from "../../ui/Status";

/** The outcome of the last verification. An earlier "equal" is not shown while a later run works or has failed. */
export function Verdict({ project }: { project?: Project }): ReactNode {
  const step = project?.steps.find((step) => step.kind === StepKind.FULL_VERIFIER);
  const result = project?.verification;
  const expiry = project?.verificationExpiry;
  if (expiry && step?.state !== StepState.RUNNING)
    return (
      <div>
        <Badge tone="warn">{t("Expired")}</Badge>
        <small>{time(expiry.atMs)}</small>
      </div>
    );
  if (!step) return UNKNOWN;
  if (result?.consistent && step.state === StepState.FINISHED)
    return (
      <div>
        <Badge tone="good">{t("Equal")}</Badge>
        <small>{time(step.finishedAtMs)}</small>
      </div>
    );
  if (!result || result.consistent || ![StepState.FINISHED, StepState.FAILED].includes(step.state))
    return <Status of={StepState} value={step.state} />;
  const differences = result.sourceOnly + result.destinationOnly + result.mismatched;
  return (
    <Badge tone="bad">{differences > 0n ? t("Differences: {0}", count(differences)) : t("Not fully compared")}</Badge>
  );
}
