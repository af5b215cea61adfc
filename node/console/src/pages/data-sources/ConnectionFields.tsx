/** The form fields of a data source's connection settings, and the connection test. */
import { TestDataSourceRequestSchema, type Connection, type TestDataSourceResponse } from "@api/datasource_pb";
import { SettingChoiceSchema, SettingType, type SettingDescriptor } from "@api/settings_pb";
import { create } from "@bufbuild/protobuf";
import { useMutation } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { dataSources } from "../../api/clients";
import { connectionOf, filled, kindName, textOf, useConnectionSettings } from "../../api/connectionSettings";
import { problemOf } from "../../api/errors";
import { usePolled } from "../../api/queries";
import { duration } from "../../text/format";
import { t } from "../../text/translate";
import { ErrorBox } from "../../ui/ErrorBox";
import { valuesOf, type Values } from "../../ui/Fields";
import { Loaded } from "../../ui/Loaded";
import { SettingField } from "../../ui/SettingField";

export function Tested({ answer }: { answer: TestDataSourceResponse }): ReactNode {
  return (
    <p className="notice good" role="status">
      {t("Connected in {0}: {1}", duration(answer.elapsedMs), answer.facts?.version ?? "")}
    </p>
  );
}

export function TestConnection(): ReactNode {
  const test = useMutation({
    gcTime: 0,
    mutationFn: (value: Values) =>
      dataSources.testDataSource({
        ...filled(TestDataSourceRequestSchema, value),
        name: "",
        connection: connectionOf(value),
      }),
  });
  return (
    <>
      <Button data-busy={test.isPending} onPress={(event) => test.mutate(valuesOf(event.target.closest("form")))}>
        {t("Test connection")}
      </Button>
      {test.data && <Tested answer={test.data} />}
      {test.error && <ErrorBox problem={problemOf(test.error)} />}
    </>
  );
}

interface Props {
  /** The connection to change. Only its changeable settings are offered. */
  stored?: Connection;
  /** For a form that gets the rest of the connection elsewhere: the kind, and the settings to offer. */
  only?: { kind: string; keys: string[] };
}

/** The settings that the node declares for the chosen kind. */
export function ConnectionFields({ stored, only }: Props): ReactNode {
  const declared = useConnectionSettings();
  const listed = usePolled(["data sources"], () => dataSources.listDataSources({}));
  const [typed, setTyped] = useState<Record<string, string>>({});
  const kind = typed.kind ?? only?.kind ?? (stored ? kindName(stored.kind) : "mysql");
  const settings = declared.data?.kinds.find((one) => one.kind === kind)?.settings ?? [];
  // These mechanisms send the password or the token itself.
  const sendsSecret = typed.sasl === "plain" || typed.sasl === "oauthbearer";
  const defaultOf = ({ key, defaultValue }: SettingDescriptor): string =>
    key === "tls" && sendsSecret ? "verify" : defaultValue;
  const valueOf = (setting: SettingDescriptor): string =>
    setting.key === "kind" ? kind : (typed[setting.key] ?? (stored ? textOf(stored, setting.key) : defaultOf(setting)));
  const applies = ({ dependsOn, dependsOnValues }: SettingDescriptor): boolean => {
    if (!dependsOn) return true;
    const other = settings.find(({ key }) => key === dependsOn);
    if (!other || !applies(other)) return false;
    return dependsOnValues.length ? dependsOnValues.includes(valueOf(other)) : valueOf(other) !== "";
  };
  const set = (key: string, text: string): void => {
    // Numbers and choices have other defaults in another kind.
    const texts = settings.filter(({ valueType }) => valueType === SettingType.TEXT).map(({ key }) => key);
    const kept = Object.entries(typed).filter(([name]) => key !== "kind" || texts.includes(name));
    setTyped({ ...Object.fromEntries(kept), [key]: text });
  };
  const offered = (setting: SettingDescriptor): SettingDescriptor => {
    // A choice that has a default of its kind is always sent by name.
    if (setting.choices.length && setting.defaultValue) return { ...setting, required: true };
    if (!setting.refersTo) return setting;
    const sources = listed.data?.dataSources.filter((one) => kindName(one.connection?.kind ?? 0) === setting.refersTo);
    // The stored one stays chosen while the list loads, and where it is named by its id.
    const names = new Set([valueOf(setting), ...(sources ?? []).map(({ name }) => name)].filter(Boolean));
    const choices = [...names].map((value) => create(SettingChoiceSchema, { value }));
    return { ...setting, valueType: SettingType.CHOICE, choices };
  };
  const shown = settings
    .filter(({ key, changeable }) => (only ? only.keys.includes(key) : changeable || !stored))
    .filter(applies);
  return (
    <Loaded from={declared}>
      {() => (
        <div className="columns">
          {stored && <input type="hidden" name="kind" value={kind} />}
          {shown.map((setting) => (
            <SettingField
              key={setting.key}
              setting={offered(setting)}
              hint={stored && setting.secret ? t("Empty: as it is.") : undefined}
              value={valueOf(setting)}
              onChange={(text) => set(setting.key, text)}
            />
          ))}
        </div>
      )}
    </Loaded>
  );
}
