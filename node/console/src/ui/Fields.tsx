/** Labelled form controls, and a reader of a form's values. */
import { useEffect, useId, type ComponentProps, type ReactNode, type SelectHTMLAttributes } from "react";
import { Input, Label, Text, TextArea, TextField, type TextFieldProps } from "react-aria-components";

export function Field({
  label,
  hint,
  lines,
  ...rest
}: TextFieldProps & { label: string; hint?: string; lines?: number }): ReactNode {
  return (
    <TextField className="field" autoComplete="off" spellCheck="false" {...rest}>
      <Label>{label}</Label>
      {lines ? <TextArea rows={lines} /> : <Input />}
      {hint && <Text slot="description">{hint}</Text>}
    </TextField>
  );
}

/** The options are value and name. */
export function Select({
  label,
  options,
  ...rest
}: SelectHTMLAttributes<HTMLSelectElement> & { label: string; options: [string, string][] }): ReactNode {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      <select id={id} {...rest}>
        {options.map(([value, name]) => (
          <option key={value} value={value}>
            {name}
          </option>
        ))}
      </select>
    </div>
  );
}

export function Check({ label, ...rest }: ComponentProps<"input"> & { label: string }): ReactNode {
  return (
    <label className="check">
      <input type="checkbox" {...rest} />
      {label}
    </label>
  );
}

/** `onChange` must keep its identity. It gets no file when the field goes, as with a closed dialog. */
export function FileField({
  label,
  hint,
  required,
  onChange,
}: {
  label: string;
  hint: string;
  required?: boolean;
  onChange: (file: File | undefined) => void;
}): ReactNode {
  const id = useId();
  useEffect(() => () => onChange(undefined), [onChange]);
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      <input
        id={id}
        type="file"
        required={required}
        aria-describedby={`${id}-hint`}
        onChange={({ target }) => onChange(target.files?.[0])}
      />
      <span id={`${id}-hint`} slot="description">
        {hint}
      </span>
    </div>
  );
}

/** The value of a form's field; empty for a box that is not ticked. */
export type Values = (name: string) => string;

export function valuesOf(form: HTMLFormElement | null): Values {
  const data = new FormData(form ?? undefined);
  return (name) => String(data.get(name) ?? "");
}
