/** Serializes project and group specs as YAML spec files. */
import { GroupSpecSchema, ProjectSpecSchema, type GroupSpec, type ProjectSpec } from "@api/spec_pb";
import { isReflectList, isReflectMessage, reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import { stringify } from "yaml";

/** Fields by their names in the `.proto` file, without defaults; enum values in lower case without their prefix. */
function plain(message: ReflectMessage): Record<string, unknown> {
  const written: Record<string, unknown> = {};
  for (const field of message.fields.filter((field) => message.isSet(field))) {
    const convert = (value: unknown): unknown => {
      if (isReflectList(value)) return [...value].map(convert);
      if (isReflectMessage(value)) return plain(value);
      if (field.name === "start_at") return new Date(Number(value)).toISOString();
      return field.enum?.value[Number(value)]?.localName.toLowerCase() ?? value;
    };
    const value = convert(message.get(field));
    // An empty section for messages says that the project writes some; other empty ones say nothing.
    const saysNothing = JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? 1 : part)) === "{}";
    if (!saysNothing || ["kafka", "rocketmq"].includes(field.name)) written[field.name] = value;
  }
  return written;
}

/** A spec as `omsnode project create -f` reads it. Names such as `no` are quoted, as YAML 1.1 needs. */
export function specYaml(spec: ProjectSpec): string {
  return stringify(plain(reflect(ProjectSpecSchema, spec)), { version: "1.1", lineWidth: 0 });
}

/** A spec as `omsnode group apply -f` reads it. */
export function groupYaml(spec: GroupSpec): string {
  return stringify(plain(reflect(GroupSpecSchema, spec)), { version: "1.1", lineWidth: 0 });
}
