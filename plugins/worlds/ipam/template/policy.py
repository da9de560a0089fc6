"""The decisions of the plugin `policy-name`."""

from componentize_py_types import Err
from wit_world import exports
from wit_world.imports import types as wit

SUMMARY = "The lowest address that is free."


class Policy(exports.Policy):
    def start(self, me: wit.Identity) -> None:
        self.free = set(range(me.base, me.base + 2 ** (32 - me.prefix))) - set(me.reserved)
        self.by_uid: dict[str, int] = {}

    def keep(self, holders: list[wit.Holder]) -> None:
        for holder in holders:
            self.free.discard(holder.address)
            self.by_uid[holder.pod.uid] = holder.address

    def claim(self, pod: wit.Pod) -> int:
        if not self.free:
            raise Err("no address is free")
        address = min(self.free)
        self.keep([wit.Holder(pod, address)])
        return address

    def release(self, uid: str) -> None:
        if uid in self.by_uid:
            self.free.add(self.by_uid.pop(uid))
