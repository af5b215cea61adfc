import type { History } from "@api/monitoring_pb";
import type { Project, ProjectSnapshot } from "@api/project_pb";
import { useState, type ReactNode } from "react";
import { useSearchParams } from "wouter";
import { monitoring } from "../../api/clients";
import { lagMs, rowsPerSecond } from "../../api/health";
import { usePolled } from "../../api/queries";
import { duration } from "../../text/format";
import { t } from "../../text/translate";
import { Chart, type Points } from "../../ui/Chart";
import { Select } from "../../ui/Fields";
import { Card, Empty } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";

const LIVE_SECONDS = 300;
const HOURS = [1, 24, 168];

/** Seconds since 1970 and a value. */
type Sample = [number, number | null];

/** Where samples are missing the line breaks, instead of bridging the time. */
function withGaps(samples: Sample[], stepSeconds: number): Points {
  const all = samples.flatMap((sample, at): Sample[] => {
    const before = samples[at - 1]?.[0] ?? sample[0];
    return sample[0] - before > 3 * stepSeconds ? [[before + stepSeconds, null], sample] : [sample];
  });
  return [all.map(([at]) => at), all.map(([, value]) => value)];
}

function sumOf(history: History, name: string, components: string[]): Points {
  const sums = new Map<number, number>();
  for (const series of history.series.filter(
    (series) => series.name === name && components.includes(series.component),
  )) {
    for (const { atMs, value } of series.points)
      sums.set(Number(atMs) / 1000, (sums.get(Number(atMs) / 1000) ?? 0) + value);
  }
  return withGaps(
    [...sums].sort(([a], [b]) => a - b),
    Number(history.stepMs) / 1000,
  );
}

function Pair({ lag, rows }: { lag: Points; rows: Points }): ReactNode {
  if ([...lag[1], ...rows[1]].every((value) => value === null))
    return <Empty>{t("Nothing was measured in this time.")}</Empty>;
  return (
    <div className="columns">
      <Chart title={t("Lag in seconds")} points={lag} />
      <Chart title={t("Rows/s")} points={rows} />
    </div>
  );
}

function Past({ project, hours }: { project: string; hours: number }): ReactNode {
  // A minute less, so that the range stays within the finer resolution.
  const history = usePolled(
    ["history", project, hours],
    () => monitoring.getHistory({ project, fromMs: BigInt(Date.now() - hours * 3_600_000 + 60_000) }),
    10_000,
  );
  return (
    <Loaded from={history}>
      {(data) => (
        <Pair
          lag={sumOf(data, "lag_seconds", ["incr-sync"])}
          rows={sumOf(data, "rows_per_second", ["full-import", "incr-sync"])}
        />
      )}
    </Loaded>
  );
}

export function Charts({ project, snapshot }: { project: Project; snapshot: ProjectSnapshot }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const hours = HOURS.find((hours) => String(hours) === search.get("hours")) ?? 0;
  const [seen, setSeen] = useState<{ at: number; lag?: bigint; rows?: bigint }[]>([]);
  const at = Number(snapshot.atMs) / 1000;
  if ((seen.at(-1)?.at ?? 0) < at)
    setSeen([
      ...seen.filter((sample) => sample.at > at - LIVE_SECONDS),
      { at, lag: lagMs(snapshot), rows: rowsPerSecond(snapshot) },
    ]);
  const live = (name: "lag" | "rows", unit: number): Points =>
    withGaps(
      seen.map((sample) => [sample.at, sample[name] === undefined ? null : Number(sample[name]) / unit]),
      1,
    );
  const ranges = HOURS.map((hours): [string, string] => [String(hours), duration(hours * 3_600_000)]);
  return (
    <Card
      title={t("Lag and throughput")}
      actions={
        <Select
          label={t("Range")}
          value={hours}
          options={[["0", t("Live")], ...ranges]}
          onChange={(event) => setSearch({ hours: event.target.value })}
        />
      }
    >
      {hours ? <Past project={project.id} hours={hours} /> : <Pair lag={live("lag", 1000)} rows={live("rows", 1)} />}
    </Card>
  );
}
