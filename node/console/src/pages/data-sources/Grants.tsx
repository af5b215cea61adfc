/** Shows the GRANT statements that a database account needs. */
import { DataSourceKind } from "@api/datasource_pb";
import { Side } from "@api/project_pb";
import type { ReactNode } from "react";
import { dataSources } from "../../api/clients";
import { KINDS } from "../../api/kinds";
import { items } from "../../text/format";
import { choices } from "../../text/labels";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code } from "../../ui/Code";
import { Check, Field, Select } from "../../ui/Fields";

export function Grants(): ReactNode {
  const kinds = choices(DataSourceKind).filter(([kind]) => {
    const { section, cells } = KINDS[Number(kind) as DataSourceKind];
    return !section && !cells;
  });
  return (
    <Action
      needs="read"
      label={t("Show grants")}
      run={(value) =>
        dataSources.getGrants({
          kind: Number(value("kind")),
          side: Number(value("side")),
          account: value("account"),
          databases: items(value("databases")),
          replicatesDdl: value("ddl") !== "",
          switchesOver: value("switchover") !== "",
        })
      }
      result={({ statements }) => (
        <>
          <p>{t("Run these as an administrator of the database. The account must exist.")}</p>
          <Code text={statements.join("\n")} />
        </>
      )}
    >
      <div className="columns">
        <Select name="kind" label={t("Kind")} options={kinds} />
        <Select name="side" label={t("Side")} options={choices(Side, [Side.SOURCE, Side.DESTINATION])} />
      </div>
      <Field name="account" label={t("Account")} defaultValue="oms" isRequired />
      <Field name="databases" label={t("Databases")} hint={t("Separated by commas.")} isRequired />
      <Check name="ddl" label={t("DDL is replicated")} />
      <Check name="switchover" label={t("The project switches over and back")} />
    </Action>
  );
}
