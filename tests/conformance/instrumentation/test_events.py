"""Events, in the API groups `events.k8s.io` and `v1`."""
from harness import case

EVENTS = "events.k8s.io/v1"
TIME = "2026-01-01T00:00:00.000000Z"


def event(name, ns):
    return {
        "metadata": {"name": name, "labels": {"test": ns}},
        "regarding": {"namespace": ns},
        "eventTime": TIME,
        "note": f"This is {name}",
        "action": "Do",
        "reason": "Test",
        "type": "Normal",
        "reportingController": "test-controller",
        "reportingInstance": "test-node",
    }


def names(resource, **query):
    return [item["metadata"]["name"] for item in resource.list(**query)["items"]]


def check_stored(events, expected):
    """Checks that an event differs from the expected one in its revision and managers only."""
    stored = events.get(expected["metadata"]["name"])
    for body in (stored, expected):
        body["metadata"].pop("resourceVersion", None)
        body["metadata"].pop("managedFields", None)
    assert stored == expected


@case("New Event resource lifecycle, testing a list of events")
def test_a_collection_of_events_is_deleted(api, ns):
    events = api(EVENTS, "events", ns)
    for name in "abc":
        events.create(event(name, ns))
    assert names(events, labelSelector=f"test={ns}") == ["a", "b", "c"]
    events.delete_collection(labelSelector=f"test={ns}")
    assert names(events, labelSelector=f"test={ns}") == []


@case("New Event resource lifecycle, testing a single event")
def test_an_event_is_listed_patched_updated_and_deleted(api, ns):
    events, everywhere = api(EVENTS, "events", ns), api(EVENTS, "events")
    expected = events.create(event("a", ns))
    assert names(everywhere, labelSelector=f"test={ns}") == names(events, labelSelector=f"test={ns}") == ["a"]
    assert names(api("v1", "events", ns), fieldSelector="source=test-controller") == ["a"]
    assert names(events, fieldSelector="reportingController=test-controller") == ["a"]

    change = {"series": {"count": 2, "lastObservedTime": TIME}, "note": "patched"}
    events.patch("a", change, kind="strategic")
    expected |= change
    check_stored(events, expected)
    expected["series"] = {"count": 100, "lastObservedTime": "2026-01-01T00:01:00.000000Z"}
    events.replace(expected)
    check_stored(events, expected)

    events.delete("a")
    assert names(everywhere, labelSelector=f"test={ns}") == names(events, labelSelector=f"test={ns}") == []


@case("Event, manage lifecycle of an Event")
def test_an_event_of_v1_is_listed_patched_updated_and_deleted(api, ns):
    events, everywhere = api("v1", "events", ns), api("v1", "events")
    fields = {"message": "first", "reason": "Test", "type": "Normal", "count": 1, "involvedObject": {"namespace": ns}}
    expected = events.create({"metadata": {"name": "a", "labels": {"test": ns}}, **fields})
    assert names(everywhere, labelSelector=f"test={ns}") == ["a"]

    events.patch("a", {"message": "patched"}, kind="strategic")
    expected["message"] = "patched"
    check_stored(events, expected)
    expected["series"] = {"count": 100, "lastObservedTime": TIME}
    events.replace(expected)
    check_stored(events, expected)

    events.delete("a")
    assert names(everywhere, labelSelector=f"test={ns}") == []
