/** Display labels of the API's enum values, by their names in the `.proto` files. */
import { t, type Text } from "./translate";

export type Tone = "good" | "busy" | "warn" | "bad" | "plain";
/** A generated enum, which maps numbers to names. */
export type Names = Record<number, string>;

const LABELS: Record<string, [Text, Tone?]> = {
  POLLING: ["Polling", "plain"],
  UNSPECIFIED: ["Default"],
  INIT: ["Not started"],
  RUNNING: ["Running", "busy"],
  SUSPEND: ["Paused", "warn"],
  FAILED: ["Failed", "bad"],
  FINISHED: ["Finished", "good"],
  RELEASING: ["Releasing", "busy"],
  RELEASED: ["Released"],
  RUNNING_MODIFYING: ["Adding objects", "busy"],
  RUNNING_MERGING: ["Merging objects", "busy"],
  // The step has caught up once, which says nothing about the present.
  MONITORING: ["Running", "busy"],
  HEALTHY: ["Healthy", "good"],
  BEHIND: ["Behind", "warn"],
  RETRYING: ["Retrying", "warn"],
  NEEDS_YOU: ["Needs you", "bad"],
  INACTIVE: ["Inactive"],
  SKIPPED: ["Skipped", "warn"],
  WAITING: ["Waiting"],
  NEEDS_USER: ["Needs you", "bad"],
  DONE: ["Done", "good"],
  CANCELLING: ["Cancelling", "warn"],
  CANCELED: ["Cancelled"],
  PASSED: ["Passed", "good"],
  WARNING: ["Warning", "warn"],
  BLOCKER: ["Blocker", "bad"],
  NOT_CHECKED: ["Not checked"],
  NOTE: ["Note"],
  READY: ["Ready"],
  COMPLETED: ["Completed", "good"],
  CONVERTED: ["Converted", "good"],
  REMOVED: ["Removed"],
  NOT_OBTAINED: ["Not readable", "bad"],
  NOT_SUPPORTED: ["Not supported", "bad"],
  SUCCEEDED: ["Succeeded", "good"],
  ASSIGNED: ["Assigned", "warn"],
  STOPPED: ["Stopped"],
  FIRING: ["Firing", "bad"],
  RESOLVED: ["Resolved", "good"],
  TRANSFER_PRECHECK: ["Precheck"],
  STRUCT_TRANSFER: ["Schema migration"],
  TRANSFER_INCR_LOG_PULL: ["Change capture"],
  FULL_TRANSFER: ["Full migration"],
  INDEX_TRANSFER: ["Indexes"],
  INCR_TRANSFER: ["Incremental synchronization"],
  FULL_VERIFIER: ["Verification"],
  TRANSFER_APP_SWITCH: ["Switchover"],
  PRECHECK: ["Precheck"],
  PREPARED: ["Verify under load"],
  WRITES_STOPPED: ["Stop writes at the source"],
  DRAINED: ["Apply the last changes"],
  VERIFIED: ["Verify at rest"],
  FORWARD_STOPPED: ["End synchronization"],
  OBJECTS: ["Create the remaining objects"],
  WAY_BACK: ["Start reverse synchronization"],
  SOURCE: ["Source"],
  DESTINATION: ["Destination"],
  BOTH: ["Both"],
  NETWORK: ["Network"],
  NONE: ["None"],
  DATABASE: ["Database"],
  TABLE: ["Table"],
  INDEX: ["Index"],
  FOREIGN_KEY: ["Foreign key"],
  VIEW: ["View"],
  CHECK: ["Check"],
  TRIGGER: ["Trigger"],
  EXACT: ["Exact", "good"],
  EQUIVALENT: ["Equivalent"],
  LOSSY: ["Lossy", "warn"],
  NOT_MOVED: ["Not moved", "warn"],
  SOURCE_ONLY: ["Only at the source", "bad"],
  DESTINATION_ONLY: ["Only at the destination", "bad"],
  MISMATCHED: ["Different", "bad"],
  ACTIVE: ["Active"],
  JOINING: ["Joining", "busy"],
  LEAVING: ["Leaving", "warn"],
  CORDONED: ["Cordoned", "warn"],
  DRAINING: ["Draining", "warn"],
  LEADER: ["Leader", "busy"],
  VOTER: ["Voter"],
  LEARNER: ["Learner"],
  OUTSIDE: ["No member"],
  ONLINE: ["Online", "good"],
  DOWN: ["Down", "bad"],
  UNKNOWN: ["Unknown", "warn"],
  HIGH: ["High", "bad"],
  MEDIUM: ["Medium", "warn"],
  LOW: ["Low"],
  IGNORE: ["Ignore"],
  STOP: ["Stop"],
  ALLOW: ["Allow"],
  FOLLOW: ["Replicate"],
  COLUMNS: ["Replicate added and dropped columns (PostgreSQL)"],
  STABLE: ["Stable"],
  NORMAL: ["Normal"],
  FAST: ["Fast"],
  REPAIR: ["Repair"],
  RECOPY: ["Copy again"],
  REBUILD: ["Rebuild"],
  COPYING: ["Copying", "busy"],
  CATCHING_UP: ["Catching up", "busy"],
  PARKED: ["Parked", "bad"],
  INCOMPLETE: ["Incomplete", "bad"],
  PARK: ["Park the table"],
  DDL_APPLIED: ["The DDL is applied"],
  TRANSACTION_SKIPPED: ["Skip the transaction"],
  MOVE: ["Move"],
  DRAIN: ["Drain"],
  FAILOVER: ["Failover"],
  RELEASE: ["Release"],
  UPDATE: ["Update"],
  DISABLE: ["Off"],
  PREFER: ["If offered"],
  REQUIRE: ["Required"],
  VERIFY: ["Required, with a checked certificate"],
  MAIL: ["Mail"],
  TOKEN: ["Token"],
  CERTIFICATE: ["Client certificate"],
  LOGIN: ["Login"],
  INSERT: ["Insert"],
  DELETE: ["Delete"],
  ADD: ["Add"],
  REMOVE: ["Remove"],
  PENDING: ["Waiting"],
  ABORTED: ["Aborted"],
  INTEGRATING: ["Merging objects", "busy"],
};

const PRODUCTS: Record<string, string> = {
  MYSQL: "MySQL",
  MARIADB: "MariaDB",
  OCEANBASE: "OceanBase",
  POSTGRES: "PostgreSQL",
  TIDB: "TiDB",
  HBASE: "HBase",
  BINLOG: "Binlog Service",
  KAFKA: "Kafka",
  ROCKETMQ: "RocketMQ",
  WEBHOOK: "Webhook",
  ALERTMANAGER: "Alertmanager",
  DINGTALK: "DingTalk",
};

/** A value without a label, such as a role or a message format, is spelled as on the command line. */
export function label(names: Names, value: number): string {
  const name = names[value] ?? String(value);
  const known = LABELS[name];
  return known ? t(known[0]) : (PRODUCTS[name] ?? name.toLowerCase());
}

export function tone(names: Names, value: number): Tone {
  return LABELS[names[value] ?? ""]?.[1] ?? "plain";
}

/** The given values as the options of a select; without any, all but the unspecified one. */
export function choices(names: Names, values?: number[]): [string, string][] {
  return (
    values ??
    Object.keys(names)
      .map(Number)
      .filter((value) => value > 0)
  ).map((value) => [String(value), label(names, value)]);
}
