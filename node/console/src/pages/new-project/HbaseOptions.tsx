/** The project wizard's options for an HBase source. */
import type { HbaseOptions as Options } from "@api/spec_pb";
import type { ReactNode } from "react";
import { t } from "../../text/translate";
import { Check, Field } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import type { Draft } from "./draft";

export function HbaseOptions({ spec: { hbase, steps }, edit }: Draft): ReactNode {
  if (!hbase) return null;
  const set = (values: Partial<Options>): void => edit((spec) => Object.assign(spec.hbase ?? {}, values));
  return (
    <Card title="HBase">
      <div className="columns">
        <Field
          label={t("Versions of a column")}
          hint={t("Empty: all that its family keeps.")}
          inputMode="numeric"
          value={String(hbase.maxVersions || "")}
          onChange={(text) => /^\d{0,9}$/.test(text) && set({ maxVersions: Number(text) })}
        />
        {steps?.incremental && (
          <Field
            label={t("Port for region servers")}
            hint={t("Empty: any free one.")}
            inputMode="numeric"
            value={String(hbase.receiverPort || "")}
            onChange={(text) => /^\d{0,5}$/.test(text) && set({ receiverPort: Number(text) })}
          />
        )}
      </div>
      {steps?.schema && (
        <Field
          lines={4}
          label={t("Statement that creates a family's table (optional)")}
          hint={t("{0} stands for its name. It needs the columns K, Q, T and V.", "${table}")}
          value={hbase.createTable}
          onChange={(createTable) => set({ createTable })}
        />
      )}
      <Check
        label={t("Move cells without their own TTL, visibility labels and permissions")}
        checked={hbase.dropCellTags}
        onChange={({ target }) => set({ dropCellTags: target.checked })}
      />
    </Card>
  );
}
