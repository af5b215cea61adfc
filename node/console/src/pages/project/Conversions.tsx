/** Shows how schema conversion changes each object. */
import { ConversionSeverity, type SchemaObject } from "@api/project_pb";
import type { ReactNode } from "react";
import { t } from "../../text/translate";
import { Code, script } from "../../ui/Code";
import { Status } from "../../ui/Status";

/** Errors first, then losses. */
export function byLoss(a: SchemaObject, b: SchemaObject): number {
  const weight = (object: SchemaObject): number =>
    object.error ? 9 : Math.max(0, ...object.conversions.map((conversion) => conversion.severity));
  return weight(b) - weight(a);
}

/** What the conversion does to an object. Errors and losses are always in view; the rest and the SQL open on request. */
export function Conversions({ object }: { object: SchemaObject }): ReactNode {
  const lines = (areLosses: boolean): ReactNode =>
    object.conversions.map(
      ({ part, what, from, to, severity }, at) =>
        severity >= ConversionSeverity.LOSSY === areLosses && (
          <p key={at}>
            <Status of={ConversionSeverity} value={severity} /> {part}: {what}
            <small>
              <code>
                {from} → {to}
              </code>
            </small>
          </p>
        ),
    );
  return (
    <>
      {object.error && (
        <p className="notice bad">
          <code>{object.error.code}</code> {object.error.message}
        </p>
      )}
      {lines(true)}
      <details>
        <summary>SQL</summary>
        {lines(false)}
        {object.sourceDefinition && (
          <>
            <small>{t("Source")}</small>
            <Code text={object.sourceDefinition} />
          </>
        )}
        {object.statements.length > 0 && (
          <>
            <small>{t("Destination")}</small>
            <Code text={script(object.statements)} />
          </>
        )}
      </details>
    </>
  );
}
