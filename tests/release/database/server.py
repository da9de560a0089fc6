"""A machine with the service of `sampan install`, which `sampan maintain` needs. A script stands in for systemd."""

from pathlib import Path

from chaos.cluster import Host
from chaos.system import run

from .image import ROOT

SYSTEMCTL = ROOT / "kernel/cli/tests/authors/systemctl.sh"

# The arguments are the disk, the directory of logs, and the stand-in. The machine cannot change the host's files in
# /etc, /var and /usr.
PREPARE = """
mkdir -p "$1"/{etc,etc.work,var/lib,var/log} "$2" /run/bin
mount -t overlay -o "lowerdir=/etc,upperdir=$1/etc,workdir=$1/etc.work" overlay /etc
mount --bind "$1/var" /var
mount --bind "$2" /var/log
mount --bind -o ro /usr /usr
[ -e "$1/etc/resolv.conf" ] || rm -rf /etc/{resolv.conf,sampan,systemd/system/sampan*}
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
ln -s "$3" /run/bin/systemctl
echo "$1" >/run/machine
"""


class Server(Host):
    def __init__(self, number: int, scratch: Path, logs: Path, binary: Path) -> None:
        super().__init__(number, scratch, logs, binary)
        self.disk_size = "20G"
        self.home = scratch / f"{self.name}.home"
        self.home.mkdir()
        self.config = self.home / ".sampan/config"

    async def run(self, *command: str | Path) -> None:
        variables = ["PATH=/run/bin:/usr/sbin:/usr/bin", f"HOME={self.home}", f"CACHE={self.data}/cache"]
        await run(*self.enter(), "env", "-i", *variables, *command)

    async def boot(self) -> None:
        await super().boot()
        await self.run("bash", "-ec", PREPARE, "prepare", self.disk, self.log.with_suffix(""), SYSTEMCTL)

    async def start(self, *words: str) -> None:
        """Installs the service with the words of `up` or `join`, or else starts it. Returns once it is ready."""
        if not words:
            return await self.run("systemctl", "default")
        flags = ["--join", *words[1:]] if words[0] == "join" else words[1:]
        await self.run(self.binary, "install", *flags, "--name", self.name, "--data-dir", self.data)

    async def ready(self, timeout: float) -> None:
        """`start` has waited."""

    async def reboot_when_asked(self) -> None:
        """Waits for `systemctl reboot`, which ends the process in /run/power, and boots the machine again."""
        await self.run("sh", "-c", "sleep infinity & echo $! >/run/power; wait")
        await run("ip", "link", "delete", self.name)
        await self.switch_off()
        await self.boot()
        await self.start()
