"""Builds the image of the example's Dockerfile without a registry: mmdebstrap makes its base, and runs its `RUN`."""

import hashlib
import shlex
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "examples/postgres"
NAME = "patroni:1"
BOOTSTRAP = "unshare --mount mmdebstrap --variant=apt --include=passwd --skip=output/dev --dpkgopt=force-unsafe-io"


def build(binary: Path) -> Path:
    """Returns the archive, which is kept until the Dockerfile changes."""
    lines = (EXAMPLE / "Dockerfile").read_text().replace("\\\n", " ").splitlines()
    base, run, *settings = (line for line in lines if not line.startswith("#"))
    assert base == "FROM debian:13-slim" and run.startswith("RUN ")
    digest = hashlib.sha256("\n".join([run, *settings]).encode()).hexdigest()
    archive = ROOT / f"target/database/patroni-{digest[:12]}.tar"
    if archive.exists():
        return archive

    print(f"building {archive}", flush=True)
    archive.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as context:
        hook = f'--customize-hook=chroot "$1" sh -c {shlex.quote(run.removeprefix("RUN "))}'
        slim = [f"--dpkgopt=path-exclude=/usr/share/{folder}/*" for folder in ("doc", "locale", "man")]
        files = f"{context}/files.tar"
        subprocess.run([*BOOTSTRAP.split(), *slim, hook, "trixie", files], check=True)
        Path(context, "Dockerfile").write_text("\n".join(["FROM scratch", "ADD files.tar /", *settings]))
        subprocess.run([binary, "image", "build", context, "--tag", NAME, "--output", archive], check=True)
    return archive
