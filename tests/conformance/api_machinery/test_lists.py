"""Lists in pages, and the deletion of what a list selects."""
import base64
from concurrent.futures import ThreadPoolExecutor

import pytest

from api_machinery.objects import config_map, names, revision
from harness import case, refused, template

NAMES = [f"template-{number:02}" for number in range(40)]


@pytest.fixture
def templates(api, ns):
    """The PodTemplates of a namespace that has `NAMES`."""
    templates = api("v1", "podtemplates", ns)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda name: templates.create({"metadata": {"name": name}, "template": template({})}), NAMES))
    return templates


def pages(resource, expected, token=None, **query):
    """Yields the pages of a list, and checks that they have these names, one revision and the right counts."""
    revisions = set()
    while expected:
        page = resource.list(limit=7, **({"continue": token} if token else query))
        assert names(page["items"]) == expected[:7]
        expected, token = expected[7:], page["metadata"].get("continue")
        assert (page["metadata"].get("remainingItemCount"), bool(token)) == (len(expected) or None, bool(expected))
        revisions.add(revision(page))
        assert len(revisions) == 1
        yield page


@case("API Chunking, server should return chunks of results for list calls")
def test_pages_show_the_revision_of_the_first(templates):
    assert names(templates.list()["items"]) == NAMES
    for at, _ in enumerate(pages(templates, NAMES)):
        templates.delete(NAMES[-1 - at])


def test_a_selector_leaves_the_rest_uncounted(templates):
    metadata = templates.list(limit=7, labelSelector="!absent")["metadata"]
    assert metadata["continue"] and "remainingItemCount" not in metadata


def test_an_earlier_revision_comes_in_pages(templates):
    earlier = revision(templates.list(limit=1))
    for name in NAMES[::9]:
        templates.delete(name)
    templates.patch(NAMES[1], {"metadata": {"labels": {"late": "yes"}}})
    templates.create({"metadata": {"name": "template-10-late"}, "template": template({})})
    for page in pages(templates, NAMES, resourceVersion=earlier, resourceVersionMatch="Exact"):
        assert revision(page) == earlier and all(int(revision(item)) <= int(earlier) for item in page["items"])


def aged(token):
    """Returns a token as it is ten minutes later. Its second part is the time of the first page, in milliseconds."""
    parts = base64.urlsafe_b64decode(token + "==").split(b"\0")
    parts[1] = b"%d" % (int(parts[1]) - 600_000)
    return base64.urlsafe_b64encode(b"\0".join(parts)).decode().rstrip("=")


@case("API Chunking, server should support continue listing from the last key even if the original version has been compacted away")
def test_an_expired_token_is_answered_with_one_that_goes_on(templates):
    first = next(pages(templates, NAMES))
    templates.delete(NAMES[-1])
    with refused(410) as status:
        templates.list(limit=7, **{"continue": aged(first["metadata"]["continue"])})
    assert status["reason"] == "Expired"
    for page in pages(templates, NAMES[7:-1], status["metadata"]["continue"]):
        assert int(revision(page)) > int(revision(first))


@pytest.mark.parametrize("verbs, code", [(["list", "delete"], 403), (["deletecollection"], 200)])
def test_deleting_a_collection_is_a_right_of_its_own(api, ns, verbs, code):
    rbac, secrets = "rbac.authorization.k8s.io/v1", api("v1", "secrets", ns)
    rule = {"apiGroups": [""], "resources": ["secrets"], "verbs": verbs}
    api(rbac, "roles", ns).create({"metadata": {"name": "r"}, "rules": [rule]})
    binding = {"roleRef": {"kind": "Role", "name": "r"}, "subjects": [{"kind": "User", "name": "ann"}]}
    api(rbac, "rolebindings", ns).create({"metadata": {"name": "r"}, **binding})
    secrets.create({"metadata": {"name": "a"}, "data": {"key": "c2VjcmV0"}})
    response = api.request("DELETE", secrets.path, headers={"Impersonate-User": "ann"})
    assert response.status == code and b"c2VjcmV0" not in response.data
    assert names(secrets.list()["items"]) == ([] if code == 200 else ["a"])


def test_a_dry_run_deletes_no_collection(api, ns):
    maps = api("v1", "configmaps", ns)
    maps.create(config_map("a", labels={"a": "b"}))
    assert names(maps.delete_collection(labelSelector="a=b", dryRun="All")["items"]) == ["a"]
    maps.get("a")
