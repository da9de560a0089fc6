"""FlowSchemas and PriorityLevelConfigurations: their API, and the limits that they set."""
from concurrent.futures import ThreadPoolExecutor, as_completed

import pytest

from harness import TIMEOUT, case, eventually, refused
from rest_verbs import check_discovery, check_verbs

VERSION = "flowcontrol.apiserver.k8s.io/v1"
SCHEMAS, LEVELS = (VERSION, "flowschemas"), (VERSION, "prioritylevelconfigurations")
UIDS = ("X-Kubernetes-PF-FlowSchema-UID", "X-Kubernetes-PF-PriorityLevel-UID")
REJECT = {"type": "Reject"}


def level(name, shares=1, response=REJECT):
    limited = {"nominalConcurrencyShares": shares, "borrowingLimitPercent": 0, "limitResponse": response}
    return {"metadata": {"name": name}, "spec": {"type": "Limited", "limited": limited}}


def schema(name, level="global-default"):
    """Returns a schema for the discovery and the ConfigMaps of the user with its name."""
    rule = {
        "subjects": [{"kind": "User", "user": {"name": name}}],
        "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/apis/*"]}],
        "resourceRules": [{"verbs": ["*"], "apiGroups": [""], "resources": ["configmaps"], "namespaces": ["*"]}],
    }
    return {"metadata": {"name": name}, "spec": {"priorityLevelConfiguration": {"name": level}, "rules": [rule]}}


def get(api, user, path="/apis/apps/v1"):
    """Sends a request once: by default, urllib3 obeys Retry-After."""
    headers = {"Impersonate-User": user} if user else {}
    return api.client.rest_client.pool_manager.request("GET", api.url(path), headers=headers, retries=False, timeout=TIMEOUT)


def classified(response):
    return [response.headers[name] for name in UIDS]


def uids(api, schema, level):
    return [api(*SCHEMAS).get(schema)["metadata"]["uid"], api(*LEVELS).get(level)["metadata"]["uid"]]


@pytest.mark.parametrize(
    ("kind", "manifest"),
    [
        pytest.param(LEVELS, level, marks=case("Priority and Fairness PriorityLevelConfiguration API"), id="levels"),
        pytest.param(SCHEMAS, schema, id="schemas"),
    ],
)
def test_all_verbs(api, ns, kind, manifest):
    resource = api(*kind)

    def check_status(name):
        patched = {"type": "Patched", "status": "False", "reason": "Test"}
        assert patched in resource.patch(name, {"status": {"conditions": [patched]}}, "status")["status"]["conditions"]
        updated = patched | {"type": "Updated"}
        resource.update(name, lambda body: body["status"]["conditions"].append(updated), "status")
        read = resource.get(name, "status")
        assert updated in read["status"]["conditions"] and read["metadata"]["generation"] == 1

    check_discovery(api, *kind, ["status"])
    check_verbs(resource, resource, [manifest(f"{ns}-{n}") for n in range(3)], ns, check_status)


def test_the_first_matching_schema_with_a_level_applies(api, ns, create):
    def until_dangling(status):
        api(*SCHEMAS).until(ns, lambda made: made["status"]["conditions"][0]["status"] == status)

    assert classified(get(api, None)) == uids(api, "exempt", "exempt")
    assert classified(get(api, f"system:serviceaccount:{ns}:default")) == uids(api, "service-accounts", "workload-low")
    create(api(*SCHEMAS), schema(ns, ns))
    until_dangling("True")
    default = uids(api, "global-default", "global-default")
    assert classified(get(api, ns)) == default
    create(api(*LEVELS), level(ns))
    until_dangling("False")
    eventually(lambda: classified(get(api, ns)) == uids(api, ns, ns))
    assert classified(get(api, ns, f"/api/v1/namespaces/{ns}/configmaps/a")) == uids(api, ns, ns)
    for path in ("/api/v1", "/api/v1/configmaps", f"/api/v1/namespaces/{ns}/secrets"):
        assert classified(get(api, ns, path)) == default
    # The level has fewer seats than this, so each request frees its own.
    assert {get(api, ns).status for _ in range(10)} == {200}


def test_a_level_without_a_free_seat_rejects_or_queues(api, ns, create):
    create(api(*LEVELS), level(ns, shares=0))
    create(api(*SCHEMAS), schema(ns, ns))
    eventually(lambda: get(api, ns).status == 429)
    rejected = get(api, ns)
    assert (rejected.headers["Retry-After"], rejected.json()["reason"]) == ("1", "TooManyRequests")
    assert classified(rejected) == uids(api, ns, ns)
    # A watch needs no seat, so it gets as far as authorization.
    assert get(api, ns, f"/api/v1/namespaces/{ns}/configmaps?watch=true").status == 403

    queue = {"type": "Queue", "queuing": {"queues": 1, "handSize": 1, "queueLengthLimit": 1}}
    waiting = create(api(*LEVELS), level(f"{ns}-queue", shares=0, response=queue))["metadata"]
    api(*SCHEMAS).patch(ns, {"spec": {"priorityLevelConfiguration": {"name": waiting["name"]}}})
    eventually(lambda: classified(get(api, ns, f"/api/v1/namespaces/{ns}/configmaps?watch=true"))[1] == waiting["uid"])
    with ThreadPoolExecutor() as threads:
        answers = as_completed([threads.submit(get, api, ns) for _ in range(2)])
        assert next(answers).result().status == 429
        api(*LEVELS).patch(waiting["name"], {"spec": {"limited": {"nominalConcurrencyShares": 1}}})
        assert next(answers).result().status == 200


def test_invalid_objects_are_refused(api, ns):
    def fields(write):
        with refused(422) as status:
            write()
        return [cause["field"] for cause in status["details"]["causes"]]

    queue = {"type": "Queue", "queuing": {"queues": 2, "handSize": 3}}
    assert fields(lambda: api(*LEVELS).create(level(ns, -1, queue))) == [
        "spec.limited.nominalConcurrencyShares",
        "spec.limited.limitResponse.queuing.handSize",
    ]
    wrong = schema(ns)
    wrong["spec"]["matchingPrecedence"] = 1
    wrong["spec"]["rules"][0]["subjects"][0]["kind"] = "Group"
    subject = "spec.rules[0].subjects[0]"
    assert fields(lambda: api(*SCHEMAS).create(wrong)) == ["spec.matchingPrecedence", f"{subject}.user", f"{subject}.group.name"]
    assert fields(lambda: api(*SCHEMAS).patch("exempt", {"spec": {"rules": None}}, dryRun="All")) == ["spec"]
    for kind in (SCHEMAS, LEVELS):
        for name in ("exempt", "catch-all", "global-default"):
            api(*kind).patch(name, {"metadata": {"labels": {"test": ns}}}, dryRun="All")
