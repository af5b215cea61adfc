/** Shows and saves the statements that correct a verification's differences. */
import type { Difference } from "@api/project_pb";
import type { ReactNode } from "react";
import { Button } from "react-aria-components";
import { projects } from "../../api/clients";
import { collect } from "../../api/queries";
import { sentence } from "../../text/counts";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code, script } from "../../ui/Code";
import { download } from "../../ui/download";

/** A longer script is only offered as a file. */
const MOST_CHARACTERS = 100_000;

function Script({ differences }: { differences: Difference[] }): ReactNode {
  const statements = differences.map(({ correction }) => correction).filter((statement) => statement.trim());
  const missing = sentence([
    differences.length - statements.length,
    "{0} difference has no statement|{0} differences have no statement",
  ]);
  const text = `${script(statements)}\n`;
  if (statements.length === 0) return <p>{missing || t("No rows are recorded as different.")}</p>;
  return (
    <>
      <p>{t("Run this at the destination, in one session, before these rows change again.")}</p>
      {missing && <p className="notice warn">{missing}</p>}
      {text.length <= MOST_CHARACTERS && <Code text={text} />}
      <Button onPress={() => download("correction.sql", new Blob([text]))}>{t("Download")}</Button>
    </>
  );
}

/** An empty `table` stands for all tables. */
export function CorrectionSql(request: { project: string; database: string; table: string }): ReactNode {
  return (
    <Action
      needs="read"
      label={t("Correction SQL")}
      run={() => collect(projects.listDifferences({ ...request, withCorrection: true }))}
      result={(differences) => <Script differences={differences} />}
    />
  );
}
