/** Lists, creates and revokes API keys. */
import { ApiKeyKind } from "@api/access_pb";
import { useContext, type ReactNode } from "react";
import { access } from "../api/clients";
import { Identity, useIsAnonymous, useMay } from "../api/identity";
import { usePolled } from "../api/queries";
import { time } from "../text/format";
import { choices, label } from "../text/labels";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { Code } from "../ui/Code";
import { Field, Select } from "../ui/Fields";
import { Card, Empty, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Table } from "../ui/Table";

function CreateApiKey(): ReactNode {
  const administers = useMay("administer");
  return (
    <Action
      primary
      needs="read"
      label={t("Create API key")}
      run={(value) =>
        access.createApiKey({
          user: value("user").trim(),
          kind: Number(value("kind")),
          validSeconds: BigInt(value("days")) * 86_400n,
          remarks: value("remarks").trim(),
        })
      }
      result={({ key, secret }) => (
        <>
          <p>{t("The secret is shown only now. Save it in a file that only you can read, and give that file as:")}</p>
          <pre>{key?.kind === ApiKeyKind.CERTIFICATE ? "--credentials FILE" : "--api-token-file FILE"}</pre>
          <Code text={secret} />
        </>
      )}
    >
      <Field name="remarks" label={t("What it is for (optional)")} autoFocus />
      <div className="columns">
        <Select
          name="kind"
          label={t("Kind")}
          options={choices(ApiKeyKind, [ApiKeyKind.TOKEN, ApiKeyKind.CERTIFICATE])}
        />
        <Field name="days" label={t("Valid for days")} defaultValue="365" pattern="[1-9][0-9]{0,3}" isRequired />
      </div>
      {administers && <Field name="user" label={t("User")} hint={t("The key has this user's role. Empty: you.")} />}
    </Action>
  );
}

function Keys(): ReactNode {
  const own = useContext(Identity)?.name;
  const listed = usePolled(["api keys"], () => access.listApiKeys({}));
  return (
    <Card title={t("Keys and logins")} actions={<CreateApiKey />}>
      <Loaded from={listed}>
        {({ keys }) => (
          <Table
            searchable
            rows={keys.toSorted((a, b) => Number(b.createdAtMs - a.createdAtMs))}
            id={(key) => `${key.id} ${key.user} ${key.remarks}`}
            empty={t("None")}
            columns={[
              [
                "ID",
                (key) => (
                  <>
                    <code>{key.id}</code>
                    <small>{key.remarks}</small>
                  </>
                ),
              ],
              [t("User"), (key) => key.user],
              [t("Kind"), (key) => label(ApiKeyKind, key.kind)],
              [t("Expires"), (key) => time(key.expiresAtMs), "nowrap"],
              [
                t("Actions"),
                ({ id, user }) => (
                  <Action
                    needs={user === own ? "read" : "administer"}
                    label={t("Revoke")}
                    confirm={user}
                    run={() => access.revokeApiKey({ id })}
                  >
                    <p>{t("Whoever uses the key {0} loses access at once.", id)}</p>
                  </Action>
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

export function ApiKeys(): ReactNode {
  return (
    <Page title={t("API keys")}>
      {useIsAnonymous() ? <Empty>{t("No users. From the first one on, everybody must log in.")}</Empty> : <Keys />}
    </Page>
  );
}
