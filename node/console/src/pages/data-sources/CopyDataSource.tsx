/** The form that copies a data source under a new name. */
import type { DataSource } from "@api/datasource_pb";
import type { ReactNode } from "react";
import { dataSources } from "../../api/clients";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Field } from "../../ui/Fields";

export function CopyDataSource({ source }: { source: DataSource }): ReactNode {
  return (
    <Action
      label={t("Make a copy")}
      run={(value) => dataSources.copyDataSource({ name: source.id, newName: value("name").trim() })}
    >
      <p>{t("The copy has the address, account and password of {0}.", source.name)}</p>
      <Field name="name" label={t("Name")} maxLength={32} isRequired autoFocus />
    </Action>
  );
}
