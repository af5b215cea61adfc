/** Lists the results of a verification by table. */
import { DifferenceKind, StepState, type VerifiedTable } from "@api/project_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { count, objectName } from "../../text/format";
import { t } from "../../text/translate";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";

export function VerifiedTables({ tables }: { tables: VerifiedTable[] }): ReactNode {
  const rows = tables.map((table) => ({
    ...table,
    differing: table.sourceOnly + table.destinationOnly + table.mismatched,
  }));
  return (
    <Table
      searchable
      rows={rows.sort((a, b) => Number(!a.error) - Number(!b.error) || Number(b.differing - a.differing))}
      id={objectName}
      empty={t("No table has been verified yet.")}
      columns={[
        [
          t("Table"),
          (row) => (
            <>
              {row.differing > 0n ? (
                <Link href={`?${new URLSearchParams({ database: row.database, table: row.table })}`}>
                  {objectName(row)}
                </Link>
              ) : (
                objectName(row)
              )}
              <small>{row.error?.message}</small>
            </>
          ),
        ],
        [
          t("State"),
          (row) =>
            row.differing > 0n ? (
              <Status of={DifferenceKind} value={DifferenceKind.MISMATCHED} />
            ) : (
              <Status of={StepState} value={row.state} />
            ),
        ],
        [t("Rows"), (row) => count(row.rows), "number"],
        [t("Only at the source"), (row) => count(row.sourceOnly), "number"],
        [t("Only at the destination"), (row) => count(row.destinationOnly), "number"],
        [t("Different"), (row) => count(row.mismatched), "number"],
      ]}
    />
  );
}
