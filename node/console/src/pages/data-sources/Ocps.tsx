/** Lists and edits associations with OceanBase Cloud Platform (OCP). */
import type { Ocp } from "@api/ocp_pb";
import type { ReactNode } from "react";
import { ocps } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Field, type Values } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Table } from "../../ui/Table";
import { FromOcp } from "./FromOcp";

/** Stores a new association, or another address or account for a stored one. */
function Associate({ stored }: { stored?: Ocp }): ReactNode {
  const run = (value: Values): Promise<unknown> =>
    ocps.associateOcp({
      name: stored?.name ?? value("name").trim(),
      url: value("url").trim(),
      user: value("user").trim(),
      password: value("password"),
      tlsCaPem: value("ca"),
      replace: stored !== undefined,
    });
  return (
    <Action needs="administer" label={stored ? t("Edit") : t("Associate OCP")} run={run}>
      {!stored && <Field name="name" label={t("Name")} maxLength={32} isRequired autoFocus />}
      <Field
        name="url"
        label={t("Address")}
        defaultValue={stored?.url}
        hint="https://HOST, http://HOST:8080"
        isRequired
      />
      <div className="columns">
        <Field name="user" label={t("User")} defaultValue={stored?.user} isRequired />
        <Field name="password" type="password" label={t("Password")} autoComplete="new-password" isRequired />
      </div>
      <Field name="ca" lines={4} label={t("CA certificates in PEM (optional)")} defaultValue={stored?.tlsCaPem} />
    </Action>
  );
}

export function Ocps(): ReactNode {
  const listed = usePolled(["ocps"], () => ocps.listOcps({}));
  return (
    <Card title="OceanBase Cloud Platform" actions={<Associate />}>
      <Loaded from={listed}>
        {(data) => (
          <Table
            rows={data.ocps}
            id={(ocp) => ocp.name}
            empty={t("With an associated OCP, data sources are created by choosing a cluster and a tenant.")}
            columns={[
              [t("Name"), (ocp) => <b>{ocp.name}</b>, "nowrap"],
              [
                t("Address"),
                (ocp) => (
                  <>
                    {ocp.url}
                    <small>{ocp.version}</small>
                  </>
                ),
              ],
              [t("Account"), (ocp) => ocp.user],
              [
                t("Actions"),
                (ocp) => (
                  <>
                    <FromOcp ocp={ocp.name} />
                    <Associate stored={ocp} />
                    <Action
                      needs="administer"
                      label={t("Dissociate")}
                      confirm={ocp.name}
                      run={() => ocps.dissociateOcp({ name: ocp.name })}
                    />
                  </>
                ),
                "tools",
              ],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
