// Uses a cluster through @kubernetes/client-node: writes and patches with an informer beside them, logs, and exec.
import assert from "node:assert/strict";
import { EventEmitter, on, once } from "node:events";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import * as k8s from "@kubernetes/client-node";

setTimeout(() => assert.fail("the test has timed out"), 60_000);

const config = new k8s.KubeConfig();
config.loadFromDefault();
const api = config.makeApiClient(k8s.CoreV1Api);
const namespace = "default";
const labelSelector = "client=node";
const metadata = (name) => ({ name, namespace, labels: { client: "node" } });

/** Starts an informer, and returns an iterator of its calls as [verb, object]. */
async function inform(plural, list) {
  const informer = k8s.makeInformer(config, `/api/v1/namespaces/${namespace}/${plural}`, list, labelSelector);
  const calls = new EventEmitter();
  for (const verb of ["add", "update", "delete"]) {
    informer.on(verb, (object) => calls.emit("call", verb, object));
  }
  informer.on("error", assert.ifError);
  const iterator = on(calls, "call");
  await informer.start();
  return iterator;
}

async function objects() {
  const name = "settings";
  const body = { metadata: metadata(name), data: { a: "1" } };
  const created = await api.createNamespacedConfigMap({ namespace, body });
  assert.ok(created.metadata.creationTimestamp instanceof Date);
  await assert.rejects(api.createNamespacedConfigMap({ namespace, body }), { code: 409 });
  const calls = await inform("configmaps", () => api.listNamespacedConfigMap({ namespace, labelSelector }));
  const expectCall = async (verb, data) => {
    const [called, object] = (await calls.next()).value;
    assert.deepEqual([called, object.data], [verb, data]);
  };
  await expectCall("add", { a: "1" });

  created.data.a = "2";
  await api.replaceNamespacedConfigMap({ namespace, name, body: created });
  await assert.rejects(api.replaceNamespacedConfigMap({ namespace, name, body: created }), { code: 409 });
  await expectCall("update", { a: "2" });
  for (const [strategy, body, data] of [
    [k8s.PatchStrategy.JsonPatch, [{ op: "add", path: "/data/b", value: "3" }], { a: "2", b: "3" }],
    [k8s.PatchStrategy.MergePatch, { data: { a: null } }, { b: "3" }],
    [k8s.PatchStrategy.StrategicMergePatch, { data: { b: "4" } }, { b: "4" }],
  ]) {
    await api.patchNamespacedConfigMap({ namespace, name, body }, k8s.setHeaderOptions("Content-Type", strategy));
    await expectCall("update", data);
  }
  // This client finds the path of a kind by discovery.
  const generic = k8s.KubernetesObjectApi.makeApiClient(config);
  const applied = { apiVersion: "v1", kind: "ConfigMap", metadata: metadata(name), data: { c: "5" } };
  await generic.patch(applied, undefined, undefined, "test", true, k8s.PatchStrategy.ServerSideApply);
  await expectCall("update", { b: "4", c: "5" });
  const read = await api.readNamespacedConfigMap({ namespace, name });
  assert.ok(read.metadata.managedFields.some((entry) => entry.manager === "test" && entry.operation === "Apply"));

  await api.deleteNamespacedConfigMap({ namespace, name });
  await expectCall("delete", { b: "4", c: "5" });
  await assert.rejects(api.readNamespacedConfigMap({ namespace, name }), { code: 404 });
}

async function containers() {
  const name = "shell";
  const calls = await inform("pods", () => api.listNamespacedPod({ namespace, labelSelector }));
  const container = { name, image: "busybox:1", command: ["sh", "-c", "echo started; exec sleep 600"] };
  const spec = { containers: [container], terminationGracePeriodSeconds: 0 };
  await api.createNamespacedPod({ namespace, body: { metadata: metadata(name), spec } });
  for await (const [, pod] of calls) {
    if (pod.status?.phase === "Running") break;
  }
  const log = new PassThrough();
  await new k8s.Log(config).log(namespace, name, name, log, { follow: true });
  assert.equal(String(await once(log, "data")), "started\n");
  assert.equal(await api.readNamespacedPodLog({ namespace, name, tailLines: 1 }), "started\n");

  const [stdin, stdout, stderr] = [new PassThrough(), new PassThrough(), new PassThrough()];
  const command = ["sh", "-c", "cat; echo warning >&2; exit 3"];
  const status = await new Promise((resolve, reject) => {
    const started = new k8s.Exec(config).exec(namespace, name, name, command, stdout, stderr, stdin, false, resolve);
    started.then(() => stdin.end("input"), reject);
  });
  assert.deepEqual(status.details.causes, [{ reason: "ExitCode", message: "3" }]);
  assert.deepEqual([await text(stdout), await text(stderr)], ["input", "warning\n"]);
}

await objects();
await containers();
process.stdout.write("done\n", () => process.exit(0));
