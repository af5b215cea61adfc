/** Builds the sentences about a switchover's sub-steps and items from the API's fields. */
import {
  SwitchStepKind,
  SwitchStepState,
  type Switchover,
  type SwitchoverItem,
  type SwitchStep,
} from "@api/project_pb";
import { t } from "../../../text/translate";

/** Whether an item is open and left to the user. omsnode does the other open ones. */
export function needsUser({ steps }: Switchover, item: SwitchoverItem): boolean {
  if (item.blocksTraffic && item.automatic) return true;
  // By then omsnode has done all that it can.
  const awaitsAll = steps.some(
    ({ kind, state }) => kind === SwitchStepKind.OBJECTS && state === SwitchStepState.NEEDS_USER,
  );
  return !item.completedAtMs && (awaitsAll || (!item.automatic && Boolean(item.error || item.statement)));
}

export function itemResult(switchover: Switchover, item: SwitchoverItem): string {
  if (item.blocksTraffic && item.automatic) return t("Applications would fail at the destination. Fix or accept that.");
  if (item.completedAtMs && item.automatic) return t("Nothing is left to do.");
  if (item.completedAtMs)
    return t(item.schemaDifference ? "You accepted this difference." : "You marked this as done.");
  if (!needsUser(switchover, item)) return t("omsnode does this during the switchover.");
  if (item.deferred) return t("Do this while writes are stopped.");
  return t(item.schemaDifference ? "The schemas differ. Fix or accept that." : "This is left to you.");
}

function achieved({ positions, emergency }: Switchover, kind: SwitchStepKind): string {
  switch (kind) {
    case SwitchStepKind.PRECHECK:
      return emergency ? "" : t("The destination is close enough behind the source.");
    case SwitchStepKind.PREPARED:
      return t("The rows were verified while the source took writes.");
    case SwitchStepKind.WRITES_STOPPED:
      return positions?.stop ? t("Writes at the source stopped at {0}.", positions.stop) : "";
    case SwitchStepKind.DRAINED:
      return positions?.drained ? t("Applied up to {0}.", positions.drained) : "";
    case SwitchStepKind.VERIFIED:
      return t("No differences were found.");
    case SwitchStepKind.FORWARD_STOPPED:
      return t("The source's changes are no longer applied.");
    case SwitchStepKind.OBJECTS:
      return emergency ? "" : t("Nothing is left to do.");
    case SwitchStepKind.WAY_BACK:
      return positions?.reverseFrom ? t("Reverse replication began at {0}.", positions.reverseFrom) : "";
    default:
      return "";
  }
}

export function stepResult(switchover: Switchover, { kind, state, unchecked }: SwitchStep): string {
  const skip = switchover.skips.findLast(({ step }) => step === kind);
  if (state === SwitchStepState.SKIPPED) return skip ? t("Reason: {0}", skip.reason) : "";
  if (state === SwitchStepState.NEEDS_USER && switchover.awaitsItems)
    return t("Do not stop writes yet. First do, accept or defer each open item.");
  if (state !== SwitchStepState.DONE) return "";
  return unchecked ? t("Its check of the source was skipped.") : achieved(switchover, kind);
}
