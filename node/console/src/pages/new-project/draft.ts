/** The project wizard's draft spec. It survives a reload of the tab. */
import {
  DdlSynchronization,
  IncrementalOptionsSchema,
  ProjectSpecSchema,
  StepsSchema,
  TableErrorPolicy,
  type ProjectSpec,
} from "@api/spec_pb";
import { clone, create, fromJsonString, toJsonString } from "@bufbuild/protobuf";
import { useState } from "react";

const KEY = "draft";

export interface Draft {
  spec: ProjectSpec;
  /** Gives `change` a copy to alter. */
  edit: (change: (spec: ProjectSpec) => void) => void;
}

/** Whether the project can follow DDL and copy a table again: it sends messages, or creates and fills the tables. */
const canRebuild = ({ steps, kafka, rocketmq, hbase }: ProjectSpec): boolean =>
  Boolean(steps?.incremental && !hbase && (kafka ?? rocketmq ?? (steps.schema && steps.full)));

/** Preselects `follow` and `park` where they apply, and the defaults of a spec elsewhere. */
function recommend(spec: ProjectSpec): ProjectSpec {
  const options = (spec.incremental ??= create(IncrementalOptionsSchema));
  options.ddl = canRebuild(spec) ? DdlSynchronization.FOLLOW : DdlSynchronization.UNSPECIFIED;
  options.onTableError = canRebuild(spec) ? TableErrorPolicy.PARK : TableErrorPolicy.UNSPECIFIED;
  return spec;
}

function load(): ProjectSpec {
  try {
    return fromJsonString(ProjectSpecSchema, sessionStorage.getItem(KEY) ?? "");
  } catch {
    const steps = { schema: true, full: true, incremental: true, verification: true };
    return recommend(create(ProjectSpecSchema, { steps }));
  }
}

export function useDraft(): Draft {
  const [spec, setSpec] = useState(load);
  const edit = (change: (spec: ProjectSpec) => void): void => {
    const next = clone(ProjectSpecSchema, spec);
    change(next);
    if (canRebuild(next) !== canRebuild(spec)) recommend(next);
    sessionStorage.setItem(KEY, toJsonString(ProjectSpecSchema, next));
    setSpec(next);
  };
  return { spec, edit };
}

/** Replaces the draft with a template's steps and options. */
export function startDraft(template: ProjectSpec): void {
  const spec = clone(ProjectSpecSchema, template);
  // To the API no step means all of them; the form shows each.
  if (!(spec.steps?.schema || spec.steps?.full || spec.steps?.incremental || spec.steps?.verification)) {
    const verification = !spec.kafka && !spec.rocketmq;
    spec.steps = create(StepsSchema, { schema: true, full: true, incremental: true, verification });
  }
  sessionStorage.setItem(KEY, toJsonString(ProjectSpecSchema, spec));
}

export function forgetDraft(): void {
  sessionStorage.removeItem(KEY);
}
