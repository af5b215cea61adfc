/** The button and the options of a migration assessment. */
import type { Assessment } from "@api/assessment_pb";
import type { ProjectSpec } from "@api/spec_pb";
import { useState, type ReactNode } from "react";
import { projects } from "../../api/clients";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Check, Field, FileField, type Values } from "../../ui/Fields";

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

/** Assesses a spec, or a project by its id. That puts load on the source, so it waits for the button. */
export function Assess({
  spec,
  project,
  onResult,
}: {
  spec?: ProjectSpec;
  project?: string;
  onResult: (result: Assessment) => void;
}): ReactNode {
  const [log, setLog] = useState<File>();
  const assess = async (value: Values): Promise<void> =>
    onResult(
      await projects.assessProject({
        spec,
        project,
        replay: value("replay") !== "",
        withLiterals: value("literals") !== "",
        copyBytesPerSecond: BigInt(value("rate")) * 1_000_000n,
        queryLog: await contentsOf(log),
        withHtml: true,
      }),
    );
  return (
    <Action label={t("Assess")} run={assess}>
      <p>{t("Finds what will stop the migration or the application. It may take some minutes.")}</p>
      <FileField
        label={t("Slow or general log")}
        hint={t(
          "Uncompressed, up to {0} MiB. Without one, the statements that the source has recorded are checked.",
          LOG_MIB,
        )}
        onChange={setLog}
      />
      <Field
        name="rate"
        label={t("Expected copy rate in MB/s")}
        hint={t("If empty, 10 is assumed.")}
        inputMode="numeric"
        pattern="[0-9]{0,6}"
      />
      {project && <Check name="replay" label={t("Replay queries")} />}
      <Check name="literals" label={t("Show literals")} />
    </Action>
  );
}
