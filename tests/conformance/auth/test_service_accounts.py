"""ServiceAccounts, their tokens, and the reviews of both."""
import base64
import json
import subprocess

import pytest

from harness import case, pod
from host_programs import PYTHON, host_pod

DIRECTORY = "/var/run/secrets/kubernetes.io/serviceaccount"
ISSUER = "https://kubernetes.default.svc.cluster.local"

# Prints the discovery document of the issuer in its argument, and the keys that the document names.
DISCOVER = f"""
import json, ssl, sys, urllib.request
context = ssl.create_default_context(cafile="{DIRECTORY}/ca.crt")
def get(url):
    request = urllib.request.Request(url, headers={{"Authorization": "Bearer " + open("{DIRECTORY}/token").read()}})
    return json.load(urllib.request.urlopen(request, context=context))
document = get(sys.argv[1] + "/.well-known/openid-configuration")
print(json.dumps([document, get(document["jwks_uri"])]))
"""

# The DER of a public key on P-256 up to its coordinates (RFC 5480).
P256_PREFIX = bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d03010703420004")


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


def review(api, token, **spec):
    return api("authentication.k8s.io/v1", "tokenreviews").create({"spec": {"token": token, **spec}})["status"]


def token_volume(audience):
    """Returns the fields of a container and the volumes for a token in /token/token."""
    source = {"serviceAccountToken": {"path": "token", "audience": audience, "expirationSeconds": 3600}}
    return {"volumeMounts": [{"name": "token", "mountPath": "/token"}]}, [{"name": "token", "projected": {"sources": [source]}}]


def verify(token, key, directory):
    """Checks the signature of a token with a JSON Web Key."""
    signed, signature = token.rsplit(".", 1)
    r, s = decode(signature)[:32].hex(), decode(signature)[32:].hex()
    (directory / "signature.conf").write_text(f"asn1=SEQUENCE:both\n[both]\nr=INTEGER:0x{r}\ns=INTEGER:0x{s}\n")
    (directory / "key").write_bytes(P256_PREFIX + decode(key["x"]) + decode(key["y"]))
    for command in ("asn1parse -genconf signature.conf -out signature", "dgst -sha256 -keyform DER -verify key -signature signature"):
        subprocess.run(["openssl", *command.split()], input=signed, text=True, cwd=directory, capture_output=True, check=True)


@case("OIDC Discovery (ServiceAccountIssuerDiscovery)")
def test_a_pod_discovers_the_key_of_its_token(ns, pods, tmp_path):
    container, volumes = token_volume("discovery")
    pods.start(host_pod("client", container=container, volumes=volumes))
    token = pods.exec("client", "cat /token/token")
    header, claims = (json.loads(decode(part)) for part in token.split(".")[:2])
    assert (claims["aud"], claims["sub"]) == (["discovery"], f"system:serviceaccount:{ns}:default")
    document, keys = json.loads(pods.exec("client", f"{PYTHON} -c '{DISCOVER}' {claims['iss']}"))
    assert document["issuer"] == claims["iss"]
    assert header["alg"] in document["id_token_signing_alg_values_supported"]
    (key,) = [key for key in keys["keys"] if key["kid"] == header["kid"]]
    verify(token, key, tmp_path)


@case("ServiceAccount, create and review token")
def test_a_requested_token_passes_its_review(api, ns):
    accounts = api("v1", "serviceaccounts", ns)
    uid = accounts.create({"metadata": {"name": "robot"}})["metadata"]["uid"]
    response = api.request("POST", f"{accounts.path}/robot/token", {"spec": {}})
    assert response.status == 201
    status = review(api, response.json()["status"]["token"])
    assert status["authenticated"] and not status.get("error")
    assert (status["user"]["username"], status["user"]["uid"]) == (f"system:serviceaccount:{ns}:robot", uid)


@case("RootCA ConfigMap test")
def test_the_authority_is_kept_in_each_namespace(api, ns):
    maps, name = api("v1", "configmaps", ns), "kube-root-ca.crt"
    first = maps.until(name, lambda body: "BEGIN CERTIFICATE" in body["data"]["ca.crt"])
    maps.delete(name, {"gracePeriodSeconds": 0})
    maps.until(name, lambda body: body["metadata"]["uid"] != first["metadata"]["uid"] and body["data"] == first["data"])
    maps.replace({"metadata": {"name": name}, "data": {"ca.crt": ""}})
    maps.until(name, lambda body: body["data"] == first["data"])


@case("Service Account Tokens Must AutoMount")
def test_a_pod_has_its_token_the_authority_and_its_namespace(api, ns, pods, nodes):
    api("v1", "serviceaccounts", ns).create({"metadata": {"name": "robot"}})
    started = pods.start(pod("reader", serviceAccountName="robot"))
    token, authority, namespace = (pods.exec("reader", f"cat {DIRECTORY}/{name}") for name in ("token", "ca.crt", "namespace"))
    assert authority == api("v1", "configmaps", ns).until("kube-root-ca.crt", lambda _: True)["data"]["ca.crt"]
    assert namespace == ns
    user = review(api, token)["user"]
    assert user["username"] == f"system:serviceaccount:{ns}:robot"
    assert {"system:authenticated", "system:serviceaccounts", f"system:serviceaccounts:{ns}"} <= set(user["groups"])
    extra = {key.removeprefix("authentication.kubernetes.io/"): value for key, (value,) in user["extra"].items()}
    assert extra.pop("credential-id").startswith("JTI=")
    node = api("v1", "nodes").get(started["spec"]["nodeName"])["metadata"]
    assert extra == {"pod-name": "reader", "pod-uid": started["metadata"]["uid"], "node-name": node["name"], "node-uid": node["uid"]}


@pytest.mark.parametrize("of_account", [None, True, False])
@pytest.mark.parametrize("of_pod", [None, True, False])
def test_the_pod_decides_about_its_token_before_the_account(api, ns, pods, of_account, of_pod):
    api("v1", "serviceaccounts", ns).create({"metadata": {"name": "robot"}, "automountServiceAccountToken": of_account})
    created = pods.create(pod("reader", serviceAccountName="robot", automountServiceAccountToken=of_pod), dryRun="All")
    mounts = [mount["mountPath"] for mount in created["spec"]["containers"][0].get("volumeMounts", [])]
    assert (DIRECTORY in mounts) == (of_account is not False if of_pod is None else of_pod)


@case("TokenRequestProjection should mount a projected volume with token using TokenRequest API.")
def test_a_projected_volume_has_a_token(api, ns, pods):
    container, volumes = token_volume("")
    pods.start(pod("reader", container=container, volumes=volumes))
    status = review(api, pods.exec("reader", "cat /token/token"))
    assert (status["user"]["username"], status["audiences"]) == (f"system:serviceaccount:{ns}:default", [ISSUER])


@case("ServiceAccount lifecycle test")
def test_a_watch_sees_the_life_of_an_account(api, ns):
    accounts, selector = api("v1", "serviceaccounts", ns), {"labelSelector": f"test={ns}"}
    created = accounts.create({"metadata": {"name": "robot", "labels": {"test": ns}}})
    assert accounts.get("robot")["metadata"]["uid"] == created["metadata"]["uid"]
    watch = accounts.watch(**selector)
    assert next(watch)[0] == "ADDED"
    assert accounts.patch("robot", {"automountServiceAccountToken": False}, kind="strategic")["automountServiceAccountToken"] is False
    assert next(watch)[0] == "MODIFIED"
    assert [item["automountServiceAccountToken"] for item in api("v1", "serviceaccounts").list(**selector)["items"]] == [False]
    accounts.delete_collection(**selector)
    assert next(watch)[0] == "DELETED"


@case("ServiceAccount, update a ServiceAccount")
def test_an_account_is_updated(api, ns):
    accounts = api("v1", "serviceaccounts", ns)
    assert accounts.create({"metadata": {"name": "robot"}, "automountServiceAccountToken": False})["automountServiceAccountToken"] is False
    accounts.update("robot", lambda body: body.update(automountServiceAccountToken=True))
    assert accounts.get("robot")["automountServiceAccountToken"] is True


@case("SubjectReview, API Operations")
@pytest.mark.parametrize("is_bound", [False, True])
def test_reviews_agree_with_an_impersonated_call(api, ns, kubectl, is_bound):
    uid = api("v1", "serviceaccounts", ns).create({"metadata": {"name": "robot"}})["metadata"]["uid"]
    if is_bound:
        kubectl("create", "rolebinding", "robot", "--clusterrole=view", f"--serviceaccount={ns}:robot")
    user, group = f"system:serviceaccount:{ns}:robot", f"system:serviceaccounts:{ns}"
    headers = {"Impersonate-User": user, "Impersonate-Group": group, "Impersonate-Uid": uid}
    assert api.request("GET", f"/api/v1/namespaces/{ns}/configmaps", headers=headers).status == (200 if is_bound else 403)
    action = {"verb": "list", "resource": "configmaps", "namespace": ns, "version": "v1"}
    spec = {"user": user, "groups": [group], "uid": uid, "resourceAttributes": action}
    version = "authorization.k8s.io/v1"
    for reviews in (api(version, "subjectaccessreviews"), api(version, "localsubjectaccessreviews", ns)):
        assert reviews.create({"spec": spec})["status"]["allowed"] is is_bound
