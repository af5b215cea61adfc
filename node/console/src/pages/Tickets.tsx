/** Lists, retries and skips tickets, the records of long-running actions. */
import { TicketKind, TicketState } from "@api/operations_pb";
import type { ReactNode } from "react";
import { operations } from "../api/clients";
import { usePolled } from "../api/queries";
import { time } from "../text/format";
import { label } from "../text/labels";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { Card, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Status } from "../ui/Status";
import { Table } from "../ui/Table";

export function Tickets(): ReactNode {
  const tickets = usePolled(["tickets"], () => operations.listTickets({ all: true }));
  return (
    <Page title={t("Tickets")}>
      <Card title={t("Moves, drains, failovers and releases")}>
        <Loaded from={tickets}>
          {(data) => (
            <Table
              searchable
              rows={data.tickets}
              id={(ticket) => `${ticket.id} ${ticket.subject}`}
              empty={t("No tickets.")}
              columns={[
                [t("Kind"), (ticket) => `#${ticket.id} ${label(TicketKind, ticket.kind)}`, "nowrap"],
                [
                  t("Subject"),
                  (ticket) => (
                    <>
                      {ticket.subject}
                      <small>{ticket.user}</small>
                    </>
                  ),
                ],
                [t("State"), (ticket) => <Status of={TicketState} value={ticket.state} />],
                [
                  t("Steps"),
                  (ticket) =>
                    ticket.steps.map((step, at) => (
                      <div key={at}>
                        {step.name}: {label(TicketState, step.state)}
                        <small>{step.error}</small>
                      </div>
                    )),
                ],
                [t("Time"), (ticket) => time(ticket.createdAtMs), "nowrap"],
                [
                  t("Actions"),
                  ({ id, state, subject }) =>
                    state === TicketState.FAILED && (
                      <>
                        <Action
                          label={t("Retry")}
                          done={t("Ticket #{0} runs again.", id)}
                          run={() => operations.retryTicket({ id })}
                        />
                        <Action label={t("Skip")} confirm={subject} run={() => operations.skipTicket({ id })}>
                          <p>{t("The failed steps are given up. A release is forced.")}</p>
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
