"""The decisions of the plugin `policy-name`."""

from componentize_py_types import Err
from wit.exports.sampan import ipam_v0_1 as exports
from wit.imports.sampan.ipam_v0_1 import types

import log

SUMMARY = "The lowest address that is free."


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    def start(self, me: types.Identity) -> None:
        self.free = set(range(me.base, me.base + 2 ** (32 - me.prefix))) - set(me.reserved)
        self.by_uid: dict[str, int] = {}

    def keep(self, holders: list[types.Holder]) -> None:
        for holder in holders:
            self.free.discard(holder.address)
            self.by_uid[holder.pod.uid] = holder.address

    def claim(self, pod: types.Pod) -> int:
        if not self.free:
            raise Err("no address is free")
        address = min(self.free)
        self.keep([types.Holder(pod, address)])
        return address

    def release(self, uid: str) -> None:
        if uid in self.by_uid:
            self.free.add(self.by_uid.pop(uid))
