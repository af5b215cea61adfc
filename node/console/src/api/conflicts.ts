/** Reduces the sites' conflict records to the final decisions. */
import type { ColumnValue, RowConflict } from "@api/project_pb";

/**
 * Each site records a conflict, and a later record may overrule an earlier one. This leaves one record for each losing
 * row, with the row that was kept in the end. Both lists are oldest first.
 */
export function finalDecisions(records: RowConflict[]): RowConflict[] {
  const winnerOver = new Map<string, Pick<RowConflict, "kept" | "winner">>();
  const decisions = new Map<string, RowConflict>();
  for (const record of records.toReversed()) {
    const version = (values: ColumnValue[]): string =>
      JSON.stringify([record.database, record.table, record.key, record.cause, values]);
    const overruledBy = winnerOver.get(version(record.kept));
    const [{ kept, winner }, loser] = [overruledBy ?? record, version(record.lost)];
    if (overruledBy && version(kept) === loser) continue;
    winnerOver.set(loser, { kept, winner });
    const decision = loser + version(kept);
    if (!decisions.has(decision)) decisions.set(decision, { ...record, kept, winner });
  }
  return [...decisions.values()].reverse();
}
