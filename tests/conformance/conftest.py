"""Fixtures of the conformance tests. `kernel/cli/tests/kubernetes_api/conformance.rs` starts the cluster."""

import os
import secrets
import subprocess

import pytest
from kubernetes import config

from harness import TIMEOUT, Api, Pods


@pytest.fixture(scope="session")
def api():
    """The API, with the rights of the administrator."""
    return Api(config.new_client_from_config(os.environ["KUBECONFIG"]))


@pytest.fixture(scope="session")
def nodes(api):
    """The names of the two nodes."""
    return ["node-1", "node-2"]


@pytest.fixture
def ns(api):
    """The name of a new namespace whose default ServiceAccount exists."""
    name = f"test-{secrets.token_hex(4)}"
    api("v1", "namespaces").create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    api("v1", "serviceaccounts", name).until("default", lambda _: True)
    yield name
    api.request("DELETE", f"/api/v1/namespaces/{name}")


@pytest.fixture
def pods(api, ns):
    """The pods of `ns`."""
    return Pods(api, ns)


@pytest.fixture
def kubectl(ns):
    """A function that runs kubectl in `ns`."""

    def run(*args, stdin=None, check=True):
        command = [os.environ["KUBECTL"], f"--namespace={ns}", *args]
        done = subprocess.run(command, input=stdin or "", capture_output=True, text=True, timeout=TIMEOUT)
        assert not check or done.returncode == 0, f"kubectl {' '.join(args)}: {done.stdout}{done.stderr}"
        return done

    return run


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the last events of its namespace to the report of a failed test."""
    report = yield
    if report.failed and call.when == "call" and "ns" in item.funcargs:
        events = item.funcargs["api"]("v1", "events", item.funcargs["ns"]).list()["items"]
        lines = [f"{e['involvedObject'].get('name')}: {e.get('reason')}: {e.get('message')}" for e in events]
        report.sections.append(("events", "\n".join(lines[-15:])))
    return report
