/** Turns the form of a connection into requests. The form's fields have the names of the `.proto` fields. */
import {
  ConnectionSchema,
  DataSourceKind,
  UpdateDataSourceRequestSchema,
  type Connection,
  type DataSource,
  type ListConnectionSettingsResponse,
  type UpdateDataSourceRequest,
} from "@api/datasource_pb";
import { create, ScalarType, type DescMessage, type MessageShape } from "@bufbuild/protobuf";
import { reflect } from "@bufbuild/protobuf/reflect";
import { useQuery, type UseQueryResult } from "@tanstack/react-query";
import type { Values } from "../ui/Fields";
import { dataSources } from "./clients";
import { queries } from "./queries";

const declarations = {
  queryKey: ["connection settings"],
  queryFn: () => dataSources.listConnectionSettings({}),
  staleTime: Infinity,
};

export function useConnectionSettings(): UseQueryResult<ListConnectionSettingsResponse> {
  return useQuery(declarations);
}

export const kindName = (kind: DataSourceKind): string => DataSourceKind[kind]?.toLowerCase() ?? "";

/** A message whose texts, numbers and enums are set where `text` has a value for them. */
export function filled<D extends DescMessage>(schema: D, text: (key: string) => string | undefined): MessageShape<D> {
  const message = create(schema);
  const fields = reflect(schema, message);
  for (const field of schema.fields) {
    const value = text(field.name);
    if (value === undefined) continue;
    if (field.fieldKind === "enum")
      fields.set(field, field.enum.values.find(({ localName }) => localName.toLowerCase() === value)?.number ?? 0);
    else if (field.fieldKind === "scalar")
      fields.set(field, field.scalar === ScalarType.STRING ? value : Number(value));
  }
  return message;
}

/** The text of a connection's setting; empty if it is not set, and of a secret. */
export function textOf(connection: Connection, key: string): string {
  const field = ConnectionSchema.fields.find(({ name }) => name === key);
  const value = field && reflect(ConnectionSchema, connection).get(field);
  if (!value) return "";
  return field.enum?.value[Number(value)]?.localName.toLowerCase() ?? String(value);
}

/** PEM keeps its last line end. */
const trimmed = (text: string): string => (text.includes("\n") ? text : text.trim());

export const connectionOf = (value: Values): Connection => filled(ConnectionSchema, (key) => trimmed(value(key)));

/** The settings that differ from the stored ones, and the secrets that were typed. */
export async function updateOf({ id, connection }: DataSource, value: Values): Promise<UpdateDataSourceRequest> {
  const { kinds } = await queries.ensureQueryData(declarations);
  // Until the declarations have come the form has no fields, and changes nothing.
  const settings = kinds.find(({ kind }) => kind === value("kind"))?.settings;
  const request = filled(UpdateDataSourceRequestSchema, (key) => {
    const setting = settings?.find((setting) => setting.key === key);
    if (!setting || !connection) return undefined;
    if (setting.secret) return value(key) || undefined;
    return trimmed(value(key)) === textOf(connection, key) ? undefined : trimmed(value(key));
  });
  return { ...request, name: id };
}
