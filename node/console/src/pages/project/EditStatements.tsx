/** The editor of a list of SQL statements. */
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Field, type Values } from "../../ui/Fields";

/** A field for each statement, so that no SQL has to be split at semicolons. */
function StatementFields({ statements }: { statements: string[] }): ReactNode {
  const [fields, setFields] = useState(Math.max(1, statements.length));
  return (
    <>
      <input type="hidden" name="fields" value={fields} />
      {Array.from({ length: fields }, (_, at) => (
        <Field key={at} name={`sql${at}`} lines={8} label={t("Statement {0}", at + 1)} defaultValue={statements[at]} />
      ))}
      <Button onPress={() => setFields(fields + 1)}>{t("Add statement")}</Button>
    </>
  );
}

function typed(value: Values): string[] {
  return Array.from({ length: Number(value("fields")) }, (_, at) => value(`sql${at}`).trim()).filter(Boolean);
}

export function EditStatements({
  statements,
  save,
}: {
  statements: string[];
  save: (statements: string[]) => Promise<unknown>;
}): ReactNode {
  return (
    <Action label={t("Edit SQL")} run={(value) => save(typed(value))}>
      <StatementFields statements={statements} />
    </Action>
  );
}
