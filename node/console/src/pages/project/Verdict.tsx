/** Shows a verification's verdict: whether source and destination are equal. */
import { Verdict as Verdicts } from "@api/health_pb";
import { StepKind, StepState, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { count, time, UNKNOWN } from "../../text/format";
import { t } from "../../text/translate";
import { Badge } from "../../ui/Status";

/** The node's verdict on whether both sides are equal. `brief`: without its time. */
export function Verdict({ project, brief }: { project: Project; brief?: boolean }): ReactNode {
  const step = project.steps.find((step) => step.kind === StepKind.FULL_VERIFIER);
  const result = project.verification;
  const differences = result ? result.sourceOnly + result.destinationOnly + result.mismatched : 0n;
  const dated = (badge: ReactNode, atMs = 0n): ReactNode => (
    <div>
      {badge}
      {step?.state === StepState.RUNNING ? (
        <small>{t("Being verified")}</small>
      ) : (
        !brief && atMs > 0n && <small>{time(atMs)}</small>
      )}
    </div>
  );
  switch (project.health?.verdict) {
    case Verdicts.EQUAL:
      return dated(<Badge tone="good">{t("Equal")}</Badge>, step?.finishedAtMs);
    case Verdicts.EXPIRED:
      return dated(<Badge tone="warn">{t("Expired")}</Badge>, project.verificationExpiry?.atMs);
    case Verdicts.DIFFERENT:
      return dated(
        <Badge tone="bad">
          {differences > 0n ? t("Differences: {0}", count(differences)) : t("Not fully compared")}
        </Badge>,
      );
    default:
      return step ? dated(<Badge tone="plain">{t("Not verified")}</Badge>) : UNKNOWN;
  }
}
