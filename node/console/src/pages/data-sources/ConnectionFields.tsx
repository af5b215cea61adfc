import {
  ConnectionSchema,
  DataSourceKind,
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
import { CaptureField } from "./CaptureField";
import { ChangefeedFields } from "./ChangefeedFields";
import { KafkaFields } from "./KafkaFields";

export function connectionOf(value: Values): Connection {
  return create(ConnectionSchema, {
    kind: Number(value("kind")),
    host: value("host").trim(),
    port: Number(value("port")),
    user: value("user").trim(),
    tls: Number(value("tls")),
    tlsCaPem: value("ca"),
    database: value("database"),
    failoverHosts: value("failover").trim(),
    standbyHost: value("standby").trim(),
    sasl: Number(value("sasl")),
    tlsCertPem: value("certificate"),
    oauthTokenUrl: value("tokenUrl").trim(),
    oauthScope: value("scope").trim(),
    registry: value("registry").trim(),
    registryUser: value("registryUser").trim(),
    brokerVersion: value("brokerVersion"),
    capture: Number(value("capture")),
    changefeedKafka: value("changefeedKafka"),
    changefeedTopic: value("changefeedTopic").trim(),
    changefeedTimeZone: value("changefeedTimeZone").trim(),
    zookeeperPath: value("zookeeperPath").trim(),
  });
}

export function secretsOf(value: Values): { password: string; tlsKeyPem: string; registryPassword: string } {
  return { password: value("password"), tlsKeyPem: value("key"), registryPassword: value("registryPassword") };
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
    mutationFn: (value: Values) => dataSources.testDataSource({ connection: connectionOf(value), ...secretsOf(value) }),
  });
  const { port, section, needsDatabase, sasl, choosesCapture, changefeed, cells } = KINDS[kind];
  const mode = cells ? TlsMode.DISABLE : (tls ?? (section ? TlsMode.DISABLE : TlsMode.PREFER));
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
          label={cells ? t("ZooKeeper quorum") : t("Host")}
          defaultValue={stored?.host}
          hint={section || cells ? t("Separated by commas.") : undefined}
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
          isRequired={!section && !cells}
        />
        {cells ? (
          <Field
            name="zookeeperPath"
            label={t("Path in ZooKeeper")}
            defaultValue={stored?.zookeeperPath}
            hint={t("Empty: {0}", "/hbase")}
          />
        ) : (
          <Field
            name="password"
            type="password"
            label={t("Password")}
            autoComplete="new-password"
            hint={stored && t("Empty: as it is.")}
          />
        )}
      </div>
      {(kind === DataSourceKind.MYSQL || kind === DataSourceKind.MARIADB) && (
        <div className="columns">
          <Field
            name="failover"
            label={t("Replicas that may be promoted (optional)")}
            defaultValue={stored?.failoverHosts}
            hint={t("Separated by commas.")}
          />
          <Field
            name="standby"
            label={t("Standby (optional)")}
            defaultValue={stored?.standbyHost}
            hint={t("Full import and verification read it.")}
          />
        </div>
      )}
      {needsDatabase && !stored && <Field name="database" label={t("Database")} isRequired />}
      {choosesCapture && <CaptureField stored={stored} />}
      {changefeed && <ChangefeedFields stored={stored} />}
      {!cells && (
        <Select
          name="tls"
          label="TLS"
          options={choices(TlsMode)}
          value={mode}
          onChange={(event) => setTls(Number(event.target.value))}
        />
      )}
      {(mode === TlsMode.VERIFY || sasl) && (
        <Field name="ca" lines={4} label={t("CA certificates in PEM (optional)")} defaultValue={stored?.tlsCaPem} />
      )}
      {sasl && <KafkaFields stored={stored} encrypted={mode !== TlsMode.DISABLE} />}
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
