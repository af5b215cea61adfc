/** Lists the source's DDL statements and takes the user's decisions about them. */
import { DdlDecision, DdlState, ProjectState, type DdlStatement, type Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { isInPanel } from "../../api/actions";
import { projects } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { time } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Code, script } from "../../ui/Code";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { EditStatements } from "./EditStatements";

async function newestFirst(project: string): Promise<DdlStatement[]> {
  const all: DdlStatement[] = [];
  let from = 0n;
  do {
    const page = await projects.listDdl({ project, from, limit: 1000 });
    all.push(...page.statements);
    from = page.next;
  } while (from > 0n);
  return all.reverse();
}

const DESTINATION_NOT_EMPTY = "OMS-IMPORT-0001";

function Statements({ project }: { project: Project }): ReactNode {
  const listed = usePolled(["ddl", project.id, project.state], () => newestFirst(project.id), 10_000);
  const decide = async (number: bigint, decision: DdlDecision, statements: string[] = []): Promise<void> => {
    await projects.decideDdl({ project: project.id, number, decision, statements });
    // Resuming after this error overwrites the destination's rows, which needs a confirmation of its own.
    if (project.state === ProjectState.FAILED && project.error?.code !== DESTINATION_NOT_EMPTY)
      await projects.resumeProject({ project: project.id });
  };
  return (
    <Loaded from={listed}>
      {(statements) => (
        <Table
          searchable
          rows={statements}
          id={(ddl) => `${ddl.number} ${ddl.statement}`}
          empty={t("No DDL so far.")}
          columns={[
            [
              t("State"),
              (ddl) => (
                <>
                  <Status of={DdlState} value={ddl.state} />
                  <small>{time(ddl.executedAtMs)}</small>
                </>
              ),
              "nowrap",
            ],
            [t("Source"), (ddl) => <Code text={ddl.statement} />],
            [
              t("Destination"),
              (ddl) => (
                <>
                  {ddl.steps.length > 0 && <Code text={script(ddl.steps)} />}
                  {[ddl.outcome, ...ddl.notes].map((line, at) => (
                    <small key={at}>{line}</small>
                  ))}
                </>
              ),
            ],
            [
              t("Actions"),
              (ddl) =>
                ddl.state === DdlState.WAITING && (
                  <>
                    <EditStatements
                      statements={ddl.steps}
                      save={(statements) => decide(ddl.number, DdlDecision.EDIT, statements)}
                    />
                    {!isInPanel(project, "skip-ddl") && (
                      <Action
                        label={t("Skip")}
                        confirm={project.spec?.name}
                        run={() => decide(ddl.number, DdlDecision.SKIP)}
                      >
                        <p>
                          {t(
                            "Nothing is executed, and the project goes on. What the destination then lacks is left out of synchronization.",
                          )}
                        </p>
                      </Action>
                    )}
                  </>
                ),
              "tools",
            ],
          ]}
        />
      )}
    </Loaded>
  );
}

export function Ddl({ project }: { project: Project }): ReactNode {
  return (
    <Card title={t("DDL of the source")}>
      <Statements project={project} />
    </Card>
  );
}
