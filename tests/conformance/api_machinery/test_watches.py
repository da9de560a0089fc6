"""Watches: their start, their selectors and the order of their events."""
import itertools
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from api_machinery.objects import config_map, revision
from harness import case

WATCHED = {"labelSelector": "watched=yes"}


@pytest.fixture
def maps(api, ns):
    return api("v1", "configmaps", ns)


def create(maps, name="a"):
    return maps.create(config_map(name, labels={"watched": "yes"}))


def change(maps, value, name="a"):
    return maps.patch(name, {"data": {"value": str(value)}})


def take(events, count):
    """Returns the type and the value of the next events."""
    return [(kind, (item.get("data") or {}).get("value")) for kind, item in itertools.islice(events, count)]


@case("watch-configmaps-from-resource-version")
def test_a_watch_starts_after_a_revision(maps):
    create(maps)
    start = revision(change(maps, 1))
    change(maps, 2)
    maps.delete("a")
    assert take(maps.watch(resourceVersion=start, **WATCHED), 2) == [("MODIFIED", "2"), ("DELETED", "2")]


@case("watch-configmaps-closed-and-restarted")
def test_a_watch_goes_on_where_another_has_ended(maps):
    events = maps.watch(**WATCHED)
    created, changed = create(maps), change(maps, 1)
    assert (next(events), next(events)) == (("ADDED", created), ("MODIFIED", changed))
    events.close()
    change(maps, 2)
    events = maps.watch(resourceVersion=revision(changed), **WATCHED)
    maps.delete("a")
    assert take(events, 2) == [("MODIFIED", "2"), ("DELETED", "2")]


@case("watch-configmaps-label-changed")
def test_an_object_leaves_and_enters_a_selection(maps):
    events = maps.watch(**WATCHED)
    create(maps)
    change(maps, 1)
    maps.patch("a", {"metadata": {"labels": {"watched": "no"}}})
    change(maps, 2)
    maps.patch("a", {"metadata": {"labels": {"watched": "yes"}}})
    change(maps, 3)
    maps.delete("a")
    assert take(events, 3) == [("ADDED", None), ("MODIFIED", "1"), ("DELETED", "1")]
    assert take(events, 3) == [("ADDED", "2"), ("MODIFIED", "3"), ("DELETED", "3")]


def test_each_watch_sees_its_own_selection(maps):
    watches = [maps.watch(labelSelector=f"side in ({sides})") for sides in ("a", "b", "a,b")]
    for side in "ab":
        maps.create(config_map(side, {"value": side}, {"side": side}))
        maps.delete(side)
    first, second = ([("ADDED", side), ("DELETED", side)] for side in "ab")
    assert [take(events, count) for events, count in zip(watches, (2, 2, 4))] == [first, second, first + second]


def write_at_random(maps, count):
    chance, existing = random.Random(1), []
    for number in range(count):
        action = chance.choice(["create", "change", "delete"]) if existing else "create"
        if action == "create":
            existing.append(create(maps, f"map-{number}")["metadata"]["name"])
        elif action == "change":
            change(maps, number, chance.choice(existing))
        else:
            maps.delete(existing.pop(chance.randrange(len(existing))))


@case("watch-consistency")
def test_watches_from_every_revision_agree_on_the_order(maps):
    count, last, watches = 20, revision(maps.list()), []
    with ThreadPoolExecutor(1) as pool:
        writes = pool.submit(write_at_random, maps, count)
        for _ in range(count):
            watches.append(maps.watch(resourceVersion=last, **WATCHED))
            (following,) = {revision(next(events)[1]) for events in watches}
            assert int(following) > int(last)
            last = following
        writes.result()
