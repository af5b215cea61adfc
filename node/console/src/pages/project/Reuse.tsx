/** Copies a project, or saves it as a template. */
import { ProjectState, type Project } from "@api/project_pb";
import { useState, type ReactNode } from "react";
import { useLocation } from "wouter";
import { projects } from "../../api/clients";
import { useOnce } from "../../api/queries";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Check, Field } from "../../ui/Fields";
import { Loaded } from "../../ui/Loaded";

/** The API replaces a template of the same name without asking. */
function TemplateName(): ReactNode {
  const [name, setName] = useState("");
  const listed = useOnce(["templates"], () => projects.listTemplates({}));
  return (
    <Loaded from={listed}>
      {({ templates }) => (
        <>
          <Field name="name" label={t("Name")} value={name} onChange={setName} maxLength={64} isRequired autoFocus />
          {templates.some((template) => template.name === name.trim()) && (
            <Check required label={t("Replace the template of this name")} />
          )}
        </>
      )}
    </Loaded>
  );
}

/** The ways to make other projects from this one. */
export function Reuse({ project }: { project: Project }): ReactNode {
  const [, go] = useLocation();
  return (
    <>
      <Action
        label={t("Make a copy")}
        run={async (value) => {
          const { id } = await projects.copyProject({ project: project.id, name: value("name").trim() });
          go(`/projects/${id}`);
        }}
      >
        <p>{t("The copy has the same data sources, tables and options. It is not started.")}</p>
        {project.state !== ProjectState.RELEASED && !project.spec?.kafka && !project.spec?.rocketmq && (
          <p className="notice warn">{t("Two projects cannot write the same tables, so release this one first.")}</p>
        )}
        <Field name="name" label={t("Project name")} maxLength={128} isRequired autoFocus />
      </Action>
      <Action
        needs="administer"
        label={t("Save as template")}
        run={(value) => projects.putTemplate({ project: project.id, name: value("name").trim() })}
      >
        <p>{t("A template keeps the steps and options, without data sources, tables and labels.")}</p>
        <TemplateName />
      </Action>
    </>
  );
}
