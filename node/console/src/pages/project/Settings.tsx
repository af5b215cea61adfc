/** Shows and edits a project's options, and lists its repairs and skips. */
import { InterventionKind, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { specYaml } from "../../api/specYaml";
import { time } from "../../text/format";
import { label } from "../../text/labels";
import { t } from "../../text/translate";
import { Code } from "../../ui/Code";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { SpecSettings } from "../../ui/SpecSettings";
import { Table } from "../../ui/Table";

export function Settings({ project }: { project: Project }): ReactNode {
  const described = usePolled(["settings", project.id], () => projects.describeSettings({ project: project.id }));
  return (
    <>
      <Card title={t("Options")}>
        <Loaded from={described}>
          {({ settings }) => (
            <SpecSettings
              exists
              settings={settings}
              change={(setting) => projects.setProject({ project: project.id, settings: [setting] })}
              result={({ changes: [change] }) => (
                <p role="status">
                  {change
                    ? t("{0} is changed, and takes effect {1}.", change.key, change.effect)
                    : t("It had this value already.")}
                </p>
              )}
            />
          )}
        </Loaded>
      </Card>
      <Card title={t("The project as YAML")}>{project.spec && <Code text={specYaml(project.spec)} />}</Card>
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
