"""Checks that a kind is discovered and supports all verbs."""
from harness import refused

VERBS = {"create", "get", "list", "watch", "update", "patch", "delete", "deletecollection"}


def check_discovery(api, group_version, plural, subresources=()):
    group = group_version.split("/")[0]
    groups = {known["name"]: known for known in api.request("GET", "/apis").json()["groups"]}
    for document in (groups[group], api.request("GET", f"/apis/{group}").json()):
        assert group_version in [version["groupVersion"] for version in document["versions"]]
    verbs = {known["name"]: set(known["verbs"]) for known in api.request("GET", f"/apis/{group_version}").json()["resources"]}
    assert verbs[plural] == VERBS
    for sub in subresources:
        assert verbs[f"{plural}/{sub}"] == {"get", "patch", "update"}


def check_verbs(resource, everywhere, manifests, label, check_subresources=lambda name: None):
    """Takes three objects through all verbs. `everywhere` is the resource in all namespaces."""
    selector = {"labelSelector": f"test={label}"}
    for manifest in manifests:
        manifest["metadata"]["labels"] = {"test": label}
    created = [resource.create(manifest)["metadata"] for manifest in manifests][0]
    name = created["name"]
    assert resource.get(name)["metadata"]["uid"] == created["uid"]
    watches = []
    for scope in (resource, everywhere):
        listed = scope.list(**selector)
        assert len(listed["items"]) == 3
        watches.append(scope.watch(resourceVersion=listed["metadata"]["resourceVersion"], **selector))

    patched = resource.patch(name, {"metadata": {"annotations": {"patched": "true"}}})["metadata"]
    assert patched["annotations"]["patched"] == "true"
    assert int(patched["resourceVersion"]) > int(created["resourceVersion"])
    updated = resource.update(name, lambda body: body["metadata"]["annotations"].update(updated="true"))
    assert updated["metadata"]["annotations"]["updated"] == "true"
    for watch in watches:
        for kind, item in watch:
            assert kind == "MODIFIED"
            if item["metadata"].get("annotations", {}).get("patched"):
                break
    check_subresources(name)

    resource.delete(name)
    resource.until_gone(name)
    with refused(404):
        resource.get(name)
    assert len(resource.list(**selector)["items"]) == 2
    resource.delete_collection(**selector)
    resource.until_list(lambda items: not items, **selector)
