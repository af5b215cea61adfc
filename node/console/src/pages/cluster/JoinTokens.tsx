/** Lists, creates and revokes the tokens with which nodes join the cluster. */
import type { ReactNode } from "react";
import { tokens } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { time } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code } from "../../ui/Code";
import { Field } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Table } from "../../ui/Table";

export function JoinTokens(): ReactNode {
  const listed = usePolled(["tokens"], () => tokens.listTokens({}));
  const creation = (
    <Action
      needs="root"
      label={t("Create join token")}
      run={(value) => tokens.createToken({ uses: Number(value("uses")), validSeconds: BigInt(value("hours")) * 3600n })}
      result={({ secret }) => (
        <>
          <p>{t("The token is shown only now. Put it into a file named token on the new machine, and run:")}</p>
          <pre>omsnode join MEMBER:7070 --token-file token --listen HOST:7070</pre>
          <Code text={secret} />
        </>
      )}
    >
      <div className="columns">
        <Field name="uses" label={t("Uses")} defaultValue="1" pattern="[0-9]{1,4}" isRequired />
        <Field name="hours" label={t("Valid for hours")} defaultValue="1" pattern="[0-9]{1,4}" isRequired />
      </div>
    </Action>
  );
  return (
    <Card title={t("Join tokens")} actions={creation}>
      <Loaded from={listed}>
        {(data) => (
          <Table
            rows={data.tokens}
            id={(token) => token.id}
            empty={t("No tokens. A new node needs one to join.")}
            columns={[
              ["ID", (token) => <code>{token.id}</code>],
              [t("Uses"), (token) => token.usesLeft],
              [t("Expires"), (token) => time(token.expiresAtMs)],
              [
                t("Actions"),
                ({ id }) => (
                  <Action needs="root" label={t("Revoke")} confirm={id} run={() => tokens.revokeToken({ id })} />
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
