/** Reads a group's spec file as `omsnode group apply` does. */
import { GroupSpecSchema, type GroupSpec } from "@api/spec_pb";
import { fromJson, ScalarType, type DescField, type DescMessage, type JsonValue } from "@bufbuild/protobuf";
import { parse } from "yaml";
import { t } from "../text/translate";

const invalid = (path: string): Error => new Error(t("{0}: the value is missing or not allowed.", path));

function value(field: DescField, written: unknown, path: string): JsonValue {
  if (field.message) {
    const isNameOnly = field.fieldKind === "list" && typeof written === "string";
    return message(field.message, isNameOnly ? { name: written } : written, path);
  }
  if (typeof written !== "string") throw invalid(path);
  if (field.enum) {
    const choice = field.enum.values.find(({ name, localName }) => [name, localName].includes(written.toUpperCase()));
    if (!choice) throw invalid(path);
    return choice.name;
  }
  if (field.scalar !== ScalarType.BOOL) return written;
  if (written !== "true" && written !== "false") throw invalid(path);
  return written === "true";
}

function message(schema: DescMessage, written: unknown, path: string): JsonValue {
  if (typeof written !== "object" || written === null || Array.isArray(written)) throw invalid(path || "YAML");
  const entries = Object.entries(written).map(([key, content]: [string, unknown]): [string, JsonValue] => {
    const inner = path ? `${path}.${key}` : key;
    const field = schema.fields.find(({ name, jsonName }) => key === name || key === jsonName);
    if (!field) throw new Error(t("{0}: there is no such field.", inner));
    if (field.fieldKind !== "list") return [key, value(field, content, inner)];
    // An empty list of tables would select all of them.
    if (!Array.isArray(content) || (key === "tables" && content.length === 0)) throw invalid(inner);
    return [key, content.map((item: unknown, at) => value(field, item, `${inner}[${at}]`))];
  });
  return Object.fromEntries(entries);
}

/** Throws at the first mistake. Scalars are read as text, so that `007` and `no` stay names. */
export function parseGroupSpec(text: string): GroupSpec {
  return fromJson(GroupSpecSchema, message(GroupSpecSchema, parse(text, { schema: "failsafe", merge: true }), ""));
}
