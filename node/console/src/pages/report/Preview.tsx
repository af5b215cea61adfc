/** Shows the objects and topics that a spec would create, lossy conversions first. */
import { ObjectKind, type PreviewItem } from "@api/project_pb";
import type { ReactNode } from "react";
import { sentence } from "../../text/counts";
import { count, destinationName, objectName } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Code } from "../../ui/Code";
import { Fold } from "../../ui/Layout";
import { Table } from "../../ui/Table";
import { byLoss, Conversions } from "../project/Conversions";

/** What would be created and what would be lost, the losses first. */
export function Preview({ items }: { items: PreviewItem[] }): ReactNode {
  const moving = items
    .flatMap((item) => (item.object ? { ...item, object: item.object } : []))
    .sort((a, b) => byLoss(a.object, b.object));
  const staying = items.flatMap((item) => item.unselected ?? []);
  const having = (kind: ObjectKind): number => moving.filter(({ object }) => object.kind === kind).length;
  const totals = sentence(
    [having(ObjectKind.TABLE), "{0} table|{0} tables"],
    [having(ObjectKind.VIEW), "{0} view|{0} views"],
  );
  return (
    <>
      <Fold title={t("What moves: {0}", totals)}>
        <Table
          searchable
          rows={moving}
          id={({ object }) => `${objectName(object)} ${object.kind}`}
          empty={t("None")}
          columns={[
            [
              t("Source"),
              ({ object }) => (
                <>
                  {objectName(object)}
                  <small>{label(ObjectKind, object.kind)}</small>
                </>
              ),
            ],
            [t("Destination"), ({ object, message }) => message?.topic ?? destinationName(object)],
            [
              t("Estimated rows"),
              (item) => (item.object.kind === ObjectKind.TABLE ? count(item.estimatedRows) : ""),
              "number",
            ],
            [
              t("Conversion"),
              ({ object, choice, message }) => (
                <>
                  {choice?.filter && (
                    <p>
                      <code>WHERE {choice.filter}</code>
                    </p>
                  )}
                  {[...(choice?.notes ?? []), ...(message?.notes ?? [])].map((note) => (
                    <small key={note}>{note}</small>
                  ))}
                  {message ? (
                    <details>
                      <summary>{t("Message")}</summary>
                      <Code text={message.value} />
                    </details>
                  ) : (
                    <Conversions object={object} />
                  )}
                </>
              ),
              "wide",
            ],
          ]}
        />
      </Fold>
      {staying.length > 0 && (
        <Fold title={t("Stays at the source")}>
          <Table
            searchable
            rows={staying}
            id={({ database, name, kind }) => `${database}.${name} ${kind}`}
            empty={t("None")}
            columns={[
              [
                t("Object"),
                ({ database, name, kind }) => (
                  <>
                    {database}.{name}
                    <small>{kind}</small>
                  </>
                ),
              ],
              [t("Reason"), (object) => object.reason, "wide"],
            ]}
          />
        </Fold>
      )}
    </>
  );
}
