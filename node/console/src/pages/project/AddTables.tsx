/** Adds source tables to an existing project. */
import type { ChangedObject, ObjectName, Project } from "@api/project_pb";
import { ProjectSpecSchema, type ProjectSpec } from "@api/spec_pb";
import { clone, create } from "@bufbuild/protobuf";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { isInPanel } from "../../api/actions";
import { projects } from "../../api/clients";
import { objectKey, objectName } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Card } from "../../ui/Layout";
import { Table } from "../../ui/Table";
import { ObjectTree } from "../new-project/ObjectTree";

/** The source's objects that the project does not move, to choose from. */
export function AddTables({
  project,
  moved,
  close,
}: {
  project: Project;
  moved: ChangedObject[];
  close: () => void;
}): ReactNode {
  const [spec, setSpec] = useState(() => create(ProjectSpecSchema, { source: project.spec?.source }));
  const edit = (change: (spec: ProjectSpec) => void): void => {
    const next = clone(ProjectSpecSchema, spec);
    change(next);
    setSpec(next);
  };
  return (
    <>
      <ObjectTree spec={spec} edit={edit} hidden={new Set(moved.map(objectKey))} />
      <div className="actions">
        {spec.databases.length === 0 && <span className="muted">{t("First select at least one table.")}</span>}
        <Button onPress={close}>{t("Close")}</Button>
        {spec.databases.length > 0 && (
          <Action
            primary
            label={t("Add the selected tables")}
            run={() => projects.addObjects({ project: project.id, databases: spec.databases }).then(close)}
          />
        )}
      </div>
    </>
  );
}

/** The tables that were created at the source later and do not move. */
export function NewTables({ project, canAdd }: { project: Project; canAdd: boolean }): ReactNode {
  if (project.newTables.length === 0) return null;
  const add = (tables: ObjectName[]): Promise<Project> =>
    projects.addObjects({
      project: project.id,
      databases: [...new Set(tables.map(({ database }) => database))].map((name) => ({
        name,
        tables: tables.filter(({ database }) => database === name).map(({ table }) => ({ name: table })),
      })),
    });
  return (
    <Card
      title={t("New tables that are not replicated")}
      actions={
        canAdd &&
        !isInPanel(project, "add-table") &&
        project.newTables.length > 1 && <Action label={t("Add all")} run={() => add(project.newTables)} />
      }
    >
      <Table
        searchable
        rows={project.newTables}
        id={objectName}
        empty={null}
        columns={[
          [t("Table"), objectName],
          [t("Actions"), (table) => canAdd && <Action label={t("Add")} run={() => add([table])} />, "tools"],
        ]}
      />
    </Card>
  );
}
