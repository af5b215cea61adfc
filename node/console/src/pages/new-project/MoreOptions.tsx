/** The project wizard's generic form for spec keys that have no dedicated field. */
import { ProjectSpecSchema, type ProjectSpec } from "@api/spec_pb";
import { toJsonString } from "@bufbuild/protobuf";
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { projects } from "../../api/clients";
import { t } from "../../text/translate";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { SpecSettings } from "../../ui/SpecSettings";
import type { Draft } from "./draft";

/** The keys and sections that the wizard has fields for, or that replace its earlier steps. */
const ELSEWHERE = new Set([
  ...["name", "source", "destination", "steps", "rules", "reverse_of", "alert_level", "hbase"],
  ...["one_writer_per_row", "whole_row_conflicts"],
  ...["kafka.format", "kafka.topic", "kafka.compression", "rocketmq.format", "rocketmq.topic"],
  ...["schema.lossy", "schema.postpone_indexes", "schema.omit_foreign_keys"],
  ...["full.concurrency", "full.on_existing_rows", "full.max_rows_per_second"],
  ...["incremental.ddl", "incremental.on_table_error"],
]);

function isOffered({ steps, kafka, rocketmq }: ProjectSpec, key: string): boolean {
  const section = key.split(".")[0] ?? "";
  const applies: Record<string, boolean | undefined> = {
    schema: steps?.schema && !kafka && !rocketmq,
    full: steps?.full,
    incremental: steps?.incremental,
    verify: steps?.verification,
  };
  return !ELSEWHERE.has(key) && !ELSEWHERE.has(section) && applies[section] !== false;
}

/** The other keys of a spec. The node checks the type of a value here, and the whole spec at the review. */
export function MoreOptions({ spec, edit }: Draft): ReactNode {
  const draft = { ...spec, databases: [] };
  const described = useQuery({
    queryKey: ["draft settings", toJsonString(ProjectSpecSchema, draft)],
    queryFn: () => projects.describeSettings({ draft }),
    placeholderData: keepPreviousData,
    gcTime: 0,
  });
  const change = async (change: { key: string; value: string }): Promise<void> => {
    const changed = (await projects.describeSettings({ draft, change })).draft;
    const field = ProjectSpecSchema.fields.find(({ name }) => name === change.key.split(".")[0]);
    const name = field?.localName as keyof ProjectSpec;
    edit((spec) => Object.assign(spec, { [name]: changed?.[name] }));
  };
  return (
    <Card title={t("More options")}>
      <Loaded from={described}>
        {({ settings }) => (
          <SpecSettings settings={settings.filter(({ key }) => isOffered(spec, key))} change={change} />
        )}
      </Loaded>
    </Card>
  );
}
