/** The form that adds and removes a project's labels. */
import type { Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { useOnce } from "../../api/queries";
import { items } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Check, Field } from "../../ui/Fields";

function LabelFields({ labels }: { labels: string[] }): ReactNode {
  const known = useOnce(["labels"], () => projects.listLabels({})).data?.labels ?? [];
  const others = known.map(({ name }) => name).filter((name) => !labels.includes(name));
  return (
    <>
      <Field name="add" label={t("Labels to add")} hint={t("Separated by commas. A project can have 5.")} autoFocus />
      {others.length > 0 && <p className="muted">{t("In use elsewhere: {0}", others.join(", "))}</p>}
      {labels.map((name) => (
        <Check key={name} name={`remove ${name}`} label={t("Remove the label {0}", name)} />
      ))}
    </>
  );
}

export function EditLabels({ project }: { project: Project }): ReactNode {
  const labels = project.spec?.labels ?? [];
  return (
    <Action
      label={t("Edit labels")}
      run={(value) =>
        projects.labelProject({
          project: project.id,
          add: items(value("add")),
          remove: labels.filter((name) => value(`remove ${name}`)),
        })
      }
    >
      <LabelFields labels={labels} />
    </Action>
  );
}
