/** The editable list of a spec's settings, grouped by section. */
import { SettingType, type SettingDescriptor } from "@api/settings_pb";
import type { ReactNode } from "react";
import { count } from "../text/format";
import { t, type Text } from "../text/translate";
import { Action } from "./Action";
import { changeRule, choiceLabel, SettingHelp, settingLabel, SingleSettingField } from "./SettingField";
import { Table, type Column } from "./Table";

const SECTIONS: Record<string, Text> = {
  precheck: "Precheck",
  schema: "Schema migration",
  full: "Full import",
  incremental: "Incremental synchronization",
  verify: "Verification",
  conflicts: "Conflicting changes",
  kafka: "Messages",
  rocketmq: "Messages",
  hbase: "Cells of HBase",
  values: "Values of PostgreSQL",
};

const HINTS: Partial<Record<SettingType, Text>> = {
  [SettingType.NUMBER]: "Empty: the default.",
  [SettingType.TEXT]: "Empty: the default.",
  [SettingType.LIST]: "One per line.",
  [SettingType.RECORDS]: "A JSON array of objects.",
};

const sectionOf = ({ key }: SettingDescriptor): Text => SECTIONS[key.split(".")[0] ?? ""] ?? "Project";
const entries = (text: string): string[] => (text ? (JSON.parse(text) as string[]) : []);

function displayed({ valueType }: SettingDescriptor, text: string): string {
  if (valueType === SettingType.SWITCH) return t(text === "true" ? "Turned on" : "Off");
  if (!text) return "–";
  if (valueType === SettingType.CHOICE) return choiceLabel(text);
  if (valueType === SettingType.NUMBER) return count(BigInt(text));
  return valueType === SettingType.LIST ? entries(text).join(", ") : text;
}

/** The text with which a setting's input begins. A checkbox has no place for a default, so it shows the value in force. */
function initial({ valueType, value, defaultValue }: SettingDescriptor): string {
  if (valueType === SettingType.SWITCH) return value || defaultValue;
  return valueType === SettingType.LIST ? entries(value).join("\n") : value;
}

/** The text of a field as the API takes it. Texts are quoted, so that none is read as a number or a list. */
function encoded({ valueType, defaultValue }: SettingDescriptor, typed: string): string {
  const text = typed.trim();
  // An empty text means the default, which would leave such a switch on.
  if (!text) return valueType === SettingType.SWITCH && defaultValue === "true" ? "false" : "";
  if (valueType === SettingType.TEXT) return JSON.stringify(text);
  return valueType === SettingType.LIST ? JSON.stringify(text.split(/\s*\n\s*/)) : text;
}

interface Props<T> {
  settings: SettingDescriptor[];
  /** Of a project that exists: the sections are open, and say when each key can change. */
  exists?: boolean;
  change: (setting: { key: string; value: string }) => Promise<T>;
  result?: (answer: T) => ReactNode;
}

/** The keys of a spec by section, each with its help, its value, its default and a typed form. */
export function SpecSettings<T>({ settings, exists, change, result }: Props<T>): ReactNode {
  const edit = (setting: SettingDescriptor): ReactNode => {
    const { key, valueType } = setting;
    const hint = HINTS[valueType];
    return (
      <Action label={t("Edit")} run={(typed) => change({ key, value: encoded(setting, typed(key)) })} result={result}>
        <SingleSettingField setting={setting} initial={initial(setting)} hint={hint && t(hint)} />
      </Action>
    );
  };
  const rule: Column<SettingDescriptor>[] = exists ? [[t("Can be changed"), changeRule]] : [];
  const columns: Column<SettingDescriptor>[] = [
    [
      t("Setting"),
      (setting) => (
        <>
          <b>{settingLabel(setting)}</b> <code>{setting.key}</code>
          <small>
            <SettingHelp setting={setting} />
          </small>
        </>
      ),
    ],
    [
      t("Value"),
      (setting) =>
        setting.value ? (
          <>
            <strong>{displayed(setting, setting.value)}</strong>
            {setting.defaultValue && <small>{t("Default ({0})", displayed(setting, setting.defaultValue))}</small>}
          </>
        ) : (
          <span className="muted">{displayed(setting, setting.defaultValue)}</span>
        ),
    ],
    ...rule,
    [t("Actions"), (setting) => setting.changeable && edit(setting), "tools"],
  ];
  return [...new Set(settings.map(sectionOf))].map((section) => (
    <details key={section} className="settings" open={exists}>
      <summary>{t(section)}</summary>
      <Table
        rows={settings.filter((setting) => sectionOf(setting) === section)}
        id={({ key }) => key}
        empty={t("None")}
        columns={columns}
      />
    </details>
  ));
}
