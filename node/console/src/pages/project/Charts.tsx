/** Charts of a project's lag and throughput over time. */
import type { History } from "@api/monitoring_pb";
import type { Project, ProjectSnapshot } from "@api/project_pb";
import { useState, type ReactNode } from "react";
import { useSearchParams } from "wouter";
import { monitoring } from "../../api/clients";
import { bytesPerSecond, rowsPerSecond } from "../../api/health";
import { usePolled } from "../../api/queries";
import { duration } from "../../text/format";
import { t } from "../../text/translate";
import { Chart, type Points } from "../../ui/Chart";
import { Select } from "../../ui/Fields";
import { Card, Empty } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";

const LIVE_SECONDS = 900;
const HOURS = [0.25, 1, 24, 168];
const WRITERS = ["full-import", "incr-sync"];

/** Seconds since 1970 and a value. */
type Sample = [number, number | null];

/** The sum of the components' series, continued by the live samples. Where samples are missing the line breaks. */
function line(history: History, name: string, components: string[], live: Sample[]): Points {
  const sums = new Map<number, number>();
  for (const series of history.series.filter(
    (series) => series.name === name && components.includes(series.component),
  )) {
    for (const { atMs, value } of series.points)
      sums.set(Number(atMs) / 1000, (sums.get(Number(atMs) / 1000) ?? 0) + value);
  }
  const stored = [...sums].sort(([a], [b]) => a - b);
  const samples: Sample[] = [...stored, ...live.filter(([at]) => at > (stored.at(-1)?.[0] ?? 0))];
  const stepSeconds = Number(history.stepMs) / 1000;
  const all = samples.flatMap((sample, at): Sample[] => {
    const before = samples[at - 1]?.[0] ?? sample[0];
    return sample[0] - before > 3 * stepSeconds ? [[before + stepSeconds, null], sample] : [sample];
  });
  return [all.map(([at]) => at), all.map(([, value]) => value)];
}

function ChartRow({ lag, rows, bytes }: { lag: Points; rows: Points; bytes: Points }): ReactNode {
  if ([...lag[1], ...rows[1], ...bytes[1]].every((value) => value === null))
    return <Empty>{t("Nothing was measured in this time.")}</Empty>;
  return (
    <div className="columns">
      <Chart title={t("Lag in seconds")} points={lag} />
      <Chart title={t("Rows/s")} points={rows} />
      <Chart title={t("Bytes/s")} points={bytes} inBytes />
    </div>
  );
}

export function Charts({ project, snapshot }: { project: Project; snapshot: ProjectSnapshot }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const hours = HOURS.find((hours) => String(hours) === search.get("hours")) ?? 1;
  // A minute less, so that the range stays within the finer resolution.
  const history = usePolled(
    ["history", project.id, hours],
    () => monitoring.getHistory({ project: project.id, fromMs: snapshot.atMs - BigInt(hours * 3_600_000 - 60_000) }),
    10_000,
  );
  const [seen, setSeen] = useState<{ at: number; lag?: bigint; rows?: bigint; bytes?: bigint }[]>([]);
  const at = Number(snapshot.atMs) / 1000;
  if ((seen.at(-1)?.at ?? 0) < at)
    setSeen([
      ...seen.filter((sample) => sample.at > at - LIVE_SECONDS),
      { at, lag: project.health?.lagMs, rows: rowsPerSecond(snapshot), bytes: bytesPerSecond(snapshot) },
    ]);
  const live = (name: "lag" | "rows" | "bytes", unit: number): Sample[] =>
    seen.map((sample) => [sample.at, sample[name] === undefined ? null : Number(sample[name]) / unit]);
  return (
    <Card
      title={t("Lag and throughput")}
      actions={
        <Select
          label={t("Range")}
          value={hours}
          options={HOURS.map((hours) => [String(hours), duration(hours * 3_600_000)])}
          onChange={(event) => setSearch({ hours: event.target.value })}
        />
      }
    >
      <Loaded from={history}>
        {(data) => (
          <ChartRow
            lag={line(data, "lag_seconds", ["incr-sync"], live("lag", 1000))}
            rows={line(data, "rows_per_second", WRITERS, live("rows", 1))}
            bytes={line(data, "bytes_per_second", WRITERS, live("bytes", 1))}
          />
        )}
      </Loaded>
    </Card>
  );
}
