/** Runs a migration assessment and shows its findings. */
import { FindingSeverity, type Assessment as Report, type Finding } from "@api/assessment_pb";
import type { ProjectSpec } from "@api/spec_pb";
import { useMutation } from "@tanstack/react-query";
import { useId, useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { projects } from "../../api/clients";
import { problemOf } from "../../api/errors";
import { useMay } from "../../api/identity";
import { count } from "../../text/format";
import { t } from "../../text/translate";
import { Code } from "../../ui/Code";
import { download } from "../../ui/download";
import { ErrorBox } from "../../ui/ErrorBox";
import { Check, Field } from "../../ui/Fields";
import { Card, Empty } from "../../ui/Layout";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";

/** The node's limit for `query_log`. */
const LOG_MIB = 48;

async function contentsOf(log: File | undefined): Promise<Uint8Array | undefined> {
  if (!log) return undefined;
  if (log.size === 0) throw new Error(t("The log file is empty."));
  if (log.size > LOG_MIB * 2 ** 20)
    throw new Error(
      t("The log file has more than {0} MiB. Give a part of it, or use omsnode assess --log.", String(LOG_MIB)),
    );
  return new Uint8Array(await log.arrayBuffer());
}

function FindingDetails({ finding }: { finding: Finding }): ReactNode {
  return (
    <>
      <span className="lines">{finding.title}</span>
      {finding.action && <small className="lines">{finding.action}</small>}
      {finding.subjects.length > 0 && (
        <details open={finding.subjects.length <= 5}>
          <summary>{t("Affected: {0}", count(finding.count))}</summary>
          <ul>
            {finding.subjects.map((subject, at) => (
              <li key={at}>
                {subject.executions > 0n && `${count(subject.executions)} × `}
                <code className="lines">{subject.name}</code> {subject.detail}
              </li>
            ))}
          </ul>
        </details>
      )}
    </>
  );
}

function ReportView({ report }: { report: Report }): ReactNode {
  const grants: [string, string[]][] = [
    [t("Grants at the source"), report.sourceGrants],
    [t("Grants at the destination"), report.destinationGrants],
  ];
  return (
    <>
      <p className={report.blockers > 0n ? "notice bad" : "notice good"}>
        {t("Blockers: {0}", count(report.blockers))}
      </p>
      <p className="muted">
        {report.source} → {report.destination}
      </p>
      <Table
        rows={report.findings}
        id={(finding, at) => `${finding.key} ${finding.title} ${at}`}
        empty={t("Nothing matches.")}
        searchable
        columns={[
          [t("Result"), (finding) => <Status of={FindingSeverity} value={finding.severity} />],
          [
            t("Item"),
            (finding) => (
              <>
                <code>{finding.key}</code>
                <small>{finding.code}</small>
              </>
            ),
            "nowrap",
          ],
          [t("Message"), (finding) => <FindingDetails finding={finding} />],
        ]}
      />
      {grants
        .filter(([, statements]) => statements.length > 0)
        .map(([title, statements]) => (
          <details key={title}>
            <summary>{title}</summary>
            <Code text={statements.join("\n")} />
          </details>
        ))}
    </>
  );
}

/** Assesses a spec, or a project by its id. It puts load on the source, so it waits for the button. */
export function Assessment({ spec, project }: { spec?: ProjectSpec; project?: string }): ReactNode {
  const [replay, setReplay] = useState(false);
  const [withLiterals, setWithLiterals] = useState(false);
  const [rate, setRate] = useState("");
  const [log, setLog] = useState<File>();
  const logId = useId();
  const copyBytesPerSecond = BigInt(rate || 0) * 1_000_000n;
  const may = useMay("write");
  const call = useMutation({
    mutationFn: async () =>
      projects.assessProject({
        spec,
        project,
        replay,
        withLiterals,
        copyBytesPerSecond,
        queryLog: await contentsOf(log),
        withHtml: true,
      }),
    gcTime: 0,
  });
  const html = call.data?.html;
  const start = (): void => {
    if (!call.isPending) call.mutate();
  };
  return (
    <Card
      title={t("Assessment")}
      actions={
        may && (
          <>
            {project && (
              <Check label={t("Replay queries")} checked={replay} onChange={(e) => setReplay(e.target.checked)} />
            )}
            <Check
              label={t("Show literals")}
              checked={withLiterals}
              onChange={(e) => setWithLiterals(e.target.checked)}
            />
            {html && (
              <Button onPress={() => download("assessment.html", new Blob([html], { type: "text/html" }))}>
                {t("Download the report")}
              </Button>
            )}
            <Button data-busy={call.isPending} onPress={start}>
              {t("Assess")}
            </Button>
          </>
        )
      }
    >
      {may && (
        <Field
          label={t("Expected copy rate in MB/s")}
          hint={t("If empty, 10 is assumed.")}
          inputMode="numeric"
          maxLength={6}
          value={rate}
          onChange={(text) => setRate(text.replace(/\D/g, ""))}
        />
      )}
      {may && (
        <div className="field">
          <label htmlFor={logId}>{t("Slow or general log")}</label>
          <input
            id={logId}
            type="file"
            aria-describedby={`${logId}-hint`}
            onChange={(e) => setLog(e.target.files?.[0])}
          />
          <span id={`${logId}-hint`} slot="description">
            {t(
              "Uncompressed, up to {0} MiB. Without one, the statements that the source has recorded are checked.",
              String(LOG_MIB),
            )}
          </span>
        </div>
      )}
      {call.error && <ErrorBox problem={problemOf(call.error)} />}
      {call.data ? (
        <ReportView report={call.data} />
      ) : (
        <Empty>{t("Finds what will stop the migration or the application. It may take some minutes.")}</Empty>
      )}
    </Card>
  );
}
