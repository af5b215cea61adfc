/** The project wizard's first step: name, source and destination. */
import { DataSourceKind, type DataSource } from "@api/datasource_pb";
import { HbaseOptionsSchema, KafkaOptionsSchema, RocketmqOptionsSchema, StepsSchema } from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import type { ReactNode } from "react";
import { dataSources } from "../../api/clients";
import { kindOf } from "../../api/kinds";
import { usePolled } from "../../api/queries";
import { label } from "../../text/labels";
import { t, type Text } from "../../text/translate";
import { Check, Field, Select } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { AddDataSource } from "../data-sources/DataSources";
import type { Draft } from "./draft";

const STEPS: ["schema" | "full" | "incremental" | "verification", Text][] = [
  ["schema", "Schema migration: create the tables and views"],
  ["full", "Full import: copy the rows"],
  ["incremental", "Incremental synchronization: keep applying the source's changes"],
  ["verification", "Verification: compare every row"],
];

function options(sources: DataSource[]): [string, string][] {
  return [
    ["", t("Choose…")],
    ...sources.map(({ name, connection }): [string, string] => [
      name,
      `${name} (${label(DataSourceKind, connection?.kind ?? 0)})`,
    ]),
  ];
}

export function Ends({ spec, edit }: Draft): ReactNode {
  const listed = usePolled(["data sources"], () => dataSources.listDataSources({}));
  const toQueue = Boolean(spec.kafka ?? spec.rocketmq);
  const named = (name: string): DataSource | undefined => listed.data?.dataSources.find((one) => one.name === name);
  const setSource = (name: string): void =>
    edit((spec) => {
      const hbase = kindOf(named(name)).cells ? (spec.hbase ?? create(HbaseOptionsSchema)) : undefined;
      Object.assign(spec, { source: name, databases: [], rules: undefined, hbase });
    });
  const setDestination = (name: string): void =>
    edit((spec) => {
      const { section } = kindOf(named(name));
      spec.destination = name;
      spec.kafka = section === "kafka" ? (spec.kafka ?? create(KafkaOptionsSchema)) : undefined;
      spec.rocketmq = section === "rocketmq" ? (spec.rocketmq ?? create(RocketmqOptionsSchema)) : undefined;
      if (spec.steps && (Boolean(section) !== toQueue || spec.rocketmq)) spec.steps.verification = !section;
    });
  return (
    <>
      <Card title={t("Source and destination")} actions={<AddDataSource />}>
        <Field
          label={t("Project name")}
          value={spec.name}
          maxLength={128}
          onChange={(name) => edit((spec) => (spec.name = name))}
          autoFocus
        />
        <Loaded from={listed}>
          {({ dataSources: all }) => (
            <div className="columns">
              <Select
                label={t("Source")}
                options={options(all.filter((source) => !kindOf(source).section))}
                value={spec.source}
                onChange={({ target }) => setSource(target.value)}
              />
              <Select
                label={t("Destination")}
                options={options(all.filter((source) => !kindOf(source).sourceOnly))}
                value={spec.destination}
                onChange={({ target }) => setDestination(target.value)}
              />
            </div>
          )}
        </Loaded>
      </Card>
      <Card title={t("Steps")}>
        {STEPS.map(([step, text]) => (
          <Check
            key={step}
            label={t(text)}
            checked={spec.steps?.[step] ?? false}
            disabled={Boolean(spec.rocketmq) && step === "verification"}
            onChange={({ target }) => edit((spec) => ((spec.steps ??= create(StepsSchema))[step] = target.checked))}
          />
        ))}
      </Card>
    </>
  );
}
