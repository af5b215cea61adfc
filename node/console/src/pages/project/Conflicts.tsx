/** Lists the write conflicts of bidirectional replication, and restores losing rows. */
import { ConflictCause, type ColumnValue, type RowConflict } from "@api/project_pb";
import { ConflictWinner } from "@api/spec_pb";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { projects } from "../../api/clients";
import { finalDecisions } from "../../api/conflicts";
import { usePolled } from "../../api/queries";
import { duration, objectName, time } from "../../text/format";
import { label } from "../../text/labels";
import { t, type Text } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Select } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Badge } from "../../ui/Status";
import { Table } from "../../ui/Table";

/** One page of `Table`, so that it adds no pages of its own. */
const LIMIT = 50;
const HOURS = [1, 24, 168];

const assignments = (values: ColumnValue[]): string =>
  values.map(({ column, value }) => `${column} = ${value}`).join("\n");

const CAUSES: Partial<Record<ConflictCause, Text>> = {
  [ConflictCause.UNSPECIFIED]: "Written at several sites",
  [ConflictCause.UNIQUE_KEY]: "Another row has its unique value",
  [ConflictCause.ORPHAN]: "Its parent row is gone",
  [ConflictCause.DIVERGENCE]: "The sites differed",
  [ConflictCause.REFERENCED]: "Other rows refer to it",
  [ConflictCause.KEPT_ORPHAN]: "Kept, but its parent row is gone",
  [ConflictCause.DROPPED_COLUMN]: "Its column was dropped meanwhile",
};

function Row({ values, none }: { values: ColumnValue[]; none: string }): ReactNode {
  return <small>{values.length ? <code className="lines">{assignments(values)}</code> : none}</small>;
}

function Reassign({ id, conflict }: { id: string; conflict: RowConflict }): ReactNode {
  const table = `${conflict.database}.${conflict.table}`;
  const reassign = async (): Promise<void> => {
    const { refusals } = await projects.reassignOrphans({ project: id, table });
    if (refusals.length) throw new Error(refusals.join("\n"));
  };
  return (
    <Action label={t("Reassign")} run={reassign}>
      <p>{t("All rows of {0} whose parents have lost a unique value are given to the winners.", table)}</p>
    </Action>
  );
}

function Restore({ id, conflict }: { id: string; conflict: RowConflict }): ReactNode {
  if (conflict.cause === ConflictCause.KEPT_ORPHAN) return <Reassign id={id} conflict={conflict} />;
  if (conflict.incomplete) return <small>{t("Too long to be restored")}</small>;
  return (
    <Action label={t("Restore")} run={() => projects.restoreConflict({ project: id, conflict: conflict.id })}>
      <p>
        {conflict.lost.length
          ? t("This row overwrites the present one at all sites, apart from its counters.")
          : t("The present row is deleted at all sites.")}
      </p>
      <p>
        {objectName(conflict)}
        <br />
        <code className="lines">{assignments(conflict.lost.length ? conflict.lost : conflict.key)}</code>
      </p>
    </Action>
  );
}

/** The conflicts of a project or, with `isGroup`, of a group, which has no source or destination. */
export function Conflicts({ id, isGroup }: { id: string; isGroup?: boolean }): ReactNode {
  const [range, setRange] = useState({ hours: "", sinceMs: 0n });
  // The numbers at which the pages after the first one begin, up to the present page.
  const [starts, setStarts] = useState<bigint[]>([]);
  const from = starts.at(-1) ?? 0n;
  const listed = usePolled(
    ["conflicts", id, String(range.sinceMs), String(from)],
    () => projects.listConflicts({ project: id, sinceMs: range.sinceMs, from, limit: LIMIT }),
    10_000,
  );
  const next = listed.data?.next ?? 0n;
  const choose = (hours: string): void => {
    setRange({ hours, sinceMs: hours ? BigInt(Date.now() - Number(hours) * 3_600_000) : 0n });
    setStarts([]);
  };
  return (
    <Card
      title={isGroup ? t("Rows that lost a conflict") : t("Rows that were changed at both ends")}
      actions={
        <Select
          label={t("Range")}
          value={range.hours}
          options={[
            ["", t("From the start")],
            ...HOURS.map((hours): [string, string] => [String(hours), duration(hours * 3_600_000)]),
          ]}
          onChange={({ target }) => choose(target.value)}
        />
      }
    >
      <Loaded from={listed}>
        {({ conflicts }) => (
          <Table
            rows={finalDecisions(conflicts)}
            id={(conflict) => conflict.id}
            empty={from ? t("No more conflicts.") : t("No conflicts in this time.")}
            columns={[
              [
                t("Row"),
                (conflict) => (
                  <>
                    {objectName(conflict)}
                    <small>
                      <code className="lines">{assignments(conflict.key)}</code>
                    </small>
                  </>
                ),
              ],
              [
                t("Kept"),
                ({ kept, winner }) => (
                  <>
                    <Badge tone="good">{t("Kept")}</Badge> {!isGroup && label(ConflictWinner, winner)}
                    <Row values={kept} none={t("No row is recorded.")} />
                  </>
                ),
              ],
              [
                t("Given up"),
                ({ lost }) => (
                  <>
                    <Badge tone="warn">{t("Given up")}</Badge>
                    <Row values={lost} none={t("The row was deleted.")} />
                  </>
                ),
              ],
              [
                t("Cause"),
                ({ cause, site }) => (
                  <>
                    {t(CAUSES[cause] ?? "Unknown")}
                    <small>{t("Decided at {0}", site)}</small>
                  </>
                ),
              ],
              [t("Time"), ({ atMs }) => time(atMs), "nowrap"],
              [t("Actions"), (conflict) => <Restore id={id} conflict={conflict} />, "tools"],
            ]}
          />
        )}
      </Loaded>
      {(from > 0n || next > 0n) && (
        <div className="actions">
          <Button isDisabled={from === 0n} onPress={() => setStarts(starts.slice(0, -1))}>
            {t("Previous")}
          </Button>
          <Button isDisabled={next === 0n} onPress={() => setStarts([...starts, next])}>
            {t("Next")}
          </Button>
        </div>
      )}
    </Card>
  );
}
