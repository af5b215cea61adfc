import { InterventionKind, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { specYaml } from "../../api/specYaml";
import { time } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code } from "../../ui/Code";
import { Field } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { Table } from "../../ui/Table";

export function Settings({ project }: { project: Project }): ReactNode {
  const change = (
    <Action
      label={t("Change a setting")}
      run={(value) =>
        projects.setProject({
          project: project.id,
          settings: [{ key: value("key").trim(), value: value("value").trim() }],
        })
      }
      result={({ changes }) =>
        changes.length ? (
          changes.map(({ key, after, effect }) => (
            <p key={key}>
              <code>
                {key}: {after}
              </code>{" "}
              {effect}
            </p>
          ))
        ) : (
          <p>{t("It had this value already.")}</p>
        )
      }
    >
      <Field
        name="key"
        label={t("Setting")}
        hint="full.max_rows_per_second, incremental.ddl, alert_level, …"
        isRequired
        autoFocus
      />
      <Field name="value" label={t("Value")} hint={t("Empty: the default.")} />
    </Action>
  );
  return (
    <>
      <Card title={t("The project as YAML")} actions={change}>
        {project.spec && <Code text={specYaml(project.spec)} />}
      </Card>
      <Card title={t("Repairs and skips")}>
        <Table
          rows={project.interventions.toReversed()}
          id={(_, at) => String(at)}
          empty={t("None")}
          columns={[
            [t("Time"), (done) => time(done.atMs), "nowrap"],
            [t("Kind"), (done) => label(InterventionKind, done.kind), "nowrap"],
            [t("Subject"), (done) => done.description, "wide"],
          ]}
        />
      </Card>
    </>
  );
}
