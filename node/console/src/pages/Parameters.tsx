/** Lists and edits the cluster parameters. */
import { SettingDescriptorSchema, SettingType } from "@api/settings_pb";
import { create } from "@bufbuild/protobuf";
import type { ReactNode } from "react";
import { operations } from "../api/clients";
import { usePolled } from "../api/queries";
import { count } from "../text/format";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { Card, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { SingleSettingField } from "../ui/SettingField";
import { Table } from "../ui/Table";

export function Parameters(): ReactNode {
  const parameters = usePolled(["parameters"], () => operations.listParameters({}));
  return (
    <Page title={t("Parameters")}>
      <Card title={t("Settings of the whole cluster")}>
        <Loaded from={parameters}>
          {(data) => (
            <Table
              searchable
              rows={data.parameters}
              id={(parameter) => parameter.name}
              empty={t("None")}
              columns={[
                [
                  t("Name"),
                  (parameter) => (
                    <>
                      <code>{parameter.name}</code>
                      <small>{parameter.description}</small>
                    </>
                  ),
                ],
                [
                  t("Value"),
                  ({ value, defaultValue }) =>
                    value === defaultValue ? count(value) : <strong>{count(value)}</strong>,
                  "number",
                ],
                [t("Default"), (parameter) => count(parameter.defaultValue), "number"],
                [
                  t("Actions"),
                  ({ name, value, defaultValue, least, most, description }) => (
                    <Action
                      needs="administer"
                      label={t("Edit")}
                      run={(typed) =>
                        operations.setParameters({
                          values: [{ name, value: typed(name) ? BigInt(Number(typed(name))) : undefined }],
                        })
                      }
                    >
                      <SingleSettingField
                        setting={create(SettingDescriptorSchema, {
                          key: name,
                          valueType: SettingType.NUMBER,
                          help: { en: description, zh: description },
                          defaultValue: String(defaultValue),
                          least,
                          most,
                        })}
                        initial={String(value)}
                        hint={t("From {0} to {1}; empty for the default.", count(least), count(most))}
                      />
                    </Action>
                  ),
                  "tools",
                ],
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
