/** The form that creates a data source from a tenant of OceanBase Cloud Platform (OCP). */
import type { OcpCluster } from "@api/ocp_pb";
import { useState, type ReactNode } from "react";
import { ocps } from "../../api/clients";
import { connectionOf } from "../../api/connectionSettings";
import { useOnce } from "../../api/queries";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Field, Select, type Values } from "../../ui/Fields";
import { Loaded } from "../../ui/Loaded";
import { ConnectionFields } from "./ConnectionFields";

function described({ name, standby, version, host, port }: OcpCluster): string {
  const details = [version, standby && t("standby"), host && `${host}:${port}`];
  return `${name} (${details.filter(Boolean).join(", ")})`;
}

function Tenants({ ocp, cluster }: { ocp: string; cluster: string }): ReactNode {
  const listed = useOnce(["ocp tenants", ocp, cluster], () => ocps.listOcpTenants({ ocp, cluster }));
  return (
    <Loaded from={listed}>
      {({ tenants }) => (
        <Select
          name="tenant"
          label={t("Tenant in MySQL mode")}
          options={[
            ["", t("Choose…")],
            ...tenants.filter(({ mode }) => mode === "MYSQL").map(({ name }): [string, string] => [name, name]),
          ]}
          required
        />
      )}
    </Loaded>
  );
}

function TenantFields({ ocp }: { ocp: string }): ReactNode {
  const listed = useOnce(["ocp clusters", ocp], () => ocps.listOcpClusters({ ocp }));
  const [cluster, setCluster] = useState("");
  return (
    <>
      <Field name="name" label={t("Name")} maxLength={32} isRequired autoFocus />
      <Loaded from={listed}>
        {({ clusters }) => (
          <Select
            name="cluster"
            label={t("Cluster")}
            options={[["", t("Choose…")], ...clusters.map((one): [string, string] => [String(one.id), described(one)])]}
            value={cluster}
            onChange={({ target }) => setCluster(target.value)}
            required
          />
        )}
      </Loaded>
      {cluster && <Tenants key={cluster} ocp={ocp} cluster={cluster} />}
      <Field name="user" label={t("User")} hint={t("Without tenant and cluster.")} isRequired />
      <ConnectionFields only={{ kind: "oceanbase", keys: ["password", "tls", "tls_ca_pem", "capture"] }} />
    </>
  );
}

/** Creates a data source from a tenant that an OCP lists. */
export function FromOcp({ ocp }: { ocp: string }): ReactNode {
  const run = (value: Values): Promise<unknown> =>
    ocps.createOcpDataSource({
      ocp,
      cluster: value("cluster"),
      tenant: value("tenant"),
      dataSource: { name: value("name").trim(), connection: connectionOf(value), password: value("password") },
    });
  return (
    <Action label={t("Add a tenant")} run={run}>
      <TenantFields ocp={ocp} />
    </Action>
  );
}
