/** Turns the results of precheck and preview into findings like those of an assessment. */
import { FindingSchema, FindingSeverity, type Finding } from "@api/assessment_pb";
import { PrecheckStatus, Side, type PrecheckItem, type PreviewItem } from "@api/project_pb";
import { create } from "@bufbuild/protobuf";
import { objectName } from "../../text/format";
import { t } from "../../text/translate";
import { groupLosses, type LossGroup } from "./losses";

const { BLOCKER, WARNING, NOT_CHECKED, UNSPECIFIED } = FindingSeverity;

/** A finding, with the precheck item or the losses that it comes from, if any. A passed item has no severity. */
export type ReportRow = Finding & { precheck?: PrecheckItem; losses?: LossGroup[] };

function severityOf({ status, unchecked }: PrecheckItem): FindingSeverity {
  if (status === PrecheckStatus.FAILED) return BLOCKER;
  if (unchecked) return NOT_CHECKED;
  return status === PrecheckStatus.PASSED ? UNSPECIFIED : WARNING;
}

/** The same result at both ends makes one row. */
export function precheckRows(items: PrecheckItem[]): ReportRow[] {
  const rows = new Map<string, ReportRow>();
  for (const item of items) {
    const severity = severityOf(item);
    const fields = { severity, key: item.key, title: item.message, action: severity ? item.action : "" };
    const id = JSON.stringify(fields);
    const side = (rows.get(id)?.precheck?.side ?? item.side) === item.side ? item.side : Side.BOTH;
    rows.set(id, { ...create(FindingSchema, fields), precheck: { ...item, side } });
  }
  return [...rows.values()];
}

function refusalRow(subjects: { name: string; detail: string }[]): ReportRow {
  const title = t("These objects cannot be created.");
  return create(FindingSchema, { severity: BLOCKER, key: "OBJECTS", title, subjects, count: BigInt(subjects.length) });
}

function lossRow(losses: LossGroup[]): ReportRow {
  const title = t("Conversions that lose something");
  return { ...create(FindingSchema, { severity: WARNING, key: "OBJECTS", title }), losses };
}

/** Adds what the preview refuses or loses to the precheck's findings. */
export function withPreview(prechecks: ReportRow[], preview: PreviewItem[]): ReportRow[] {
  const objects = preview.flatMap(({ object }) => (object && !object.atSwitchover ? object : []));
  const refusals = [
    ...objects.flatMap((object) => (object.error ? { name: objectName(object), detail: object.error.message } : [])),
    ...preview.flatMap(({ topic }) => (topic?.problem ? { name: topic.name, detail: topic.problem } : [])),
  ];
  const losses = groupLosses(preview);
  // A failed precheck names the refusals itself.
  const hasFailed = prechecks.some(({ severity }) => severity === BLOCKER);
  const added: ReportRow[] = [];
  if (refusals.length > 0 && !hasFailed) added.push(refusalRow(refusals));
  if (losses.length > 0) added.push(lossRow(losses));
  const sumsUp = ({ key, severity }: ReportRow): boolean => key === "DB_SCHEMA_CONVERSION" && severity === WARNING;
  return [...prechecks.filter((row) => added.length === 0 || !sumsUp(row)), ...added];
}

/** Stands for a part of the report that has not run. */
export function notChecked(key: string, title: string): ReportRow {
  return create(FindingSchema, { severity: NOT_CHECKED, key, title });
}
