"""Admission policies in CEL, and the operations on them and their bindings."""
import pytest

from api_machinery.objects import ADMISSION, NOWHERE, in_namespace, workload
from harness import case, refused
from rest_verbs import check_discovery, check_verbs

DEPLOYMENTS = {"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"], "operations": ["CREATE"]}
VALIDATING = {"matchConstraints": {"resourceRules": [DEPLOYMENTS]}, "validations": [{"expression": "object.spec.replicas < 9"}]}


def mutating(expression):
    mutation = {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": expression}}
    return {"matchConstraints": {"resourceRules": [DEPLOYMENTS]}, "reinvocationPolicy": "Never", "mutations": [mutation]}


@pytest.fixture
def enforce(api, ns, create):
    """A function that creates a policy, and binds it to `ns`."""

    def enforce(of_type, spec, **binding):
        create(api(ADMISSION, f"{of_type}admissionpolicies"), {"metadata": {"name": ns}, "spec": spec})
        binding |= {"policyName": ns, "matchResources": {"namespaceSelector": in_namespace(ns)}}
        create(api(ADMISSION, f"{of_type}admissionpolicybindings"), {"metadata": {"name": ns}, "spec": binding})

    return enforce


@case("ValidatingAdmissionPolicy")
def test_a_deployment_is_validated(api, ns, enforce):
    variables = [
        {"name": "count", "expression": "object.spec.replicas"},
        {"name": "odd", "expression": "variables.count % 2 == 1"},
    ]
    validations = [
        # The message cannot be evaluated, which must not change the verdict.
        {"expression": "object.spec.replicas > 1", "messageExpression": "'too few: ' + object.spec.replicas"},
        {"expression": "variables.odd"},
        {"expression": f"namespaceObject.metadata.name == '{ns}'", "message": "another namespace"},
    ]
    enforce("validating", VALIDATING | {"variables": variables, "validations": validations}, validationActions=["Deny"])
    deployments = api("apps/v1", "deployments", ns)
    for replicas in (1, 2):
        with refused(422) as status:
            deployments.create(workload("Deployment", "wrong", replicas, **NOWHERE))
        assert status["reason"] == "Invalid"
    deployments.create(workload("Deployment", "right", 3, **NOWHERE))
    api("apps/v1", "replicasets", ns).create(workload("ReplicaSet", "other", 1, **NOWHERE))


@case("MutatingAdmissionPolicy")
def test_a_deployment_is_mutated(api, ns, enforce):
    expression = 'Object{metadata: Object.metadata{annotations: {"by": "policy"}}, spec: Object.spec{replicas: 0}}'
    enforce("mutating", mutating(expression))
    created = api("apps/v1", "deployments", ns).create(workload("Deployment", "a", 1, **NOWHERE))
    assert (created["metadata"]["annotations"]["by"], created["spec"]["replicas"]) == ("policy", 0)


@pytest.mark.parametrize(
    "plural, spec, change",
    [
        pytest.param(
            "validatingadmissionpolicies", VALIDATING, {"failurePolicy": "Ignore"}, marks=case("ValidatingAdmissionPolicy API")
        ),
        (
            "validatingadmissionpolicybindings",
            {"policyName": "absent.example.com", "validationActions": ["Deny"]},
            {"validationActions": ["Warn"]},
        ),
        pytest.param(
            "mutatingadmissionpolicies",
            mutating("Object{spec: Object.spec{replicas: 9}}"),
            {"reinvocationPolicy": "IfNeeded"},
            marks=case("MutatingAdmissionPolicy API"),
        ),
        pytest.param(
            "mutatingadmissionpolicybindings",
            {"policyName": "absent.example.com"},
            {"policyName": "other.example.com"},
            marks=case("MutatingAdmissionPolicyBinding API"),
        ),
    ],
)
def test_all_operations_are_served(api, ns, plural, spec, change):
    objects = api(ADMISSION, plural)

    def change_spec(name):
        before = objects.get(name)["spec"]
        assert objects.patch(name, {"spec": change})["spec"] == before | change
        assert objects.update(name, lambda stored: stored.update(spec=before))["spec"] == before

    check_discovery(api, ADMISSION, plural)
    check_verbs(objects, objects, [{"metadata": {"generateName": f"{ns}-"}, "spec": spec} for _ in range(3)], ns, change_spec)


@case("ValidatingAdmissionPolicy API")
def test_the_status_of_a_policy_is_written(api, ns, create):
    check_discovery(api, ADMISSION, "validatingadmissionpolicies", ["status"])
    policies = api(ADMISSION, "validatingadmissionpolicies")
    create(policies, {"metadata": {"name": ns}, "spec": VALIDATING})
    assert policies.get(ns, "status")["kind"] == "ValidatingAdmissionPolicy"
    first = {"type": "Patched", "status": "False", "reason": "Test", "message": "", "lastTransitionTime": "2024-01-01T00:00:00Z"}
    patched = policies.patch(ns, {"metadata": {"annotations": {"a": "b"}}, "status": {"conditions": [first]}}, "status")
    assert (patched["status"]["conditions"], patched["metadata"]["annotations"]) == ([first], {"a": "b"})
    second = first | {"type": "Updated"}
    updated = policies.update(ns, lambda policy: policy["status"]["conditions"].append(second), "status")
    assert updated["status"]["conditions"] == [first, second]
