/** Lists the tables that a switchover must compare while writes are stopped. */
import type { ChangeVerification } from "@api/project_pb";
import type { ReactNode } from "react";
import { sentence } from "../../../text/counts";
import { count } from "../../../text/format";
import { t } from "../../../text/translate";
import { Fold } from "../../../ui/Layout";
import { Table } from "../../../ui/Table";

/** The tables that make the write stop longer, and rows that will fail it. */
export function Untracked({ known }: { known: ChangeVerification | undefined }): ReactNode {
  if (!known) return null;
  return (
    <>
      {known.differingRows > 0n && (
        <p className="notice warn" role="status">
          {t("Rows that differ since the verification")}: {count(known.differingRows)}
        </p>
      )}
      {known.untracked.length > 0 && (
        <Fold
          title={sentence([
            known.untrackedTables || known.untracked.length,
            "{0} table is compared while writes are stopped|{0} tables are compared while writes are stopped",
          ])}
        >
          <Table
            rows={known.untracked}
            id={(table) => table.table}
            empty={t("None")}
            columns={[
              [t("Table"), (table) => <code>{table.table}</code>],
              [t("Rows"), (table) => count(table.estimatedRows), "number"],
              [t("Reason"), (table) => table.reason, "wide"],
            ]}
          />
        </Fold>
      )}
    </>
  );
}
