/** Batch operations on the selected projects, and their results. */
import { BatchOperation, type Project } from "@api/project_pb";
import { useEffect, useRef, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { projects } from "../../api/clients";
import { problemOf, type Problem } from "../../api/errors";
import { useOnce } from "../../api/queries";
import { count, items } from "../../text/format";
import { t, type Text } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Field } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Badge } from "../../ui/Status";
import { Table } from "../../ui/Table";

interface Outcome {
  id: string;
  name: string;
  done: boolean;
  error?: Problem;
}

export interface Report {
  action: string;
  outcomes: Outcome[];
}

/** Operation, name, and the warning of one that cannot be undone. */
const OPERATIONS: [BatchOperation, Text, Text?][] = [
  [BatchOperation.START, "Start"],
  [BatchOperation.PAUSE, "Pause"],
  [BatchOperation.RESUME, "Resume"],
  [BatchOperation.SKIP_VERIFICATION, "Skip verification", "Differences in these projects stay undetected."],
  [BatchOperation.RELEASE, "Release", "These projects end for good. The migrated rows stay."],
  [BatchOperation.DELETE, "Delete", "These projects and their history are removed. The databases are not changed."],
];

function tally({ action, outcomes }: Report): string {
  return t("{0}: {1} of {2} done", action, count(outcomes.filter(({ done }) => done).length), count(outcomes.length));
}

/** The projects that a dry run finds eligible. */
function Eligible({ operation, ids }: { operation: BatchOperation; ids: string[] }): ReactNode {
  const dryRun = useOnce(["batch", operation, ids], () =>
    projects.batchProjects({ operation, projects: ids, dryRun: true }),
  );
  return (
    <Loaded from={dryRun}>
      {({ results }) => {
        const names = results.filter(({ eligible }) => eligible).map(({ name }) => name);
        return (
          <>
            <p>{t("This is possible for {0} of the {1} selected projects.", count(names.length), count(ids.length))}</p>
            {names.length > 0 && <pre tabIndex={0}>{names.sort().join(", ")}</pre>}
          </>
        );
      }}
    </Loaded>
  );
}

async function relabel(selected: Project[], change: { add?: string[]; remove?: string[] }): Promise<Outcome[]> {
  const outcomes: Outcome[] = [];
  for (const { id, spec } of selected) {
    const error = await projects.labelProject({ project: id, ...change }).then(() => undefined, problemOf);
    outcomes.push({ id, name: spec?.name ?? id, done: !error, error });
  }
  return outcomes;
}

export function BatchActions({
  selected,
  onReport,
}: {
  selected: Project[];
  onReport: (report: Report) => void;
}): ReactNode {
  const ids = selected.map(({ id }) => id).sort();
  const reported = (action: Text, outcomes: Outcome[]): Report => {
    const report = { action: t(action), outcomes };
    onReport(report);
    return report;
  };
  const labelling = (name: Text, change: "add" | "remove"): ReactNode => (
    <Action
      label={t(name)}
      done={tally}
      run={async (value) => reported(name, await relabel(selected, { [change]: items(value("labels")) }))}
    >
      <Field name="labels" label={t("Labels")} hint={t("Separated by commas.")} isRequired />
    </Action>
  );
  return (
    <>
      {OPERATIONS.map(([operation, name, warning]) => (
        <Action
          key={operation}
          label={t(name)}
          confirm={warning && String(ids.length)}
          done={tally}
          run={async () => reported(name, (await projects.batchProjects({ operation, projects: ids })).results)}
        >
          <Eligible operation={operation} ids={ids} />
          {warning && <p className="notice warn">{t(warning)}</p>}
        </Action>
      ))}
      {labelling("Add labels", "add")}
      {labelling("Remove labels", "remove")}
    </>
  );
}

/** The result for each project of the last batch, the refused ones first. It is folded if there is none of those. */
export function BatchReport({ report, close }: { report: Report; close: () => void }): ReactNode {
  const frame = useRef<HTMLDivElement>(null);
  useEffect(() => void frame.current?.scrollIntoView({ block: "nearest" }), [report]);
  return (
    <div ref={frame}>
      <Card title={t("Result of the batch")} actions={<Button onPress={close}>{t("Close")}</Button>}>
        <details open={report.outcomes.some(({ done }) => !done)}>
          <summary>{tally(report)}</summary>
          <Table
            rows={report.outcomes.toSorted((a, b) => Number(a.done) - Number(b.done) || a.name.localeCompare(b.name))}
            id={({ id }) => id}
            empty={t("None")}
            paging={{ size: 5 }}
            columns={[
              [t("Project"), ({ name }) => name],
              [t("Result"), ({ done }) => <Badge tone={done ? "good" : "bad"}>{t(done ? "Done" : "Not done")}</Badge>],
              [
                t("Reason"),
                ({ error }) =>
                  error && (
                    <div>
                      <code>{error.code}</code> {error.message}
                    </div>
                  ),
                "wide",
              ],
            ]}
          />
        </details>
      </Card>
    </div>
  );
}
