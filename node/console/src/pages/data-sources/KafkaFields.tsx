import { SaslMechanism, type Connection } from "@api/datasource_pb";
import { useState, type ReactNode } from "react";
import { choices } from "../../text/labels";
import { t } from "../../text/translate";
import { Field, Select } from "../../ui/Fields";

/** What only Kafka has: logins beside a password, and old brokers, whose version stays. */
export function KafkaFields({ stored, encrypted }: { stored?: Connection; encrypted: boolean }): ReactNode {
  const [sasl, setSasl] = useState(stored?.sasl ?? SaslMechanism.UNSPECIFIED);
  const kept = stored && t("Empty: as it is.");
  return (
    <>
      <Select
        name="sasl"
        label="SASL"
        options={choices(SaslMechanism, [0, 1, 2, 3, 4])}
        value={sasl}
        onChange={(event) => setSasl(Number(event.target.value))}
      />
      {sasl === SaslMechanism.OAUTHBEARER && (
        <div className="columns">
          <Field
            name="tokenUrl"
            label={t("Token endpoint")}
            hint={t("User and password are client id and client secret.")}
            defaultValue={stored?.oauthTokenUrl}
            isRequired
          />
          <Field name="scope" label={t("Scope (optional)")} defaultValue={stored?.oauthScope} />
        </div>
      )}
      {encrypted && (
        <div className="columns">
          <Field
            name="certificate"
            lines={3}
            label={t("Client certificate in PEM (optional)")}
            defaultValue={stored?.tlsCertPem}
          />
          <Field name="key" lines={3} label={t("Private key in PEM")} hint={kept} />
        </div>
      )}
      <details open={Boolean(stored?.registry)}>
        <summary>{t("Login at a schema registry")}</summary>
        <Field name="registry" label={t("Registry address")} defaultValue={stored?.registry} />
        <div className="columns">
          <Field name="registryUser" label={t("Registry user")} defaultValue={stored?.registryUser} />
          <Field
            name="registryPassword"
            type="password"
            label={t("Registry password")}
            autoComplete="new-password"
            hint={kept}
          />
        </div>
      </details>
      {!stored && (
        <Select
          name="brokerVersion"
          label={t("Broker version")}
          options={[
            ["", t("0.11 or later: exactly once")],
            ["0.10", t("{0}: at least once", "0.10")],
            ["0.9", t("{0}: at least once", "0.9")],
          ]}
        />
      )}
    </>
  );
}
