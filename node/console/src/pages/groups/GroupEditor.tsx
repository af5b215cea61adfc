/** The YAML editor of a replication group's spec, with dry run and apply. */
import type { ApplyGroupResponse } from "@api/group_pb";
import { PrecheckStatus } from "@api/project_pb";
import { useState, type ReactNode } from "react";
import { Link } from "wouter";
import { groups } from "../../api/clients";
import { parseGroupSpec } from "../../api/groupSpec";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Check, Field } from "../../ui/Fields";
import { Card } from "../../ui/Layout";
import { PrecheckTable } from "../project/Prechecks";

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
        <p className="notice good">{t("The spec can be applied. Nothing was changed.")}</p>
      )}
      <ul>
        {answer.changes.map((change, at) => (
          <li key={at}>{change}</li>
        ))}
      </ul>
      {open.length > 0 && <PrecheckTable items={open} />}
    </>
  );
}

/** Checks and applies a group's YAML. `name` is that of an existing group, whose sites can be removed by force. */
export function GroupEditor({ title, yaml, name }: { title: string; yaml: string; name?: string }): ReactNode {
  // Until the user types, the text follows changes that others make.
  const [typed, setTyped] = useState<string>();
  const [force, setForce] = useState(false);
  const text = typed ?? yaml;
  const submit = async (dryRun: boolean): Promise<ApplyGroupResponse> => {
    const answer = await groups.applyGroup({ spec: parseGroupSpec(text), dryRun, force });
    if (answer.group) setTyped(undefined);
    return answer;
  };
  const result = (answer: ApplyGroupResponse): ReactNode => <Outcome answer={answer} />;
  return (
    <Card title={title}>
      <Field
        label="YAML"
        hint={t("Sites are data sources, in the order of their priority. A site that you leave out leaves the group.")}
        lines={12}
        value={text}
        onChange={setTyped}
      />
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
          primary
          label={t("Apply the spec")}
          confirm={force ? name : undefined}
          run={() => submit(false)}
          result={result}
        />
      </div>
    </Card>
  );
}
