/** The project wizard's step that selects objects: by name, by wildcard rules, or from an object list. */
import { ObjectKind } from "@api/project_pb";
import { MatchRulesSchema, type ProjectSpec } from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import { useState, type ReactNode } from "react";
import { projects } from "../../api/clients";
import { collect } from "../../api/queries";
import { decode } from "../../object-list/csv";
import { DownloadList } from "../../object-list/DownloadList";
import { readObjectList, type ListedObject } from "../../object-list/objectList";
import { destinationName, objectName } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Check, Field, FileField } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Table } from "../../ui/Table";
import type { Draft } from "./draft";
import { ObjectTree } from "./ObjectTree";
import { hasSelection } from "./selection";

async function selectedObjects(spec: ProjectSpec): Promise<ListedObject[]> {
  const items = await collect(projects.previewProject({ spec }));
  return items
    .flatMap(({ object }) => object ?? [])
    .filter(({ kind }) => [ObjectKind.TABLE, ObjectKind.VIEW].includes(kind));
}

function Rules({ spec, edit }: Draft): ReactNode {
  const field = (list: "include" | "exclude", label: string, hint: string): ReactNode => (
    <Field
      label={label}
      hint={hint}
      lines={8}
      defaultValue={spec.rules?.[list].join("\n")}
      onChange={(text) =>
        edit(
          ({ rules }) =>
            rules &&
            (rules[list] = text
              .split("\n")
              .map((line) => line.trim())
              .filter(Boolean)),
        )
      }
    />
  );
  const matches = (objects: ListedObject[]): ReactNode => (
    <Table
      searchable
      rows={objects}
      id={objectName}
      empty={t("Nothing matches.")}
      columns={[
        [t("Source"), objectName],
        [t("Destination"), destinationName],
      ]}
    />
  );
  return (
    <Card
      title={t("What moves from {0}", spec.source)}
      actions={
        hasSelection(spec) && (
          <Action label={t("Show the matches")} run={() => selectedObjects(spec)} result={matches} />
        )
      }
    >
      <div className="columns">
        {field("include", t("Include"), t("One rule per line, such as shop.* or shop.orders=sales.orders."))}
        {field("exclude", t("Exclude"), t("* matches any characters, ? one, and [a-z] one of a set."))}
      </div>
    </Card>
  );
}

export function SelectObjects({ spec, edit }: Draft): ReactNode {
  const [file, setFile] = useState<File>();
  // An import replaces what was typed.
  const [imports, setImports] = useState(0);
  // A spec has names or rules. The other kind waits here, in case the user switches back.
  const [other, setOther] = useState<Partial<ProjectSpec>>({});
  const toggle = (): void => {
    setOther(spec);
    edit((next) => {
      next.databases = spec.rules ? (other.databases ?? []) : [];
      next.rules = spec.rules ? undefined : (other.rules ?? create(MatchRulesSchema));
    });
  };
  const importList = async (): Promise<void> => {
    const selection = readObjectList(file ? decode(new Uint8Array(await file.arrayBuffer())) : "");
    edit((spec) => Object.assign(spec, selection));
    setImports(imports + 1);
  };
  return (
    <>
      <div className="heading">
        <Check label={t("Select by wildcard rules")} checked={Boolean(spec.rules)} onChange={toggle} />
        <div className="actions">
          <Action label={t("Import a list")} run={importList}>
            <FileField
              required
              label={t("CSV file")}
              hint={t("It replaces the selection, and needs the columns source_database and source_table.")}
              onChange={setFile}
            />
          </Action>
          {hasSelection(spec) && <DownloadList spec={spec} load={() => selectedObjects(spec)} />}
        </div>
      </div>
      {spec.rules ? <Rules key={imports} spec={spec} edit={edit} /> : <ObjectTree spec={spec} edit={edit} />}
    </>
  );
}
