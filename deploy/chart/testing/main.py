"""The test of the chart. deploy/chart/test installs its tools."""

import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import control_plane
import manifests
from processes import run, until
from release import CAPTURE, EXECUTOR, NODES, Release, evict_one_and_no_second, install


def passed(claim: str) -> None:
    print(f"ok: {claim}", flush=True)


def lose_each_disk(release: Release) -> None:
    for pod in NODES:
        before = release.settle()
        evict_one_and_no_second(pod)
        release.pods.send(pod, signal.SIGKILL)
        release.pods.wait(pod)
        shutil.rmtree(release.pods.claim(f"data-{pod}"))
        release.start(pod)
        after = release.settle()
        assert after[pod] != before[pod] and {**after, pod: before[pod]} == before, f"{before} became {after}"
        release.send_clicks(CAPTURE[0])
        release.expect_all_clicks(pod)
        passed(f"a second eviction is refused; {pod} lost its disk as node {before[pod]}, and votes as {after[pod]}")
    release.stop(NODES[1])
    release.start(NODES[1])
    assert release.settle() == after
    passed("a pod that restarts with its disk keeps its id and its vote")


def scale_while_kafka_is_down(release: Release) -> None:
    pod = CAPTURE[1]
    run("kubectl", "patch", "hpa", "clicktally-capture", "-p", '{"spec": {"minReplicas": 2}}')
    release.start(pod)
    release.settle()
    assert release.call(pod, 9443, "/v1/cluster")[0] == 421
    passed("a capture pod that the autoscaler adds holds no replica")
    kafka = release.kafka()
    os.kill(kafka, signal.SIGSTOP)
    try:
        until("/readyz misses Kafka", lambda: release.call(pod, 8443, "/readyz")[0] == 503)
        release.send_clicks(pod, "fast")
        assert all(release.is_ready(running) for running in list(release.pods.running))
        passed("every pod stays ready without Kafka")
        release.pods.send(pod, signal.SIGTERM)
        until("the pod has closed its port", lambda: release.call(pod, 8443, "/healthz")[0] == 0)
        # Longer than a node waits by default.
        time.sleep(6)
        assert not release.pods.has_exited(pod), "the pod has stopped with clicks in its spool"
    finally:
        os.kill(kafka, signal.SIGCONT)
    assert release.pods.wait(pod) == 0
    release.settle()
    release.expect_all_clicks(NODES[0])
    passed("a stopping capture pod waits for Kafka, empties its spool and leaves the cluster")
    release.start(pod)
    release.send_clicks(pod)
    passed("it joins again on the same disk")


def pass_an_executors_night() -> Any:
    """Returns the spec of the executor's pod."""

    def pending() -> list[Any]:
        found = control_plane.get("pods", "-l", "job-name=night")["items"]
        return [pod for pod in found if pod["status"]["phase"] == "Pending"]

    run("kubectl", "create", "job", "night", f"--from=cronjob/{EXECUTOR}")
    [first] = until("the executor's pod exists", pending)
    exited = '{"status": {"phase": "Succeeded"}}'
    name = first["metadata"]["name"]
    run("kubectl", "patch", "pod", name, "--subresource", "status", "--type", "merge", "-p", exited)
    [second] = until("the executor's pod is replaced", pending)
    assert first["spec"]["hostname"] == second["spec"]["hostname"] == EXECUTOR
    run("kubectl", "patch", "job", "night", "-p", '{"spec": {"activeDeadlineSeconds": 1}}')
    until("the deadline has removed the executor", lambda: not pending())
    passed("an executor that exits is replaced under the same host name, until its deadline")
    return second["spec"]


def bill_by_night_and_by_day(release: Release) -> None:
    bill = f"{{billing,run,--day,{release.last_click_day},--config,/etc/clicktally/config/node.toml}}"
    release.pods.start(EXECUTOR, pass_an_executors_night())
    until("the executor listens", lambda: "listens on" in release.pods.log(EXECUTOR).read_text())
    required = 'extraEnv=[{"name": "CLICKTALLY_BILLING__EXECUTORS_REQUIRED", "value": "true"}]'
    release.command(bill, "--set-json", required)
    passed("a run that requires executors reaches the chart's executor by its name, over TLS")
    release.stop(EXECUTOR)
    release.command(bill)
    passed("a run works without the executor")


def check(stack: ExitStack, folder: Path) -> None:
    control_plane.start(stack, folder)
    manifests.check_admission()
    passed("the API server admits the chart under the restricted standard, and wrong values are refused")
    manifests.check_executors()
    manifests.check_executors_in_summer_time()
    passed("executors are optional, have the names that the nodes call, and get no password")
    manifests.check_logins(folder / "mirror")
    passed("the mirror escapes its logins, and the nodes get OAuth's settings and an IPv6 address")
    manifests.check_policies_on_eks()
    passed("on EKS, the policies admit each Service and the agent of Pod Identity")
    manifests.check_load_balancers()
    passed("a new load balancer keeps and admits the clients' addresses, and an installed one keeps its kind")
    manifests.check_rollouts()
    passed("a rollout waits for each node, also before Kubernetes 1.34")
    if sys.argv[1:] == ["api"]:
        install(folder, "127.0.0.1:9092", "postgres://clicktally@127.0.0.1:5432")
        for pod in NODES:
            control_plane.report_ready(pod)
        evict_one_and_no_second(NODES[0])
        passed("the chart installs without a warning, and a second eviction is refused")
        pass_an_executors_night()
        return
    binary = Path(os.environ["CLICKTALLY_BIN"]).resolve()
    manifests.check_configurations(binary, folder)
    passed("the binary accepts each configuration")
    manifests.check_lifetimes(binary)
    passed("the lifetimes are those of `config init`, and off by default")
    manifests.check_first_installation(folder)
    passed("the first installation of the manual has the settings of `config init`")
    release = Release(stack, folder, binary)
    release.start(*NODES, CAPTURE[0])
    release.send_clicks(CAPTURE[0])
    release.expect_all_clicks(NODES[0])
    passed("the chart installs without a warning; its pods found a cluster over TLS, and count clicks")
    lose_each_disk(release)
    scale_while_kafka_is_down(release)
    status = release.command("{cluster,status}")
    assert all(str(node) in status for node in release.settle().values()) and "HALTED" not in status, status
    passed("the chart's Job shows the cluster's status, and nothing is halted")
    release.run_job("backup", control_plane.get("cronjob", "clicktally-backup")["spec"]["jobTemplate"]["spec"])
    assert any((release.pods.claim("shared") / "backups").iterdir())
    passed("the chart's CronJob makes a backup")
    bill_by_night_and_by_day(release)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    folder = Path(tempfile.mkdtemp(prefix="clicktally-chart-"))
    # PostgreSQL runs as another user than root.
    folder.chmod(0o711)
    try:
        with ExitStack() as stack:
            check(stack, folder)
    except BaseException:
        print(f"The logs are in {folder}", file=sys.stderr)
        raise
    shutil.rmtree(folder)


main()
