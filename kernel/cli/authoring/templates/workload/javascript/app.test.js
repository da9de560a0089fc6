import assert from "node:assert/strict";
import { test } from "node:test";
import { respond } from "./app.js";

test("only the root is found", async () => {
  assert.equal((await respond(new Request("http://localhost/"))).status, 200);
  const other = await respond(new Request("http://localhost/other"));
  assert.deepEqual([other.status, await other.text()], [404, "/other was not found\n"]);
});
