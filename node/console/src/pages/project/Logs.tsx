/** Shows the log lines of a project's components. */
import type { LogLine } from "@api/component_pb";
import type { Project } from "@api/project_pb";
import { useCallback, type ReactNode } from "react";
import { useSearchParams } from "wouter";
import { components } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { useStream } from "../../api/streams";
import { time } from "../../text/format";
import { t } from "../../text/translate";
import { Select } from "../../ui/Fields";
import { Card, Empty } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Table } from "../../ui/Table";

const KEPT = 1000;

async function* newestFirst(id: string, signal: AbortSignal): AsyncIterable<LogLine[]> {
  let lines: LogLine[] = [];
  for await (const line of components.readComponentLog({ id, follow: true, lines: KEPT }, { signal })) {
    lines = [line, ...lines.slice(0, KEPT - 1)];
    yield lines;
  }
}

function Lines({ id }: { id: string }): ReactNode {
  const log = useStream(useCallback((signal: AbortSignal) => newestFirst(id, signal), [id]));
  return (
    <Loaded from={log.data || log.error ? log : { data: [] }}>
      {(lines: LogLine[]) => (
        <Table
          searchable
          rows={lines}
          id={(line, at) => `${line.level} ${line.message} ${lines.length - at}`}
          empty={t("No lines so far.")}
          columns={[
            [t("Time"), (line) => time(line.atMs), "nowrap"],
            [t("Level"), (line) => line.level, "nowrap"],
            [t("Message"), (line) => <code className="lines">{line.message}</code>, "wide"],
          ]}
        />
      )}
    </Loaded>
  );
}

export function Logs({ project }: { project: Project }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const placed = usePolled(["components", project.id], () => components.listComponents({ project: project.id }));
  return (
    <Loaded from={placed}>
      {({ components: all }) => {
        const named = (kind: string | null): (typeof all)[number] | undefined =>
          all.find((component) => component.kind === kind);
        const chosen =
          named(search.get("component")) ??
          all.find((component) => component.error) ??
          named("incr-sync") ??
          all.at(-1);
        if (!chosen) return <Empty>{t("No components.")}</Empty>;
        return (
          <Card
            title={t("Log")}
            actions={
              <Select
                label={t("Component")}
                value={chosen.kind}
                options={all.map(({ kind }) => [kind, kind])}
                onChange={(event) => setSearch({ component: event.target.value })}
              />
            }
          >
            <Lines key={`${chosen.id} ${chosen.epoch}`} id={chosen.id} />
          </Card>
        );
      }}
    </Loaded>
  );
}
