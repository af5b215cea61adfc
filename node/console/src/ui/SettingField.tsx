/** The input, label and help of one setting, generated from its descriptor. */
import { SettingType, type SettingDescriptor } from "@api/settings_pb";
import { useId, useState, type ChangeEvent, type ReactNode } from "react";
import { preferences } from "../preferences";
import { label } from "../text/labels";
import { t } from "../text/translate";

const inLanguage = (text: SettingDescriptor["label"]): string => text?.[preferences.language] ?? "";

export const settingLabel = (setting: SettingDescriptor): string => inLanguage(setting.label) || setting.key;
export const changeRule = (setting: SettingDescriptor): string => inLanguage(setting.changeRule);
export const choiceLabel = (value: string): string => label([value.toUpperCase()], 0);

/** The help as a sentence. What stands in backquotes is set as code. */
export function SettingHelp({ setting }: { setting: SettingDescriptor }): ReactNode {
  const help = inLanguage(setting.help);
  const stop = !help || /[.。]$/.test(help) ? "" : preferences.language === "zh" ? "。" : ".";
  return <Quoted text={help + stop} />;
}

function Quoted({ text }: { text: string }): ReactNode {
  return text.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part));
}

interface Props {
  setting: SettingDescriptor;
  /** Shown after the help. */
  hint?: string;
  autoFocus?: boolean;
}

/** The input that fits a setting's type. The form has its text under the setting's key. */
export function SettingField({
  setting,
  hint,
  autoFocus,
  value,
  onChange,
}: Props & { value: string; onChange: (text: string) => void }): ReactNode {
  const id = useId();
  const { key, valueType, choices, required, secret, defaultValue, least, most } = setting;
  const shared = { id, name: key, autoFocus, "aria-describedby": `${id}-help` };
  const text = {
    ...shared,
    value,
    required,
    spellCheck: false,
    onChange: ({ target }: ChangeEvent<{ value: string }>) => onChange(target.value),
  };
  const input = (): ReactNode => {
    switch (valueType) {
      case SettingType.SWITCH:
        return (
          <input
            {...shared}
            type="checkbox"
            value="true"
            checked={value === "true"}
            onChange={({ target }) => onChange(target.checked ? "true" : "")}
          />
        );
      case SettingType.CHOICE:
        return (
          <select {...text}>
            {!required && (
              <option value="">
                {defaultValue
                  ? t("Default ({0})", choiceLabel(defaultValue))
                  : t(setting.refersTo ? "None" : "Default")}
              </option>
            )}
            {choices.map((choice) => (
              <option key={choice.value} value={choice.value}>
                {setting.refersTo ? choice.value : choiceLabel(choice.value)}
              </option>
            ))}
          </select>
        );
      case SettingType.NUMBER:
        return <input {...text} type="number" min={String(least)} max={String(most)} placeholder={defaultValue} />;
      case SettingType.PEM:
      case SettingType.LIST:
      case SettingType.RECORDS:
        return <textarea {...text} rows={4} />;
      default:
        // An input would drop the line ends.
        if (setting.value.includes("\n")) return <textarea {...text} rows={4} />;
        return (
          <input
            {...text}
            type={secret ? "password" : "text"}
            autoComplete={secret ? "new-password" : "off"}
            placeholder={valueType === SettingType.TIME ? "2025-01-31T08:00:00+08:00" : defaultValue}
          />
        );
    }
  };
  const explained = choices.filter(({ help }) => help);
  return (
    <div className="field setting">
      <label htmlFor={id}>{settingLabel(setting)}</label>
      {input()}
      <div slot="description" id={`${id}-help`}>
        <SettingHelp setting={setting} /> {hint}
        {explained.map((choice) => (
          <div key={choice.value}>
            <b>{choiceLabel(choice.value)}</b>: <Quoted text={choice.help} />
          </div>
        ))}
      </div>
    </div>
  );
}

/** The only field of a dialog. It keeps its text itself. */
export function SingleSettingField({ initial, ...rest }: Props & { initial: string }): ReactNode {
  const [value, setValue] = useState(initial);
  return <SettingField {...rest} value={value} onChange={setValue} autoFocus />;
}
