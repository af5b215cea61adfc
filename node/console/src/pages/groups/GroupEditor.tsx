/** The editor of a replication group's spec, with dry run and apply. */
import type { ApplyGroupResponse } from "@api/group_pb";
import { PrecheckStatus } from "@api/project_pb";
import { useState, type ReactNode } from "react";
import { Link } from "wouter";
import { groups } from "../../api/clients";
import { parseGroupSpec } from "../../api/groupSpec";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Check, Field } from "../../ui/Fields";
import { Card, Fold } from "../../ui/Layout";
import { precheckRows } from "../report/findings";
import { FindingTable } from "../report/FindingTable";

function Outcome({ answer }: { answer: ApplyGroupResponse }): ReactNode {
  const open = answer.prechecks.filter(({ status }) => status !== PrecheckStatus.PASSED);
  return (
    <>
      {answer.group ? (
        <p className="notice good">
          {t("The spec is applied.")} <Link href={`/groups/${answer.group.id}`}>{answer.group.spec?.name}</Link>
        </p>
      ) : open.some(({ status }) => status === PrecheckStatus.FAILED) ? (
        <p className="notice bad">{t("A precheck failed. Nothing was changed.")}</p>
      ) : (
        <p className={open.length > 0 ? "notice warn" : "notice good"}>
          {t("The spec can be applied. Nothing was changed.")}
        </p>
      )}
      <ul>
        {answer.changes.map((change, at) => (
          <li key={at}>{change}</li>
        ))}
      </ul>
      <FindingTable rows={precheckRows(open)} />
    </>
  );
}

interface Props {
  title: string;
  yaml: string;
  /** Of an existing group, whose sites can be removed by force. */
  name?: string;
  /** A form that produces `yaml`. It is disabled while the user's own YAML differs. */
  children?: ReactNode;
}

export function GroupEditor({ title, yaml, name, children }: Props): ReactNode {
  // Until the user types, the text follows changes that others make.
  const [typed, setTyped] = useState<string>();
  const [force, setForce] = useState(false);
  const text = typed ?? yaml;
  const submit = async (dryRun: boolean): Promise<ApplyGroupResponse> => {
    const spec = parseGroupSpec(text);
    // The API would change that group, and remove its other sites.
    if (spec.name !== name && (await groups.listGroups({})).groups.some((group) => group.spec?.name === spec.name))
      throw new Error(t("A group named {0} exists already.", spec.name));
    const answer = await groups.applyGroup({ spec, dryRun, force });
    if (answer.group) setTyped(undefined);
    return answer;
  };
  const result = (answer: ApplyGroupResponse): ReactNode => <Outcome answer={answer} />;
  return (
    <Card title={title}>
      {children && <fieldset disabled={typed !== undefined}>{children}</fieldset>}
      <Fold title={t("Edit as YAML")} open={!children}>
        <Field
          label="YAML"
          hint={t(
            "Sites are data sources, in the order of their priority. A site that you leave out leaves the group.",
          )}
          lines={12}
          value={text}
          onChange={(edited) => setTyped(edited === yaml ? undefined : edited)}
        />
      </Fold>
      {name !== undefined && (
        <Check
          label={t("Remove sites at once, even if their last changes are lost")}
          checked={force}
          onChange={({ target }) => setForce(target.checked)}
        />
      )}
      <div className="actions">
        <Action label={t("Dry run")} run={() => submit(true)} result={result} />
        <Action
          primary={!force}
          label={t(name === undefined ? "Create the group" : "Apply the spec")}
          confirm={force ? name : undefined}
          run={() => submit(false)}
          result={result}
        />
      </div>
    </Card>
  );
}
