/** Lists and deletes project templates. */
import type { ReactNode } from "react";
import { useLocation } from "wouter";
import { projects } from "../api/clients";
import { usePolled } from "../api/queries";
import { specYaml } from "../api/specYaml";
import { time } from "../text/format";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { Code } from "../ui/Code";
import { Card, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Table } from "../ui/Table";
import { startDraft } from "./new-project/draft";

export default function Templates(): ReactNode {
  const [, go] = useLocation();
  const listed = usePolled(["templates"], () => projects.listTemplates({}));
  return (
    <Page title={t("Templates")}>
      <Card title={t("Steps and options for new projects")}>
        <Loaded from={listed}>
          {({ templates }) => (
            <Table
              searchable
              rows={templates}
              id={({ name }) => name}
              empty={t("No templates. An administrator saves one on a project's page.")}
              columns={[
                [t("Name"), ({ name }) => <b>{name}</b>],
                [
                  t("Options"),
                  ({ spec }) => (
                    <details>
                      <summary>YAML</summary>
                      {spec && <Code text={specYaml(spec)} />}
                    </details>
                  ),
                ],
                [t("Saved at"), ({ updatedAtMs }) => time(updatedAtMs)],
                [
                  t("Actions"),
                  ({ name, spec }) => (
                    <>
                      {spec && (
                        <Action
                          label={t("New project")}
                          run={async () => {
                            startDraft(spec);
                            go("/new/ends");
                          }}
                        />
                      )}
                      <Action
                        needs="administer"
                        label={t("Delete")}
                        confirm={name}
                        run={() => projects.deleteTemplate({ name })}
                      >
                        <p>{t("Projects that were made from it stay as they are.")}</p>
                      </Action>
                    </>
                  ),
                  "tools",
                ],
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
