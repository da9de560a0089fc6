"""The decisions of the plugin `policy-name`."""

from componentize_py_types import Err
from wit_world import exports
from wit_world.imports import types as wit

SUMMARY = "Each volume is a directory."


class Policy(exports.Policy):
    def create(self, request: wit.Request) -> wit.Layout:
        volume = request.volume
        if {wit.AccessMode.READ_ONLY_MANY, wit.AccessMode.READ_WRITE_MANY} & set(volume.access_modes):
            raise Err("a directory is on one node")
        if volume.parameters or volume.mount_options:
            raise Err("a directory has no parameters and no mount options")
        return wit.Layout(wit.Backing_Directory(), volume.bytes)

    def clone(self, request: wit.Request, source: wit.Layout) -> wit.Layout:
        raise Err("a directory cannot be copied")

    def expand(self, request: wit.Request, current: wit.Layout) -> int:
        return request.volume.bytes

    def modify(self, request: wit.Request, current: wit.Layout, before: list[tuple[str, str]]) -> wit.Layout:
        raise Err("a directory has no parameters")

    def snapshot(self, request: wit.Request, current: wit.Layout) -> None:
        raise Err("a directory cannot be copied")

    def delete(self, request: wit.Request, current: wit.Layout) -> wit.Removal:
        return wit.Removal.ERASE

    def attach(self, request: wit.Request, current: wit.Layout, epoch: int) -> None:
        """Is called for remote volumes only, like `detach` and `topology`."""

    def detach(self, request: wit.Request, current: wit.Layout, epoch: int) -> None:
        pass

    def topology(self, request: wit.Request, current: wit.Layout) -> list[str]:
        return []

    def stage(self, request: wit.Request, current: wit.Layout, epoch: int) -> wit.StagePlan:
        return wit.StagePlan(share=None, mount_flags=[])

    def publish(self, request: wit.Request, current: wit.Layout) -> wit.PublishPlan:
        return wit.PublishPlan.BIND

    def capacity(self, request: wit.Request) -> wit.Room:
        return wit.Room(request.node.free_bytes, volumes=None)

    def health(self, request: wit.Request, current: wit.Layout, probe: wit.Probe) -> str | None:
        return probe.failure
