"""Jobs: completion, indexes, the policies of failure and success, and their pods' owners."""
import pytest

from apps.workloads import LABELS, condition, controller_of, name_of, resource, until_ready
from harness import SLEEP, case, pod, refused, template

INDEX = "batch.kubernetes.io/job-completion-index"
ODD_FAIL = "exit $((JOB_COMPLETION_INDEX % 2))"


@pytest.fixture
def jobs(api, ns):
    return resource(api, ns, "Job")


def job(script, pod_spec=None, container=None, **spec):
    pods = template(LABELS, script, container, **{"restartPolicy": "Never", **(pod_spec or {})})
    spec = {"template": pods, "manualSelector": False, **spec}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "work"}, "spec": spec}


def indexed(script, completions, **fields):
    return job(script, **{"completionMode": "Indexed", "completions": completions, "parallelism": completions, **fields})


def on_exit_code_1(action):
    return {"rules": [{"action": action, "onExitCodes": {"operator": "In", "values": [1]}}]}


def until_ended(jobs, outcome, reason):
    """Waits for the condition `outcome`, and returns the status."""
    ended = jobs.until("work", lambda stored: condition(stored, "Complete") or condition(stored, "Failed"))
    for kind in [outcome, "SuccessCriteriaMet" if outcome == "Complete" else "FailureTarget"]:
        assert (condition(ended, kind).get("status"), condition(ended, kind).get("reason")) == ("True", reason), ended["status"]
    status = ended["status"]
    assert (status.get("active", 0), status["ready"], status["terminating"]) == (0, 0, 0)
    return status


@case("Ensure Pods of an Indexed Job get a unique index.")
def test_each_pod_knows_its_index(jobs, pods):
    jobs.create(indexed("echo $JOB_COMPLETION_INDEX $(hostname)", 3, parallelism=2))
    assert until_ended(jobs, "Complete", "CompletionsReached")["completedIndexes"] == "0-2"
    items = sorted(pods.list()["items"], key=name_of)
    assert len(items) == 3
    for index, item in enumerate(items):
        assert item["metadata"]["annotations"][INDEX] == item["metadata"]["labels"][INDEX] == str(index)
        assert item["spec"]["hostname"] == f"work-{index}"
        assert pods.logs(name_of(item)) == f"{index} work-{index}\n"


@case("Jobs, completion after task failure")
def test_a_container_that_fails_once_is_restarted_in_its_pod(jobs, pods):
    pod_spec = {"restartPolicy": "OnFailure", "volumes": [{"name": "data", "emptyDir": {}}]}
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    jobs.create(job("test -e /data/tried || { touch /data/tried; exit 1; }", pod_spec, mounts, completions=2, parallelism=2))
    assert until_ended(jobs, "Complete", "CompletionsReached")["succeeded"] == 2
    assert [item["status"]["containerStatuses"][0]["restartCount"] for item in pods.list()["items"]] == [1, 1]


@case("Verify Pod Failure policy allows to fail job early on exit code.")
def test_an_exit_code_fails_the_job_before_its_backoff_limit(jobs):
    jobs.create(job("exit 1", completions=4, backoffLimit=6, podFailurePolicy=on_exit_code_1("FailJob")))
    assert until_ended(jobs, "Failed", "PodFailurePolicy")["failed"] == 1


@case("Ensure pod failure policy allows to ignore failure matching on the DisruptionTarget condition")
def test_an_eviction_is_no_failure_if_the_policy_ignores_it(api, ns, jobs, pods, nodes, tmp_path):
    pod_spec = {"nodeName": nodes[0], "volumes": [{"name": "host", "hostPath": {"path": str(tmp_path)}}]}
    container = {
        "volumeMounts": [{"name": "host", "mountPath": "/host"}],
        "readinessProbe": {"exec": {"command": ["test", "-e", "/host/tried"]}, "periodSeconds": 1},
    }
    policy = {"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}]}
    script = "test -e /host/tried || { touch /host/tried; sleep 600; }"
    jobs.create(indexed(script, 1, pod_spec=pod_spec, container=container, backoffLimit=0, podFailurePolicy=policy))
    jobs.until("work", lambda stored: stored["status"]["ready"] == 1)
    name = name_of(pods.list()["items"][0])
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": ns}}
    assert api.request("POST", f"{pods.path}/{name}/eviction", eviction).status == 201
    pods.until_gone(name)
    assert "failed" not in until_ended(jobs, "Complete", "CompletionsReached")


@case("Ensure that all indexes are executed for an indexed job with backoffLimitPerIndex despite some failing")
def test_each_index_has_its_own_backoff_limit(jobs):
    jobs.create(indexed(ODD_FAIL, 4, backoffLimitPerIndex=1))
    status = until_ended(jobs, "Failed", "FailedIndexes")
    assert (status["completedIndexes"], status["succeeded"], status["failedIndexes"], status["failed"]) == ("0,2", 2, "1,3", 4)


@case("Mark indexes as failed when the FailIndex action is matched in podFailurePolicy")
def test_an_exit_code_fails_its_index_at_once(jobs):
    jobs.create(indexed(ODD_FAIL, 2, backoffLimitPerIndex=1, podFailurePolicy=on_exit_code_1("FailIndex")))
    status = until_ended(jobs, "Failed", "FailedIndexes")
    assert (status["completedIndexes"], status["succeeded"], status["failedIndexes"], status["failed"]) == ("0", 1, "1", 1)


@case("Terminate job execution when the maxFailedIndexes is exceeded")
def test_too_many_failed_indexes_end_the_job(jobs):
    jobs.create(indexed("exit 1", 4, parallelism=1, backoffLimitPerIndex=0, maxFailedIndexes=0))
    status = until_ended(jobs, "Failed", "MaxFailedIndexesExceeded")
    assert (status["failedIndexes"], status["failed"]) == ("0", 1)


@pytest.mark.parametrize(
    "script, rule, completed",
    [
        pytest.param(
            "true",
            {"succeededCount": 2},
            "0,1",
            marks=case("Ensure that job with successPolicy succeeded when all indexes succeeded"),
        ),
        ("test $JOB_COMPLETION_INDEX = 0 || sleep 600", {"succeededIndexes": "0"}, "0"),
    ],
)
def test_a_success_policy_completes_the_job(jobs, script, rule, completed):
    jobs.create(indexed(script, 2, successPolicy={"rules": [rule]}))
    assert until_ended(jobs, "Complete", "SuccessPolicy")["completedIndexes"] == completed


@case("Jobs, active pods, graceful termination")
def test_a_deleted_job_takes_its_pods_along(jobs, pods):
    jobs.create(job(SLEEP, completions=4, parallelism=2))
    until_ready(pods, 2)
    jobs.until("work", lambda stored: stored["status"]["active"] == stored["status"]["ready"] == 2)
    jobs.delete("work", {"propagationPolicy": "Background"})
    with refused(404):
        jobs.get("work")
    until_ready(pods, 0)


@case("Jobs, apply changes to status")
def test_a_client_patches_and_updates_the_status(jobs, pods):
    created = jobs.create(job(SLEEP))
    until_ready(pods, 1)
    custom = {"type": "Custom", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    patched = jobs.patch("work", {"metadata": {"annotations": {"patched": "true"}}, "status": {"conditions": [custom]}}, "status")
    assert (condition(patched, "Custom"), patched["metadata"]["annotations"]["patched"]) == (custom, "true")
    later = {"lastTransitionTime": "2026-01-02T00:00:00Z"}
    jobs.update("work", lambda stored: condition(stored, "Custom").update(later), "status")
    read = jobs.get("work", "status")
    assert (condition(read, "Custom"), read["metadata"]["uid"]) == (custom | later, created["metadata"]["uid"])


def test_pods_are_adopted_and_released_by_the_selector(jobs, pods):
    uid = jobs.create(job(SLEEP))["metadata"]["uid"]
    name = name_of(until_ready(pods, 1)[0])
    pods.update(name, lambda stored: stored["metadata"].pop("ownerReferences"))
    pods.until(name, lambda stored: controller_of(stored) == uid)
    assert len(pods.list()["items"]) == 1
    pods.update(name, lambda stored: stored["metadata"].pop("labels"))
    assert "finalizers" not in pods.until(name, lambda stored: controller_of(stored) is None)["metadata"]
    until_ready(pods, 2)


def test_the_selector_is_generated_unless_it_is_manual(jobs, pods, kubectl):
    pods.start(pod("another", f"echo wrong; {SLEEP}", labels=LABELS))
    created = jobs.create(job("echo right"))
    selector = {"matchLabels": {"batch.kubernetes.io/controller-uid": created["metadata"]["uid"]}}
    assert created["spec"]["selector"] == jobs.replace(job("echo right"))["spec"]["selector"] == selector
    until_ended(jobs, "Complete", "CompletionsReached")
    assert kubectl("logs", "job/work").stdout == "right\n"

    named = {"metadata": {"name": "manual"}}
    with refused(422):
        jobs.create(job(SLEEP, selector={"matchLabels": LABELS}) | named)
    manual = jobs.create(job(SLEEP, selector={"matchLabels": LABELS}, manualSelector=True) | named)
    pods.until("another", lambda stored: controller_of(stored) == manual["metadata"]["uid"])
