import type { Connection } from "@api/datasource_pb";
import { useState, type ReactNode } from "react";
import { dataSources } from "../../api/clients";
import { kindOf } from "../../api/kinds";
import { usePolled } from "../../api/queries";
import { t } from "../../text/translate";
import { Field, Select } from "../../ui/Fields";

/** Where TiCDC writes the changes of TiDB. */
export function ChangefeedFields({ stored }: { stored?: Connection }): ReactNode {
  const [kafka, setKafka] = useState(stored?.changefeedKafka ?? "");
  const listed = usePolled(["data sources"], () => dataSources.listDataSources({}));
  const brokers = listed.data?.dataSources.filter((source) => kindOf(source).section === "kafka") ?? [];
  // The stored one stays chosen while the list loads, and where it is named by its id.
  const names = new Set([kafka, ...brokers.map(({ name }) => name)].filter(Boolean));
  return (
    <div className="columns">
      <Select
        name="changefeedKafka"
        label={t("Kafka that TiCDC writes to")}
        options={[
          ["", t("None: no incremental synchronization")],
          ...[...names].map((name): [string, string] => [name, name]),
        ]}
        value={kafka}
        onChange={({ target }) => setKafka(target.value)}
      />
      {kafka && (
        <>
          <Field name="changefeedTopic" label={t("Topic")} defaultValue={stored?.changefeedTopic} isRequired />
          <Field
            name="changefeedTimeZone"
            label={t("Time zone of TiCDC")}
            defaultValue={stored?.changefeedTimeZone}
            hint="UTC, +08:00, Asia/Shanghai"
            isRequired
          />
        </>
      )}
    </div>
  );
}
