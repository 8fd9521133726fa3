"""The test of the chart. deploy/chart/test installs its tools."""

import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import control_plane
import manifests
from processes import run, until
from release import CAPTURE, NODES, Release, evict_one_and_no_second, install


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
    passed("a capture pod that the autoscaler adds joins without a vote")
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
    release.settle()
    passed("it joins again on the same disk")


def check(stack: ExitStack, folder: Path) -> None:
    control_plane.start(stack, folder)
    manifests.check_admission()
    passed("the API server admits the chart under the restricted standard, and wrong values are refused")
    if sys.argv[1:] == ["api"]:
        install(folder, "127.0.0.1:9092", "postgres://clicktally@127.0.0.1:5432")
        for pod in NODES:
            control_plane.report_ready(pod)
        evict_one_and_no_second(NODES[0])
        passed("the chart installs without a warning, and a second eviction is refused")
        return
    binary = Path(os.environ["CLICKTALLY_BIN"]).resolve()
    manifests.check_configurations(binary, folder)
    passed("the binary accepts each configuration")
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
