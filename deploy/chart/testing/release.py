"""An installation of the chart, with real Kafka and PostgreSQL, whose pods run in sandboxes."""

import json
import signal
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import control_plane
from control_plane import NAMESPACE
from manifests import CHART, admitted
from processes import attempt, children, run, server, until
from sandbox import Sandboxes

NODES = [f"clicktally-{ordinal}" for ordinal in range(3)]
CAPTURE = [f"clicktally-capture-{ordinal}" for ordinal in range(2)]
EXECUTOR = "clicktally-executor-0"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"


def install(folder: Path, kafka: str, postgres_url: str) -> Path:
    """Returns the file of values, once the controllers have created the pods."""
    postgres = urlsplit(postgres_url)
    values = folder / "values.json"
    values.write_text(json.dumps({
        "image": {"repository": "clicktally", "tag": "local"},
        "groups": 2,
        "kafka": {"brokers": kafka, "tls": False, "replication": 1, "topicPrefix": "chart-"},
        "postgres": {"host": postgres.hostname, "port": postgres.port, "user": postgres.username, "database": "chart",
                     "sslMode": "disable", "passwordSecret": "postgres"},
        "archive": {"location": "/shared/archive"},
        "backup": {"location": "/shared/backups"},
        "tls": {"operatorsCaSecret": "operators-ca"},
        "capture": {"minReplicas": 1, "holdsReplicas": False},
        "executors": {"count": 1, "shardsAtOnce": 1},
        "extraVolumes": [{"name": "shared", "persistentVolumeClaim": {"claimName": "shared"}}],
        "extraVolumeMounts": [{"name": "shared", "mountPath": "/shared"}],
        # All pods share the processors of one machine.
        "config": {"cluster": {"heartbeat_ms": 200, "election_min_ms": 1000, "election_max_ms": 2000,
                               "node_lease_ms": 2000},
                   "node": {"insecure": True}},
    }))
    done = attempt("helm", "install", "clicktally", CHART, "-n", NAMESPACE, "-f", values)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    until("the pods exist", lambda: set(control_plane.pods()) == {*NODES, CAPTURE[0]})
    return values


def evict_one_and_no_second(pod: str) -> None:
    budget = ("poddisruptionbudget", "clicktally")
    until("the budget allows a disruption", lambda: control_plane.get(*budget)["status"]["disruptionsAllowed"])
    assert control_plane.evict(pod) == ""
    refusal = control_plane.evict(next(other for other in NODES if other != pod))
    assert "disruption budget" in refusal, f"a second eviction was not refused: {refusal}"


class Release:
    def __init__(self, stack: ExitStack, folder: Path, binary: Path) -> None:
        self.folder = folder
        log = folder / "services.log"
        up = ["up", "--nodes", "1", "--http-port", "0", "--print-env", "--data-dir", str(folder / "services")]
        self.services = stack.enter_context(server(log, binary, *up))
        until("Kafka and PostgreSQL run", lambda: "DATABASE_URL=" in log.read_text())
        printed = dict(line.split("=", 1) for line in log.read_text().splitlines() if "=" in line)
        run("psql", printed["DATABASE_URL"], "-c", "CREATE DATABASE chart")
        self.create_secrets(binary, urlsplit(printed["DATABASE_URL"]).password or "unused")
        self.values = install(folder, printed["CLICKTALLY_KAFKA"], printed["DATABASE_URL"])
        members = [f"{pod}.clicktally-peers.{DOMAIN}" for pod in NODES + CAPTURE]
        self.pods = Sandboxes(folder, binary, [*members, f"{EXECUTOR}.clicktally-executors.{DOMAIN}"])
        self.pods.hosts[f"clicktally-admin.{DOMAIN}"] = self.pods.hosts[self.pods.host(NODES[0])]
        stack.callback(self.pods.close)
        self.specs: dict[str, Any] = {}
        self.clicks = 0
        self.last_click_day = ""

    def create_secrets(self, binary: Path, password: str) -> None:
        at = self.folder
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        names = f"subjectAltName=DNS:*.clicktally-peers.{DOMAIN},DNS:clicktally-admin.{DOMAIN}"
        names += f",DNS:*.clicktally-executors.{DOMAIN}"
        for holder in ("node", "operator"):
            authority, its_key = at / f"{holder}-ca.crt", at / f"{holder}-ca.key"
            run(*new, "-subj", f"/CN={holder}s", "-keyout", its_key, "-out", authority)
            run(*new, "-subj", f"/CN={holder}", "-CA", authority, "-CAkey", its_key, "-addext", names, "-addext",
                "basicConstraints=CA:FALSE", "-keyout", at / f"{holder}.key", "-out", at / f"{holder}.crt")
        (at / "client.pem").write_text((at / "operator.crt").read_text() + (at / "operator.key").read_text())
        create = ["access", "--file", str(at / "access.toml"), "create", "ops", "--role", "operator"]
        self.token = json.loads(run(binary, *create, "--output", "json"))["key"]
        for name, *keys in [
            ("clicktally-node-tls", f"file=tls.crt={at}/node.crt", f"file=tls.key={at}/node.key",
             f"file=ca.crt={at}/node-ca.crt"),
            ("operators-ca", f"file=ca.crt={at}/operator-ca.crt"),
            ("clicktally-access", f"file={at}/access.toml"),
            ("clicktally-operator", f"literal=token={self.token}", f"file={at}/client.pem"),
            ("postgres", f"literal=password={password}"),
        ]:
            run("kubectl", "create", "secret", "generic", name, *(f"--from-{key}" for key in keys))

    def call(self, pod: str, port: int, path: str, method: str = "GET", body: Any = None) -> tuple[int, Any]:
        """The status is 0 without an answer."""
        host, at = self.pods.host(pod), self.folder
        command = ["curl", "-q", "-s", "--noproxy", "*", "-m", "8", "-w", "\n%{http_code}", "-X", method]
        command += ["--resolve", f"{host}:{port}:{self.pods.hosts[host]}", "--cacert", f"{at}/node-ca.crt"]
        command += ["--cert", f"{at}/client.pem", "-H", f"Authorization: Bearer {self.token}"]
        command += [] if body is None else ["-d", json.dumps(body)]
        text, status = attempt(*command, f"https://{host}:{port}{path}").stdout.rsplit("\n", 1)
        return int(status), json.loads(text or "null")

    def is_ready(self, pod: str) -> bool:
        """Asks the pod's own probes. Restarts a container that has exited, as a kubelet does."""
        if self.pods.has_exited(pod):
            print(f"  {pod} has exited: {self.pods.log(pod).read_text().splitlines()[-1]}")
            self.pods.start(pod, self.specs[pod])
        container = self.specs[pod]["containers"][0]
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        probes = [container[probe]["httpGet"] for probe in ("startupProbe", "livenessProbe", "readinessProbe")]
        return all(self.call(pod, ports[probe["port"]], probe["path"])[0] == 200 for probe in probes)

    def start(self, *pods: str) -> None:
        created = until("the pods exist", lambda: found if set(pods) <= set(found := control_plane.pods()) else None)
        for pod in pods:
            self.specs[pod] = created[pod]["spec"]
            self.pods.start(pod, self.specs[pod])
        until(f"{pods} are ready", lambda: sum(map(self.is_ready, pods)) == len(pods))
        for pod in pods:
            control_plane.report_ready(pod)

    def stop(self, pod: str) -> None:
        self.pods.send(pod, signal.SIGTERM)
        assert self.pods.wait(pod) == 0

    def cluster(self, pod: str) -> Any:
        return until(f"{pod} shows the cluster", lambda: self.answer(pod, 9443, "/v1/cluster"))

    def answer(self, pod: str, port: int, path: str) -> Any:
        status, body = self.call(pod, port, path)
        return body if status == 200 else None

    def settle(self) -> dict[str, int]:
        """Waits until the nodes are the only members, and vote. Returns the id of each node."""
        ids = {pod: self.cluster(pod)["node"] for pod in NODES}

        def is_settled() -> bool:
            view, voters = self.cluster(NODES[0]), sorted(ids[pod] for pod in NODES)
            members = sorted(member["node"] for member in view["nodes"])
            return members == sorted(ids.values()) and all(sorted(g["voters"]) == voters for g in view["groups"])

        until(f"the members are {ids}, and the nodes vote", is_settled)
        return ids

    def send_clicks(self, pod: str, ack: str = "durable") -> None:
        numbers = range(self.clicks, self.clicks + 20)
        now = int(time.time())
        clicks = [{"event_id": f"e{n}", "ad_id": "ad", "campaign_id": f"c{n % 4}", "timestamp": now} for n in numbers]
        path = f"/v1/clicks?ack={ack}"
        until("clicks are accepted", lambda: (self.call(pod, 8443, path, "POST", clicks)[1] or {}).get("ack") == ack)
        self.clicks = numbers.stop
        self.last_click_day = time.strftime("%Y-%m-%d", time.gmtime(now))

    def expect_all_clicks(self, pod: str) -> None:
        now = int(time.time()) // 60 * 60
        path = f"/v1/ads/ad/aggregated_count?from={now - 1800}&to={now + 120}"
        sent = self.clicks
        until(f"{pod} counts {sent}", lambda: (self.answer(pod, 8443, path) or {}).get("click_count") == sent)

    def kafka(self) -> int:
        started = children(self.services.pid)
        return next(pid for pid in started if b"java" in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")[0])

    def command(self, arguments: str, *values: str) -> str:
        """Runs the chart's Job, and returns its output."""
        values += ("--set", f"command.args={arguments}")
        [job] = admitted("-f", str(self.values), "-s", "templates/command.yaml", *values)
        return self.run_job("command", job["spec"])

    def run_job(self, name: str, job: Any) -> str:
        self.pods.start(name, job["template"]["spec"])
        code, output = self.pods.wait(name), self.pods.log(name).read_text()
        assert code == 0, output
        return output
