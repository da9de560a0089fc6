"""A volume with the files of an image, which the node pulls from a registry in this process."""

import hashlib
import http.server
import io
import json
import platform
import tarfile
import threading

import pytest

from harness import OUR_IP, case, pod

# The nodes access this registry without TLS.
REGISTRY = (OUR_IP, 5000)
MANIFEST = "application/vnd.oci.image.manifest.v1+json"


def digest(blob):
    return "sha256:" + hashlib.sha256(blob).hexdigest()


def image(content):
    """Returns the manifest and the blobs of an image with one file, by the last parts of their URLs."""
    archive, entry = io.BytesIO(), tarfile.TarInfo("data.json")
    entry.size = len(content)
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(entry, io.BytesIO(content))
    layer = archive.getvalue()
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    rootfs = {"type": "layers", "diff_ids": [digest(layer)]}
    config = json.dumps({"os": "linux", "architecture": architecture, "rootfs": rootfs}).encode()

    def describe(kind, blob):
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest(blob), "size": len(blob)}

    parts = {"config": describe("config.v1+json", config), "layers": [describe("layer.v1.tar", layer)]}
    manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, **parts}).encode()
    return {"1": manifest} | {digest(blob): blob for blob in [manifest, config, layer]}


class Registry(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        blob = self.server.blobs.get(self.path.rsplit("/", 1)[1], b"")
        self.send_response(200)
        self.send_header("Content-Type", MANIFEST if "/manifests/" in self.path else "application/octet-stream")
        self.send_header("Content-Length", str(len(blob)))
        self.send_header("Docker-Content-Digest", digest(blob))
        self.end_headers()
        return blob

    def do_GET(self):
        self.wfile.write(self.do_HEAD())


@pytest.fixture
def registry():
    with http.server.ThreadingHTTPServer(REGISTRY, Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@case("Image Volume")
def test_the_image_of_a_volume_is_pulled_for_each_pod(pods, nodes, registry):
    volume = {"name": "image", "image": {"reference": "{}:{}/data:1".format(*REGISTRY), "pullPolicy": "Always"}}
    mounts = {"volumeMounts": [{"name": "image", "mountPath": "/volume"}]}
    for name in ["first", "second"]:
        registry.blobs = image(name.encode())
        assert pods.run(pod(name, "cat /volume/data.json", mounts, volumes=[volume], nodeName=nodes[1])) == name
