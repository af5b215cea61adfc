/** Lists findings with their fixes, the most severe first. */
import { FindingSeverity } from "@api/assessment_pb";
import { PrecheckStatus, Side } from "@api/project_pb";
import type { ReactNode } from "react";
import { preferences } from "../../preferences";
import { count } from "../../text/format";
import { label } from "../../text/labels";
import { PRECHECKS } from "../../text/prechecks";
import { localized, t } from "../../text/translate";
import { Code } from "../../ui/Code";
import { Fold } from "../../ui/Layout";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import type { ReportRow } from "./findings";
import { LossList } from "./LossList";

/** Statements at the end of the advice stand apart, to be copied without it. */
function Fix({ action }: { action: string }): ReactNode {
  const [, advice = action, statements] =
    /^(.*?)(?:^|: |\n)\s*((?:GRANT|ALTER|CREATE|SET|CALL|DROP) .*;)\s*$/s.exec(action) ?? [];
  return (
    <>
      <small className="lines">{advice}</small>
      {statements && <Code text={statements} />}
    </>
  );
}

/** The console's general advice. It is folded after the node's own, unless it is the only one in the user's language. */
function Advice({ text, isSecond }: { text: string; isSecond: boolean }): ReactNode {
  const advice = <p className="finding-advice">{t("Advice: {0}", text)}</p>;
  if (!isSecond || preferences.language !== "en") return advice;
  return (
    <details className="fold">
      <summary>{t("General advice")}</summary>
      {advice}
    </details>
  );
}

function Details({ row }: { row: ReportRow }): ReactNode {
  const text = PRECHECKS[row.key];
  const needsAdvice = row.severity === FindingSeverity.BLOCKER || row.severity === FindingSeverity.WARNING;
  return (
    <>
      {text && <strong className="finding-title">{localized(text.title)}</strong>}
      <span className="lines">{row.title}</span>
      {row.action && <Fix action={row.action} />}
      {text && needsAdvice && <Advice text={localized(text.advice)} isSecond={Boolean(row.action)} />}
      {row.losses && <LossList groups={row.losses} />}
      {row.subjects.length > 0 && (
        <Fold title={t("Affected: {0}", count(row.count))} open={row.subjects.length <= 5}>
          <ul>
            {row.subjects.map((subject, at) => (
              <li key={at}>
                {subject.executions > 0n && `${count(subject.executions)} × `}
                <code className="lines">{subject.name}</code> {subject.detail}
              </li>
            ))}
          </ul>
        </Fold>
      )}
    </>
  );
}

function Result({ row: { severity, precheck } }: { row: ReportRow }): ReactNode {
  return precheck && (!severity || precheck.status === PrecheckStatus.SKIPPED) ? (
    <Status of={PrecheckStatus} value={precheck.status} />
  ) : (
    <Status of={FindingSeverity} value={severity} />
  );
}

export function FindingTable({ rows, tools }: { rows: ReportRow[]; tools?: (row: ReportRow) => ReactNode }): ReactNode {
  if (rows.length === 0) return null;
  return (
    <Table
      searchable
      rows={rows.toSorted((a, b) => a.severity - b.severity)}
      id={({ key, title }, at) => `${key} ${localized(PRECHECKS[key]?.title)} ${title} ${at}`}
      empty={null}
      columns={[
        [t("Result"), (row) => <Result row={row} />, "nowrap"],
        [
          t("Item"),
          ({ key, code, precheck }) => (
            <>
              <code>{key}</code>
              <small>{precheck?.side ? label(Side, precheck.side) : code}</small>
            </>
          ),
          "nowrap",
        ],
        [t("Message"), (row) => <Details row={row} />],
        [t("Actions"), (row) => tools?.(row), "tools"],
      ]}
    />
  );
}
