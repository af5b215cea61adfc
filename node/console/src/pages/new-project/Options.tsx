/** The project wizard's step for migration and message options. */
import {
  AlertLevel,
  Concurrency,
  DdlSynchronization,
  DebeziumOptionsSchema,
  FullOptionsSchema,
  IncrementalOptionsSchema,
  LossyConversions,
  MessageCompression,
  MessageDialect,
  MessageFormat,
  OnExistingRows,
  SchemaOptionsSchema,
  TableErrorPolicy,
  type FullOptions,
  type ProjectSpec,
  type SchemaOptions,
} from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import type { ReactNode } from "react";
import { choices, type Names } from "../../text/labels";
import { t } from "../../text/translate";
import { Check, Field, Select } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import type { Draft } from "./draft";
import { HbaseOptions } from "./HbaseOptions";
import { MoreOptions } from "./MoreOptions";

const schema = (spec: ProjectSpec): SchemaOptions => (spec.schema ??= create(SchemaOptionsSchema));
const full = (spec: ProjectSpec): FullOptions => (spec.full ??= create(FullOptionsSchema));

/** To Kafka, Debezium comes in the dialect that can send TRUNCATE. No other format takes that dialect. */
function setFormat({ kafka, rocketmq }: ProjectSpec, format: MessageFormat): void {
  Object.assign(kafka ?? rocketmq ?? {}, { format });
  if (!kafka) return;
  if (format === MessageFormat.DEBEZIUM && kafka.dialect === MessageDialect.UNSPECIFIED) {
    kafka.dialect = MessageDialect.DEBEZIUM_3;
    kafka.debezium = create(DebeziumOptionsSchema, { sendTruncates: true, keepNulls: true, keepEarlyYears: true });
  } else if (format !== MessageFormat.DEBEZIUM && kafka.dialect === MessageDialect.DEBEZIUM_3) {
    kafka.dialect = MessageDialect.UNSPECIFIED;
    kafka.debezium = undefined;
  }
}

export function Options({ spec, edit }: Draft): ReactNode {
  const choice = (
    label: string,
    options: [string, string][],
    value: number | undefined,
    set: (spec: ProjectSpec, value: number) => void,
  ): ReactNode => (
    <Select
      label={label}
      options={options}
      value={value ?? 0}
      onChange={({ target }) => edit((spec) => set(spec, Number(target.value)))}
    />
  );
  /** The unspecified value under the name of the one that it stands for, then the others. */
  const defaulting = (names: Names, usual: number): [string, string][] =>
    choices(names).map(([value, name]): [string, string] => [Number(value) === usual ? "0" : value, name]);
  const messages = spec.kafka ?? spec.rocketmq;
  return (
    <>
      <HbaseOptions spec={spec} edit={edit} />
      {messages && (
        <Card title={t("Messages")}>
          <div className="columns">
            {choice(t("Format"), defaulting(MessageFormat, MessageFormat.DEFAULT), messages.format, setFormat)}
            <Field
              label={t("Topic")}
              value={messages.topic}
              hint={t("Empty: {0}", "Topic_${database}_${table}")}
              onChange={(topic) => edit((spec) => Object.assign(spec.kafka ?? spec.rocketmq ?? {}, { topic }))}
            />
            {spec.kafka &&
              choice(
                t("Compression"),
                defaulting(MessageCompression, MessageCompression.NONE),
                spec.kafka.compression,
                (spec, compression) => Object.assign(spec.kafka ?? {}, { compression }),
              )}
          </div>
        </Card>
      )}
      {spec.steps?.schema && !messages && (
        <Card title={t("Schema migration")}>
          <div className="columns">
            {choice(
              t("Conversions that lose something"),
              defaulting(LossyConversions, LossyConversions.ALLOW),
              spec.schema?.lossy,
              (spec, value) => (schema(spec).lossy = value),
            )}
          </div>
          <Check
            label={t("Build non-unique indexes after the rows")}
            checked={spec.schema?.postponeIndexes ?? false}
            onChange={({ target }) => edit((spec) => (schema(spec).postponeIndexes = target.checked))}
          />
          <Check
            label={t("Leave foreign keys out")}
            checked={spec.schema?.omitForeignKeys ?? false}
            onChange={({ target }) => edit((spec) => (schema(spec).omitForeignKeys = target.checked))}
          />
        </Card>
      )}
      {spec.steps?.full && (
        <Card title={t("Full import")}>
          <div className="columns">
            {choice(
              t("Speed"),
              [
                ["0", t("Automatic")],
                ...choices(Concurrency, [Concurrency.STABLE, Concurrency.NORMAL, Concurrency.FAST]),
              ],
              spec.full?.concurrency,
              (spec, value) => (full(spec).concurrency = value),
            )}
            {!messages &&
              choice(
                t("If a destination table has rows"),
                defaulting(OnExistingRows, OnExistingRows.STOP),
                spec.full?.onExistingRows,
                (spec, value) => (full(spec).onExistingRows = value),
              )}
            <Field
              label={t("Throttle in rows/s")}
              hint={t("Empty: no limit.")}
              inputMode="numeric"
              value={String(spec.full?.maxRowsPerSecond || "")}
              onChange={(text) =>
                /^\d{0,12}$/.test(text) && edit((spec) => (full(spec).maxRowsPerSecond = BigInt(text)))
              }
            />
          </div>
        </Card>
      )}
      <Card title={t("While it runs")}>
        <div className="columns">
          {spec.steps?.incremental &&
            choice(
              t("DDL of the source"),
              defaulting(DdlSynchronization, DdlSynchronization.STOP),
              spec.incremental?.ddl,
              (spec, value) => ((spec.incremental ??= create(IncrementalOptionsSchema)).ddl = value),
            )}
          {spec.steps?.incremental &&
            choice(
              t("After an error of one table"),
              defaulting(TableErrorPolicy, TableErrorPolicy.STOP),
              spec.incremental?.onTableError,
              (spec, value) => ((spec.incremental ??= create(IncrementalOptionsSchema)).onTableError = value),
            )}
          {choice(
            t("Alert level"),
            defaulting(AlertLevel, AlertLevel.LOW),
            spec.alertLevel,
            (spec, value) => (spec.alertLevel = value),
          )}
        </div>
      </Card>
      <MoreOptions spec={spec} edit={edit} />
    </>
  );
}
