import {
  ConnectionSchema,
  DataSourceKind,
  SaslMechanism,
  TlsMode,
  type Connection,
  type TestDataSourceResponse,
} from "@api/datasource_pb";
import { create } from "@bufbuild/protobuf";
import { useMutation } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { dataSources } from "../../api/clients";
import { problemOf } from "../../api/errors";
import { KINDS } from "../../api/kinds";
import { duration } from "../../text/format";
import { choices } from "../../text/labels";
import { t } from "../../text/translate";
import { ErrorBox } from "../../ui/ErrorBox";
import { Field, Select, valuesOf, type Values } from "../../ui/Fields";

export function connectionOf(value: Values): Connection {
  return create(ConnectionSchema, {
    kind: Number(value("kind")),
    host: value("host").trim(),
    port: Number(value("port")),
    user: value("user").trim(),
    tls: Number(value("tls")),
    tlsCaPem: value("ca"),
    database: value("database"),
    sasl: Number(value("sasl")),
  });
}

export function Tested({ answer }: { answer: TestDataSourceResponse }): ReactNode {
  return (
    <p className="notice good" role="status">
      {t("Connected in {0}: {1}", duration(answer.elapsedMs), answer.facts?.version ?? "")}
    </p>
  );
}

/** For a new connection, or to change a stored one, whose kind and database stay. */
export function ConnectionFields({ stored }: { stored?: Connection }): ReactNode {
  const [kind, setKind] = useState(stored?.kind ?? DataSourceKind.MYSQL);
  const [tls, setTls] = useState(stored?.tls);
  const test = useMutation({
    gcTime: 0,
    mutationFn: (value: Values) =>
      dataSources.testDataSource({ connection: connectionOf(value), password: value("password") }),
  });
  const { port, section, needsDatabase, sasl } = KINDS[kind];
  const mode = tls ?? (section ? TlsMode.DISABLE : TlsMode.PREFER);
  return (
    <>
      {!stored && (
        <Select
          name="kind"
          label={t("Kind")}
          options={choices(DataSourceKind)}
          value={kind}
          onChange={(event) => setKind(Number(event.target.value))}
        />
      )}
      <div className="columns">
        <Field
          name="host"
          label={t("Host")}
          defaultValue={stored?.host}
          hint={section && t("Separated by commas.")}
          isRequired
        />
        <Field
          key={port}
          name="port"
          label={t("Port")}
          pattern="[0-9]{1,5}"
          defaultValue={String(stored?.port ?? port)}
          isRequired
        />
        <Field
          name="user"
          label={t("User")}
          defaultValue={stored?.user}
          hint={kind === DataSourceKind.OCEANBASE ? "user@tenant#cluster" : undefined}
          isRequired={!section}
        />
        <Field
          name="password"
          type="password"
          label={t("Password")}
          autoComplete="new-password"
          hint={stored && t("Empty: as it is.")}
        />
      </div>
      {needsDatabase && !stored && <Field name="database" label={t("Database")} isRequired />}
      {sasl && (
        <Select name="sasl" label="SASL" options={choices(SaslMechanism, [0, 1, 2, 3])} defaultValue={stored?.sasl} />
      )}
      <Select
        name="tls"
        label="TLS"
        options={choices(TlsMode)}
        value={mode}
        onChange={(event) => setTls(Number(event.target.value))}
      />
      {mode === TlsMode.VERIFY && (
        <Field name="ca" lines={4} label={t("CA certificates in PEM (optional)")} defaultValue={stored?.tlsCaPem} />
      )}
      {!stored && (
        <Button data-busy={test.isPending} onPress={(event) => test.mutate(valuesOf(event.target.closest("form")))}>
          {t("Test connection")}
        </Button>
      )}
      {test.data && <Tested answer={test.data} />}
      {test.error && <ErrorBox problem={problemOf(test.error)} />}
    </>
  );
}
