"""The documents by which clients learn the version, the groups and the resources of a cluster."""
import pytest

from harness import case

AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"

# A resource of each group version that every cluster has.
BUILT_IN = {
    ("v1", "namespaces"),
    ("admissionregistration.k8s.io/v1", "validatingwebhookconfigurations"),
    ("apiextensions.k8s.io/v1", "customresourcedefinitions"),
    ("apiregistration.k8s.io/v1", "apiservices"),
    ("apps/v1", "deployments"),
    ("authentication.k8s.io/v1", "tokenreviews"),
    ("authorization.k8s.io/v1", "selfsubjectaccessreviews"),
    ("autoscaling/v1", "horizontalpodautoscalers"),
    ("autoscaling/v2", "horizontalpodautoscalers"),
    ("batch/v1", "jobs"),
    ("certificates.k8s.io/v1", "certificatesigningrequests"),
    ("coordination.k8s.io/v1", "leases"),
    ("discovery.k8s.io/v1", "endpointslices"),
    ("events.k8s.io/v1", "events"),
    ("networking.k8s.io/v1", "ingresses"),
    ("node.k8s.io/v1", "runtimeclasses"),
    ("policy/v1", "poddisruptionbudgets"),
    ("scheduling.k8s.io/v1", "priorityclasses"),
    ("storage.k8s.io/v1", "csinodes"),
}


def get(api, path):
    response = api.request("GET", path)
    assert response.status == 200, f"{path}: {response.data}"
    return response.json()


def aggregated(api):
    """Returns the group version and the name of each resource in the aggregated documents."""
    found = set()
    for path in ("/api", "/apis"):
        response = api.request("GET", path, headers={"Accept": AGGREGATED})
        assert response.headers["Content-Type"] == AGGREGATED
        for group in response.json()["items"]:
            for version in group["versions"]:
                group_version = f"{group['metadata'].get('name', '')}/{version['version']}".lstrip("/")
                found |= {(group_version, resource["resource"]) for resource in version.get("resources", [])}
    return found


@case("Aggregated Discovery Endpoint Accept Headers")
def test_the_aggregated_documents_have_all_resources(api, define):
    kind = define()
    assert BUILT_IN | {(f"{kind.group}/v1", kind.plural)} <= aggregated(api)


@case("Aggregated Discovery Interface")
@case("Aggregated Discovery Interface CRDs")
def test_the_client_of_go_finds_all_resources_in_two_requests(kubectl, define, tmp_path):
    kind = define()
    # The exit code tells of other tests' aggregated servers, too.
    done = kubectl("api-resources", "--output=name", "--v=6", f"--cache-dir={tmp_path}", check=False)
    expected = {".".join([name, *version.split("/")[:-1]]) for version, name in BUILT_IN}
    assert expected | {kind.name} <= set(done.stdout.split())
    assert "/apis?" in done.stderr and "/apis/apps/v1" not in done.stderr


@case("Discovery, confirm the groupVerion and a resourcefrom each apiGroup")
def test_each_group_version_lists_its_resources(api):
    for version, name in BUILT_IN:
        document = get(api, f"/apis/{version}" if "/" in version else f"/api/{version}")
        assert document["groupVersion"] == version
        assert name in [resource["name"] for resource in document["resources"]]


@case("Discovery, confirm the PreferredVersion for each api group")
def test_each_group_prefers_one_of_its_versions(api):
    groups = [group["name"] for group in get(api, "/apis/")["groups"] if not group["name"].endswith(".example.com")]
    assert "apps" in groups
    for name in groups:
        group = get(api, f"/apis/{name}/")
        assert group["preferredVersion"] in group["versions"]


@pytest.mark.parametrize(
    "name, resources",
    [
        pytest.param(
            "admissionregistration.k8s.io",
            {"mutatingwebhookconfigurations", "validatingwebhookconfigurations"},
            marks=case("Admission webhook, discovery document"),
        ),
        pytest.param("apiextensions.k8s.io", {"customresourcedefinitions"}, marks=case("Custom Resource Definition, discovery")),
    ],
)
def test_a_group_is_in_the_documents_of_all_levels(api, name, resources):
    version = {"groupVersion": f"{name}/v1", "version": "v1"}
    assert version in next(group for group in get(api, "/apis")["groups"] if group["name"] == name)["versions"]
    group = get(api, f"/apis/{name}")
    assert group["name"] == name and version in group["versions"]
    assert resources <= {resource["name"] for resource in get(api, f"/apis/{name}/v1")["resources"]}


@case("Confirm a server version")
def test_the_version_consists_of_numbers(api):
    version = get(api, "/version")
    assert version["major"].isdigit() and version["minor"].isdigit()


@case("API metadata HTTP return")
def test_a_review_has_no_table(api):
    review = {"spec": {"nonResourceAttributes": {"path": "/", "verb": "get"}}}
    table = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    response = api.request("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review, table)
    assert (response.status, response.json()["code"]) == (406, 406)
