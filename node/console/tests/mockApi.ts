/** Answers the console's API calls in the browser, for states that a real node does not hold on request. */
import { AccessService, Role } from "@api/access_pb";
import { create, toBinary, type DescMethod, type MessageInitShape } from "@bufbuild/protobuf";
import type { Page } from "@playwright/test";

const MESSAGE = 0;
const TRAILERS = 0x80;

function frame(kind: number, payload: Uint8Array) {
  const header = Buffer.from([kind, 0, 0, 0, 0]);
  header.writeUInt32BE(payload.length, 1);
  return Buffer.concat([header, payload]);
}

/** Answers each call of a method with the messages that `reply` returns. */
export async function answer<M extends DescMethod>(
  page: Page,
  method: M,
  reply: () => MessageInitShape<M["output"]>[] | Promise<MessageInitShape<M["output"]>[]>,
) {
  await page.route(`**/${method.parent.typeName}/${method.name}`, async (route) => {
    const messages = (await reply()).map((fields) => toBinary(method.output, create(method.output, fields)));
    const frames = [...messages.map((bytes) => frame(MESSAGE, bytes)), frame(TRAILERS, Buffer.from("grpc-status: 0"))];
    await route.fulfill({ contentType: "application/grpc-web+proto", body: Buffer.concat(frames) });
  });
}

/** Logs a user in, and answers every other call with an empty message. Later answers take precedence. */
export async function mockApi(page: Page) {
  const body = Buffer.concat([frame(MESSAGE, new Uint8Array()), frame(TRAILERS, Buffer.from("grpc-status: 0"))]);
  await page.route("**/oms.v1.*/*", (route) => route.fulfill({ contentType: "application/grpc-web+proto", body }));
  await answer(page, AccessService.method.getIdentity, () => [{ name: "ann", role: Role.ROOT }]);
}
