/** Lists, edits, tests and deletes the notification channels of alerts. */
import { AlertChannelKind } from "@api/monitoring_pb";
import { useState, type ReactNode } from "react";
import { monitoring } from "../api/clients";
import { usePolled } from "../api/queries";
import { items } from "../text/format";
import { choices, label } from "../text/labels";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { Field, Select, type Values } from "../ui/Fields";
import { Card } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Table } from "../ui/Table";

function ChannelFields(): ReactNode {
  const [kind, setKind] = useState(AlertChannelKind.WEBHOOK);
  const isMail = kind === AlertChannelKind.MAIL;
  return (
    <>
      <Field name="name" label={t("Name")} hint={t("A channel of the same name is replaced.")} isRequired autoFocus />
      <Select
        name="kind"
        label={t("Kind")}
        options={choices(AlertChannelKind)}
        value={kind}
        onChange={(event) => setKind(Number(event.target.value))}
      />
      <Field
        name="url"
        label="URL"
        hint={isMail ? "smtps://USER:PASSWORD@HOST:465, smtp://HOST:587?tls=required" : undefined}
        isRequired
      />
      {isMail ? (
        <>
          <Field name="from" label={t("Sender")} isRequired />
          <Field name="to" label={t("Recipients")} hint={t("Separated by commas.")} isRequired />
        </>
      ) : (
        <Field name="secret" type="password" label={t("Token or signing key (optional)")} />
      )}
    </>
  );
}

function put(value: Values): Promise<unknown> {
  return monitoring.putAlertChannel({
    channel: { name: value("name"), kind: Number(value("kind")), from: value("from"), to: items(value("to")) },
    url: value("url"),
    secret: value("secret"),
  });
}

export function Channels(): ReactNode {
  const channels = usePolled(["channels"], () => monitoring.listAlertChannels({}));
  return (
    <Card
      title={t("Channels")}
      actions={
        <Action needs="root" label={t("Add channel")} run={put}>
          <ChannelFields />
        </Action>
      }
    >
      <Loaded from={channels}>
        {(data) => (
          <Table
            rows={data.channels}
            id={(channel) => channel.name}
            empty={t("Without a channel, alerts are sent to nobody.")}
            columns={[
              [t("Name"), (channel) => channel.name],
              [t("Kind"), (channel) => label(AlertChannelKind, channel.kind)],
              [
                t("Address"),
                (channel) => (
                  <>
                    {channel.endpoint}
                    <small>{channel.to.join(", ")}</small>
                  </>
                ),
              ],
              [
                t("Actions"),
                ({ name }) => (
                  <>
                    <Action
                      needs="root"
                      label={t("Test")}
                      run={() => monitoring.testAlertChannel({ name })}
                      result={() => <p className="notice good">{t("The test message was delivered.")}</p>}
                    />
                    <Action
                      needs="root"
                      label={t("Delete")}
                      confirm={name}
                      run={() => monitoring.deleteAlertChannel({ name })}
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
