"""What the API server and the binary make of the rendered chart, before any pod runs."""

import json
import re
import tomllib
from pathlib import Path
from typing import Any

from control_plane import NAMESPACE
from processes import attempt, run

CHART = Path(__file__).parent.parent
CLOUD = ["-f", str(CHART / "testing/cloud-values.yaml")]
PRIMARY = "region.primaryUrl=https://eu.example.com,region.primaryKeySecret=key,region.primaryCaSecret=ca"
EXECUTORS = [*CLOUD, "--set", "executors.count=2,executors.shardsAtOnce=3,config.billing.memory_mib=1024"]
OAUTH = {"saslMechanism": "oauthbearer", "oauthTokenUrl": "https://id.example.com/t", "oauthExtensions": ["pool=a,b"]}
US = {"brokers": "kafka.us.example.com:9096", "user": 'é\\"', "passwordSecret": "kafka-us"}
LOGINS = {"kafka": OAUTH, "postgres": {"host": "2001:db8::1"}, "region": {"name": "eu", "secondaries": {"us": US}}}
MIRROR = [*CLOUD, "--set-json", json.dumps(LOGINS)]
VARIANTS = [
    MIRROR,
    CLOUD,
    EXECUTORS,
    [*CLOUD, "--set", "lifetimes=true,tls.versionMin=1.2", "--kube-version", "1.30.0"],
    [*CLOUD, "--set", "command.args={cluster,drain,3}"],
    [*CLOUD, "--set", "capture.enabled=false,tls.publicSecret=,tls.operatorsCaSecret=,nodes.replicas=5"],
    [*CLOUD, "--set", "region.name=eu,region.secondaries.us.brokers=kafka.us.example.com:9096"],
    [*CLOUD, "--set", "region.name=us,region.number=1,region.primary=eu", "--set", PRIMARY],
]
REFUSED = {
    "profile=0.4": "profile is gone",
    "region.name=us,region.primary=eu": "a secondary needs",
    "region.secondaries.us.brokers=kafka:9096": "region.name must be set",
    "region.name=eu,region.secondaries.us.brokers=kafka:9096,kafka.saslMechanism=oauthbearer": "oauthTokenUrl",
    "nodes.replicas=2": "replicas",
    "nodes.replica=5": "replica",
    "nodes.service.sourceRanges={192.0.2.1}": "sourceRanges",
    "tls.versionMin=1.1": "versionMin",
    "kafka.brokers=kafka": "brokers",
    "postgres.sslMode=disable": "in clear text",
    "kafka.passwordSecret=": "must both be set",
    "image.tag=": "set image.tag or image.digest",
    "archive.location=/archive": "a volume that all pods share",
    "backup.location=/backups": "a volume that all pods share",
    "capture.minReplicas=11": "must not exceed",
    "tls.operatorsCaSecret=": "needs tls.operatorsCaSecret",
    "config.node.data_dir=/data": "config.node.data_dir cannot be set",
    "executors.count=1,config.billing.executors=other:7090": "config.billing.executors cannot be set",
    "executors.count=1,config.nightly.schedule=0 1 * * *": "needs executors.schedule",
    f"executors.count=1,region.name=us,region.number=1,region.primary=eu,{PRIMARY}": "a secondary has no executors",
}
TEMPLATE = ["helm", "template", "clicktally", str(CHART), "-n", NAMESPACE]
DRY_RUN = ["kubectl", "create", "--dry-run=server", "--warnings-as-errors", "-o", "json", "-f", "-"]


def admitted(*values: str) -> list[Any]:
    """The objects as the API server would store them. A warning is a failure."""
    text, objects = run(*DRY_RUN, stdin=run(*TEMPLATE, *values)), []
    while text := text.lstrip():
        found, end = json.JSONDecoder().raw_decode(text)
        objects.append(found)
        text = text[end:]
    return objects


def by_name(*values: str) -> dict[tuple[str, str], Any]:
    return {(found["kind"], found["metadata"]["name"]): found for found in admitted(*values)}


def settings(*values: str) -> dict[str, Any]:
    return tomllib.loads(by_name(*CLOUD, *values)["ConfigMap", "clicktally"]["data"]["node.toml"])


def check_admission() -> None:
    run("helm", "lint", "--strict", CHART, *CLOUD)
    assert settings()["sources"] == [{"name": "anonymous"}]
    for values in VARIANTS:
        objects = admitted(*values)
        sets = [found for found in objects if found["kind"] in ("StatefulSet", "Deployment")]
        sets += [found["spec"]["jobTemplate"] for found in objects if found["kind"] == "CronJob"]
        labels = [found["spec"]["template"]["metadata"]["labels"].items() for found in sets]
        for found in objects:
            selector = found.get("spec", {}).get("podSelector") or found.get("spec", {}).get("selector")
            if selector and found["kind"] != "Job":
                wanted = selector.get("matchLabels", selector).items()
                assert any(wanted <= own for own in labels), f"{found['metadata']['name']} selects no pod"
    unsafe = run(*TEMPLATE, *CLOUD, "--set-json", 'extraVolumes=[{"name": "host", "hostPath": {"path": "/srv"}}]')
    refused = attempt(*DRY_RUN, stdin=unsafe)
    assert refused.returncode != 0 and "restricted" in refused.stderr, "the namespace admits an unsafe pod"
    for value, message in REFUSED.items():
        refused = attempt(*TEMPLATE, *CLOUD, "--set", value)
        assert refused.returncode != 0 and message in refused.stderr, f"{value}: {refused.stderr}"


def check_executors() -> None:
    assert not any("executor" in found["metadata"]["name"] for found in admitted(*CLOUD)), "they are on by default"
    objects = by_name(*EXECUTORS)
    addresses = []
    for number in range(2):
        cron = objects["CronJob", f"clicktally-executor-{number}"]["spec"]
        job = cron["jobTemplate"]["spec"]
        assert (cron["schedule"], job["activeDeadlineSeconds"]) == ("40 2 * * *", 3 * 3600)
        pod = job["template"]["spec"]
        assert objects["Service", pod["subdomain"]]["spec"]["clusterIP"] == "None"
        assert ("ServiceAccount", pod["serviceAccountName"]) in objects
        assert pod["containers"][0]["resources"]["requests"] == {"cpu": "3", "memory": "6656Mi"}
        assert [volume["name"] for volume in pod["volumes"] if "secret" in volume] == ["node-tls"]
        addresses.append(f"{pod['hostname']}.{pod['subdomain']}.{NAMESPACE}.svc.cluster.local:7090")
    billing = tomllib.loads(objects["ConfigMap", "clicktally"]["data"]["node.toml"])["billing"]
    assert billing == {"executors": ",".join(addresses), "executors_required": False, "memory_mib": 1024}, billing

    def ports(policy: str, direction: str) -> set[int]:
        rules = objects["NetworkPolicy", policy]["spec"][direction]
        return {port["port"] for rule in rules for port in rule["ports"]}

    assert 7090 in ports("clicktally", "egress") and ports("clicktally-executors", "ingress") == {7090}
    assert ports("clicktally-executors", "egress") == {53, 80, 443, 7090}


def check_executors_in_summer_time() -> None:
    """02:40 does not exist in Berlin on the last Sunday of March, and Kubernetes would skip that night."""
    for zone, expected in {
        "Europe/Berlin": ("40 0 * * *", "Etc/UTC", 4),
        "America/New_York": ("40 6 * * *", "Etc/UTC", 4),
        "Australia/Adelaide": ("10 16 * * *", "Etc/UTC", 4),
        "Asia/Kolkata": ("40 2 * * *", "Asia/Kolkata", 3),
    }.items():
        objects = by_name(*EXECUTORS, "--set", f"config.nightly.time_zone={zone}")
        cron = objects["CronJob", "clicktally-executor-0"]["spec"]
        hours = cron["jobTemplate"]["spec"]["activeDeadlineSeconds"] / 3600
        assert (cron["schedule"], cron["timeZone"], hours) == expected, zone


def check_policies_on_eks() -> None:
    """EKS sees a Service's address, not its pod's. It admits that address if a rule matches the Service's selector."""
    objects = by_name(*EXECUTORS)
    [members] = objects["NetworkPolicy", "clicktally"]["spec"]["egress"][0]["to"]
    for (kind, name), found in objects.items():
        if kind == "Service" and found["spec"].get("clusterIP") != "None":
            assert members["podSelector"]["matchLabels"].items() <= found["spec"]["selector"].items(), name
    for policy in ("clicktally", "clicktally-executors"):
        rules = objects["NetworkPolicy", policy]["spec"]["egress"]
        [agent] = [rule for rule in rules if {"port": 80, "protocol": "TCP"} in rule["ports"]]
        assert [peer["ipBlock"]["cidr"] for peer in agent["to"]] == ["169.254.170.23/32", "fd00:ec2::23/128"]


def check_load_balancers() -> None:
    key, office = "service.beta.kubernetes.io/aws-load-balancer-type", "192.0.2.0/24"
    own = {"type": "LoadBalancer", "sourceRanges": [office], "annotations": {key: "external"}}
    objects = by_name(*CLOUD, "--set-json", f"nodes.service={json.dumps(own)}")
    for name, callers, kind, cidr in [("clicktally-capture", "senders", "nlb", "0.0.0.0/0"),
                                      ("clicktally", "clients", "external", office)]:
        service, [rule] = objects["Service", name], objects["NetworkPolicy", f"clicktally-{callers}"]["spec"]["ingress"]
        assert service["metadata"]["annotations"] == {key: kind}
        assert service["spec"]["externalTrafficPolicy"] == "Local"
        assert service["spec"]["loadBalancerSourceRanges"] == [cidr]
        assert rule["from"] == [{"podSelector": {}}, {"ipBlock": {"cidr": cidr}}]
    upgrade = [*TEMPLATE, *CLOUD, "--dry-run=server", "--take-ownership"]
    run("kubectl", "create", "service", "loadbalancer", "clicktally-capture", "--tcp", "443")
    assert key not in run(*upgrade), "an upgrade replaces a Classic Load Balancer"
    run("kubectl", "annotate", "service", "clicktally-capture", f"{key}=nlb")
    assert key in run(*upgrade), "an upgrade replaces an NLB"
    run("kubectl", "delete", "service", "clicktally-capture")
    assert "tls_version_min" not in settings()["node"]
    assert settings("--set", "tls.versionMin=1.2")["node"]["tls_version_min"] == "1.2"


def check_rollouts() -> None:
    for version, heeds_min_ready in [("v1.33.5-eks-113cf36", False), ("v1.34.0-eks-113cf36", True)]:
        nodes = by_name(*CLOUD, "--kube-version", version)["StatefulSet", "clicktally"]["spec"]
        # A founder needs its peers to become ready, and Kubernetes refuses a change of this field.
        assert nodes["podManagementPolicy"] == "Parallel"
        probe = nodes["template"]["spec"]["containers"][0]["readinessProbe"]
        waits_s = (probe["successThreshold"] - 1) * probe["periodSeconds"]
        assert waits_s == 0 if heeds_min_ready else waits_s >= nodes["minReadySeconds"], version


def check_lifetimes(binary: Path) -> None:
    def lifetimes(config: dict[str, Any]) -> dict[str, Any]:
        keys = {key: value for table in config.values() if isinstance(table, dict) for key, value in table.items()}
        return {key: value for key, value in keys.items() if value and key.endswith("_days")}

    assert lifetimes(settings()) == {"set_aside_days": 30}, "an upgrade deletes more by itself"
    production = lifetimes(tomllib.loads(run(binary, "config", "init")))
    assert lifetimes(settings("--set", "lifetimes=true")) == production
    assert settings("--set", "lifetimes=true,config.privacy.archive_days=0")["privacy"]["archive_days"] == 0


def check_first_installation(folder: Path) -> None:
    page = (CHART / "../../docs/operating/kubernetes.md").read_text()
    values = folder / "first-install.yaml"
    values.write_text(re.findall(r"(?s)```yaml\n(.*?)```", page)[0])
    objects = by_name("-f", str(values))
    for name in ("clicktally", "clicktally-capture"):
        run(CHART.parent / "same-settings", stdin=objects["ConfigMap", name]["data"]["node.toml"])


def check_logins(folder: Path) -> None:
    objects = {(found["kind"], found["metadata"]["name"]): found for found in admitted(*MIRROR)}
    node = tomllib.loads(objects["ConfigMap", "clicktally"]["data"]["node.toml"])
    assert "@[2001:db8::1]:5432/" in node["postgres"]["url"] and node["log"]["oauth_extensions"] == ["pool=a,b"], node
    files = objects["ConfigMap", "clicktally-mirror-us"]["data"]
    for login in (
        r'username="\u00e9\\\\\\\"" password="${folder:/etc/mirror/escaped:secondary}";',
        'clientId="clicktally" clientSecret="${folder:/etc/mirror/escaped:primary}" extension_pool="a,b";',
    ):
        assert login in files["mirror.properties"], files["mirror.properties"]
    [mirror] = objects["Deployment", "clicktally-mirror-us"]["spec"]["template"]["spec"]["containers"]
    assert any(found["value"].endswith("allowed.urls=https://id.example.com/t") for found in mirror["env"])
    for name in ("config", "primary", "escaped"):
        assert f"/etc/mirror/{name}" in [mount["mountPath"] for mount in mirror["volumeMounts"]]
        (folder / name).mkdir(parents=True)
    (folder / "config/start-mirror.sh").write_text(files["start-mirror.sh"])
    (folder / "primary/password").write_text(' a"b\\n&$c\nd \r\n')
    command = [word.replace("/etc/mirror", str(folder)) for word in mirror["command"]]
    assert run(*command, "cat", folder / "escaped/primary") == r' a\"b\\n&$c\nd '


def check_configurations(binary: Path, folder: Path) -> None:
    """`config check` reads no other file, and calls no service."""
    file = folder / "node.toml"
    for found in (found for values in VARIANTS for found in admitted(*values)):
        if "node.toml" in found.get("data", {}):
            file.write_text(found["data"]["node.toml"])
            run("env", "CLICKTALLY_NODE__PEER_ADVERTISE=pod:7080", binary, "config", "check", file)
