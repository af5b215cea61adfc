import { RowChange, type ColumnValue, type Project, type RowConflict } from "@api/project_pb";
import { ConflictWinner } from "@api/spec_pb";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { projects } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { duration, objectName, time } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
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

/** What became of one end's change. Only the row that was given up is recorded. */
function Outcome({ conflict, end }: { conflict: RowConflict; end: ConflictWinner }): ReactNode {
  if (conflict.winner === end) return <Badge tone="good">{t("Kept")}</Badge>;
  return (
    <>
      <Badge tone="warn">{t("Given up")}</Badge>
      <small>
        {conflict.lost.length ? <code className="lines">{assignments(conflict.lost)}</code> : t("The row was deleted.")}
      </small>
    </>
  );
}

export function Conflicts({ project }: { project: Project }): ReactNode {
  const [range, setRange] = useState({ hours: "", sinceMs: 0n });
  // The numbers at which the pages after the first one begin, up to the present page.
  const [starts, setStarts] = useState<bigint[]>([]);
  const from = starts.at(-1) ?? 0n;
  const listed = usePolled(
    ["conflicts", project.id, String(range.sinceMs), String(from)],
    () => projects.listConflicts({ project: project.id, sinceMs: range.sinceMs, from, limit: LIMIT }),
    10_000,
  );
  const next = listed.data?.next ?? 0n;
  const choose = (hours: string): void => {
    setRange({ hours, sinceMs: hours ? BigInt(Date.now() - Number(hours) * 3_600_000) : 0n });
    setStarts([]);
  };
  return (
    <Card
      title={t("Rows that were changed at both ends")}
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
            rows={conflicts}
            id={({ number }) => String(number)}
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
              [t("Source"), (conflict) => <Outcome conflict={conflict} end={ConflictWinner.SOURCE} />],
              [t("Destination"), (conflict) => <Outcome conflict={conflict} end={ConflictWinner.DESTINATION} />],
              [t("Change at the source"), ({ change }) => label(RowChange, change)],
              [t("Time"), ({ atMs }) => time(atMs), "nowrap"],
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
