/** Groups the lossy conversions of a preview, so that one cause in hundreds of columns is one entry. */
import { ConversionSeverity, type PreviewItem } from "@api/project_pb";
import { objectName } from "../../text/format";
import { t } from "../../text/translate";

/** All losses of one kind, such as a collation that changes. */
export interface LossGroup {
  what: string;
  count: number;
  /** By `from → to`, then by the object's name: the columns, keys or other parts that are affected. */
  changes: Map<string, Map<string, string[]>>;
}

function entry<V>(map: Map<string, V>, key: string, initial: V): V {
  const value = map.get(key) ?? initial;
  map.set(key, value);
  return value;
}

/** The most frequent first. */
export function groupLosses(preview: PreviewItem[]): LossGroup[] {
  const groups = new Map<string, LossGroup>();
  for (const object of preview.flatMap((item) => item.object ?? [])) {
    for (const { part, what, from, to, severity } of object.conversions) {
      if (severity < ConversionSeverity.LOSSY) continue;
      const group = entry(groups, what, { what, count: 0, changes: new Map() });
      const objects = entry(group.changes, `${from} → ${to || t("Not moved")}`, new Map<string, string[]>());
      entry<string[]>(objects, objectName(object), []).push(part);
      group.count += 1;
    }
  }
  return [...groups.values()].sort((a, b) => b.count - a.count);
}
