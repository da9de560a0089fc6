"""Asks OPA which functions it has, which modules it accepts, and what their results are."""

import http.client
import json
import re
import subprocess
from pathlib import Path
from typing import Any

from peers.trial import ROOT, Processes, TrialError, free_port

PROGRAM = ROOT / "target/opa/bin/opa"

# The result of a module whose evaluation fails.
FAILS = "an error"

# Only this many characters of a result are compared, so that it fits into a denial of Sampan.
LENGTH = 1500

# These are statements, or `docs/reference/gatekeeper.md` lists them as refused.
LEFT_OUT = (
    r"(assign|eq|print|walk|json\.\w+_schema|regex.globs_match|strings.render_template|uuid.parse|yaml.marshal)$"
    r"|(internal|crypto|graphql|io|providers|rego|uri)\.|cast_"
)


def builtins() -> list[dict[str, Any]]:
    """Returns the declarations of the functions that use no network, clock or random numbers."""
    declared = json.loads(subprocess.check_output([PROGRAM, "capabilities", "--current"]))["builtins"]
    pure = (one for one in declared if not one.get("nondeterministic") and not one.get("deprecated"))
    return [one for one in pure if not re.match(LEFT_OUT, one["name"])]


def remove_refused(folder: Path) -> None:
    """OPA's compiler stops after the first stage that finds errors, so this takes several rounds."""
    command: list[str | Path] = [PROGRAM, "check", "--format=json", "--max-errors=-1", folder]
    while (check := subprocess.run(command, capture_output=True, text=True, check=False)).returncode:
        names = set(re.findall(r"\bm\d+\.rego", check.stdout + check.stderr))
        if not names:
            raise TrialError(f"opa check fails: {check.stderr:.2000}")
        for name in names:
            (folder / name).unlink()


def results(processes: Processes, modules: dict[str, str], parameters: object) -> dict[str, str]:
    """Returns the result of each module that OPA accepts, as `sprintf` prints it."""
    folder, port = processes.directory / "modules", free_port()
    folder.mkdir()
    for name, text in modules.items():
        (folder / f"{name}.rego").write_text(f'{text}\ntext := sprintf("%v", [result])')
    remove_refused(folder)
    flags = f"run --server --addr=127.0.0.1:{port} --skip-version-check --log-level=error {folder.name}"
    processes.start(PROGRAM, flags.split())
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    processes.stack.callback(connection.close)
    while True:
        try:
            connection.connect()
            break
        except OSError:
            processes.pause("OPA")
    found = {}
    for name, text in modules.items():
        if (folder / f"{name}.rego").exists():
            connection.request("POST", f"/v1/data/lib/{name}/text", json.dumps({"input": {"parameters": parameters}}))
            try:
                found[name] = json.load(connection.getresponse()).get("result", FAILS)[:LENGTH]
            except http.client.RemoteDisconnected:
                print(f"Not counted, since OPA closes the connection:\n{text}")
            except OSError as error:
                raise TrialError(f"OPA does not answer ({error}) for\n{text}") from error
    return found
