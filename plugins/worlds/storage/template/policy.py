"""The decisions of the plugin `policy-name`."""

from componentize_py_types import Err
from wit.exports.sampan import storage_v0_1 as exports
from wit.imports.sampan.storage_v0_1 import types

import log

SUMMARY = "Each volume is a directory."


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    def create(self, request: types.Request) -> types.Layout:
        volume = request.volume
        if {types.AccessMode.READ_ONLY_MANY, types.AccessMode.READ_WRITE_MANY} & set(volume.access_modes):
            raise Err("a directory is on one node")
        if volume.parameters or volume.mount_options:
            raise Err("a directory has no parameters and no mount options")
        return types.Layout(types.Backing_Directory(), volume.bytes)

    def clone(self, request: types.Request, source: types.Layout) -> types.Layout:
        raise Err("a directory cannot be copied")

    def expand(self, request: types.Request, current: types.Layout) -> int:
        return request.volume.bytes

    def modify(self, request: types.Request, current: types.Layout, before: list[tuple[str, str]]) -> types.Layout:
        raise Err("a directory has no parameters")

    def snapshot(self, request: types.Request, current: types.Layout) -> None:
        raise Err("a directory cannot be copied")

    def delete(self, request: types.Request, current: types.Layout) -> types.Removal:
        return types.Removal.ERASE

    def attach(self, request: types.Request, current: types.Layout, epoch: int) -> None:
        """Is called for remote volumes only, like `detach` and `topology`."""

    def detach(self, request: types.Request, current: types.Layout, epoch: int) -> None:
        pass

    def topology(self, request: types.Request, current: types.Layout) -> list[str]:
        return []

    def stage(self, request: types.Request, current: types.Layout, epoch: int) -> types.StagePlan:
        return types.StagePlan(share=None, mount_flags=[])

    def publish(self, request: types.Request, current: types.Layout) -> types.PublishPlan:
        return types.PublishPlan.BIND

    def capacity(self, request: types.Request) -> types.Room:
        return types.Room(request.node.free_bytes, volumes=None)

    def health(self, request: types.Request, current: types.Layout, probe: types.Probe) -> str | None:
        return probe.failure
