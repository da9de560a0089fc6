"""CertificateSigningRequests: their verbs, the rights on signers, and the certificates of the cluster's own signer."""
import base64
import json
import os
import ssl
import subprocess
from pathlib import Path

import pytest

from harness import case, refused
from rest_verbs import check_discovery, check_verbs

VERSION = "certificates.k8s.io/v1"
PLURAL = "certificatesigningrequests"
CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
EC = "ec -pkeyopt ec_paramgen_curve:P-256"
APPROVED = {"type": "Approved", "status": "True"}


def encode(text):
    return base64.b64encode(text.encode()).decode()


def types(request):
    return [condition["type"] for condition in request.get("status", {}).get("conditions", [])]


@pytest.fixture
def requests(api, ns):
    resource = api(VERSION, PLURAL)
    yield resource
    resource.delete_collection(labelSelector=f"test={ns}")


@pytest.fixture
def openssl(tmp_path):
    def run(args):
        return subprocess.run(["openssl", *args.split()], cwd=tmp_path, capture_output=True, text=True, check=True).stdout

    return run


@pytest.fixture
def manifest(ns, openssl):
    """A function that makes a request with the name of `ns`, and leaves its key in the file `key`."""

    def make(subject="/CN=anna", key=EC, **spec):
        pem = openssl(f"req -new -noenc -keyout key -newkey {key} -subj {subject}")
        spec = {"request": encode(pem), "signerName": CLIENT_SIGNER, "usages": ["client auth"], **spec}
        return {"metadata": {"name": ns, "labels": {"test": ns}}, "spec": spec}

    return make


def sampan(*args, config=None):
    environment = os.environ | ({"SAMPAN_CONFIG": str(config)} if config else {})
    return subprocess.run([os.environ["SAMPAN"], *args], env=environment, capture_output=True, text=True)


def with_credentials(source, target, certificate, key):
    """Copies a config, with another certificate and key."""
    values = {"client-certificate-data": certificate, "client-key-data": encode(key)}
    lines = []
    for line in Path(source).read_text().splitlines():
        field = line.split(":")[0]
        lines.append(f"{field}: {values[field.strip()]}" if field.strip() in values else line)
    target.touch(0o600)
    target.write_text("\n".join(lines))
    return target


@case("CertificateSigningRequest API")
def test_requests_support_all_verbs(api, ns, requests, manifest, openssl):
    check_discovery(api, VERSION, PLURAL, ["approval", "status"])
    signer = f"example.com/{ns}"
    spec = manifest(signerName=signer, expirationSeconds=3600, usages=["digital signature", "server auth"])["spec"]
    certificate = encode(openssl("req -x509 -key key -subj /CN=example.com"))

    def check_subresources(name):
        assert len(requests.list(fieldSelector=f"spec.signerName={signer}")["items"]) == 3
        for sub in ("approval", "status"):
            got = requests.get(name, sub)
            assert (got["kind"], got["spec"]["expirationSeconds"]) == ("CertificateSigningRequest", 3600)
        status = {"conditions": [{"type": "Seen", "status": "True", "reason": "Test"}]}
        patched = requests.patch(name, {"metadata": {"annotations": {"approval": "patched"}}, "status": status}, "approval")
        assert (types(patched), patched["metadata"]["annotations"]["approval"]) == (["Seen"], "patched")
        updated = requests.update(name, lambda body: body["status"]["conditions"].append(APPROVED), "approval")
        assert types(updated) == ["Seen", "Approved"]
        patch = {"metadata": {"annotations": {"status": "patched"}}, "status": {"certificate": certificate}}
        patched = requests.patch(name, patch, "status")
        assert (patched["status"]["certificate"], patched["metadata"]["annotations"]["status"]) == (certificate, "patched")
        updated = requests.update(name, lambda body: body["status"]["conditions"].append({"type": "Done", "status": "True"}), "status")
        assert types(updated) == ["Seen", "Approved", "Done"]

    manifests = [{"metadata": {"generateName": "example-"}, "spec": spec} for _ in range(3)]
    check_verbs(requests, requests, manifests, ns, check_subresources)


@pytest.mark.parametrize("key", [EC, "rsa:2048", "ed25519"])
def test_an_approved_certificate_is_its_user_over_rest_and_grpc(ns, requests, manifest, kubectl, openssl, tmp_path, key):
    requests.create(manifest(f"/CN=anna/O=a/O=b/O={ns}", key, expirationSeconds=3600))
    kubectl("certificate", "approve", ns)
    certificate = requests.until(ns, lambda body: body["status"]["certificate"])["status"]["certificate"]
    assert kubectl("get", "csr", ns, "--no-headers").stdout.split()[2:] == [CLIENT_SIGNER, "admin", "60m", "Approved,Issued"]
    (tmp_path / "certificate").write_bytes(base64.b64decode(certificate))
    dates = openssl("x509 -in certificate -noout -dates").splitlines()
    start, end = (ssl.cert_time_to_seconds(line.split("=")[1]) for line in dates)
    assert end - start == 3600 + 300
    assert "SSL server : No" in openssl("x509 -in certificate -noout -purpose")

    kubectl("create", "rolebinding", "readers", "--clusterrole=view", f"--group={ns}")
    credentials = certificate, (tmp_path / "key").read_text()
    rest = f"--kubeconfig={with_credentials(os.environ['KUBECONFIG'], tmp_path / 'kubeconfig', *credentials)}"
    user = json.loads(kubectl(rest, "auth", "whoami", "-ojson").stdout)["status"]["userInfo"]
    assert (user["username"], user["groups"]) == ("anna", ["a", "b", ns, "system:authenticated"])
    config = with_credentials(os.environ["SAMPAN_CONFIG"], tmp_path / "config", *credentials)
    assert "default" in sampan("get", "serviceaccounts", "-n", ns, config=config).stdout
    assert 'User "anna" cannot list' in sampan("get", "secrets", "-n", ns, config=config).stderr
    assert "approved for a limited time" in sampan("certificate", "renew", config=config).stderr


@pytest.mark.parametrize("subject", ["/CN=a/O=b/O=system:masters", "/CN=a/O=system:nodes", "/CN=system:node:node-1", "/CN=system:server:a"])
def test_the_names_of_the_cluster_are_refused(requests, manifest, subject):
    with refused(403) as status:
        requests.create(manifest(subject))
    assert "is not allowed" in status["message"]


@pytest.mark.parametrize(
    "fields, message",
    [
        ({"usages": ["client auth", "server auth"]}, "invalid usage"),
        ({"usages": ["digital signature"]}, "missing required usage"),
        ({"subject": "/O=a"}, "one common name"),
        ({"subject": "/CN=a/CN=b"}, "one common name"),
        ({"subject": "/CN=a -addext subjectAltName=DNS:node-1"}, "alternative names"),
        ({"key": "ec -pkeyopt ec_paramgen_curve:P-521"}, "not supported"),
    ],
)
def test_a_request_for_more_than_a_client_fails(ns, requests, manifest, fields, message):
    requests.create(manifest(**fields))
    assert sampan("certificate", "approve", ns).stdout.endswith(" approved\n")
    status = requests.until(ns, lambda body: types(body) == ["Approved", "Failed"])["status"]
    assert message in status["conditions"][1]["message"] and "certificate" not in status


@pytest.mark.parametrize(
    "field, value",
    [("request", encode("text")), ("signerName", "no-domain"), ("usages", []), ("usages", ["a"]), ("expirationSeconds", 599)],
)
def test_an_invalid_spec_is_refused(requests, manifest, field, value):
    with refused(422) as status:
        requests.create(manifest(**{field: value}))
    assert status["details"]["causes"][0]["field"].startswith(f"spec.{field}")


def test_a_request_with_a_wrong_signature_is_refused(requests, manifest, openssl, tmp_path):
    body = manifest()
    openssl("req -new -key key -subj /CN=anna -outform DER -out request")
    (tmp_path / "request").write_bytes((tmp_path / "request").read_bytes().replace(b"anna", b"otto"))
    body["spec"]["request"] = encode(openssl("req -inform DER -in request"))
    with refused(422) as status:
        requests.create(body)
    assert "signature" in status["message"]


def test_only_the_approval_decides_and_only_once(ns, requests, manifest, kubectl):
    claimed = {"username": "other", "groups": ["other"], "uid": "1", "extra": {"a": ["b"]}}
    created = requests.create(manifest(**claimed) | {"status": {"conditions": [APPROVED]}})
    assert [created["spec"].get(field) for field in claimed] == ["admin", ["system:masters", "system:authenticated"], None, None]
    assert requests.patch(ns, {"spec": claimed})["spec"] == created["spec"]
    for sub in (None, "status"):
        assert types(requests.patch(ns, {"status": {"conditions": [APPROVED]}}, sub)) == []
    with refused(422):
        requests.patch(ns, {"spec": {"request": manifest("/CN=otto")["spec"]["request"]}})
    kubectl("certificate", "deny", ns)
    assert "mutually exclusive" in sampan("certificate", "approve", ns).stderr
    with refused(422):
        requests.patch(ns, {"status": {"conditions": [APPROVED]}}, "approval")
    assert types(requests.get(ns)) == ["Denied"]


@pytest.mark.parametrize("sub, verb, condition", [("approval", "approve", "Approved"), ("status", "sign", "Failed")])
def test_approving_and_signing_need_the_right_on_the_signer(api, ns, requests, manifest, sub, verb, condition):
    requests.create(manifest(signerName="example.com/one"))
    roles, bindings = (api("rbac.authorization.k8s.io/v1", plural) for plural in ("clusterroles", "clusterrolebindings"))
    roles.create({"metadata": {"name": ns}})
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": ns}
    bindings.create({"metadata": {"name": ns}, "roleRef": reference, "subjects": [{"kind": "User", "name": ns}]})

    def code_with(resource, signer):
        rules = [{"verbs": ["patch"], "resources": [resource]}, {"verbs": [verb], "resources": ["signers"], "resourceNames": [signer]}]
        roles.patch(ns, {"rules": [rule | {"apiGroups": ["certificates.k8s.io"]} for rule in rules]})
        headers = {"Impersonate-User": ns, "Content-Type": "application/merge-patch+json"}
        patch = {"status": {"conditions": [{"type": condition, "status": "True"}]}}
        return api.request("PATCH", f"{requests.path}/{ns}/{sub}", patch, headers, dryRun="All").status

    assert code_with(PLURAL, "example.com/one") == 403
    signers = {"example.com/two": 403, "example.org/*": 403, "example.com/one": 200, "example.com/*": 200}
    assert {signer: code_with(f"{PLURAL}/{sub}", signer) for signer in signers} == signers
    bindings.delete(ns)
    roles.delete(ns)
