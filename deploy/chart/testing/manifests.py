"""What the API server and the binary make of the rendered chart, before any pod runs."""

import json
from pathlib import Path
from typing import Any

from control_plane import NAMESPACE
from processes import attempt, run

CHART = Path(__file__).parent.parent
CLOUD = ["-f", str(CHART / "testing/cloud-values.yaml")]
PRIMARY = "region.primaryUrl=https://eu.example.com,region.primaryKeySecret=key,region.primaryCaSecret=ca"
VARIANTS = [
    CLOUD,
    [*CLOUD, "--set", "command.args={cluster,drain,3}"],
    [*CLOUD, "--set", "capture.enabled=false,tls.publicSecret=,tls.operatorsCaSecret=,nodes.replicas=5"],
    [*CLOUD, "--set", "region.name=eu,region.secondaries.us.brokers=kafka.us.example.com:9096"],
    [*CLOUD, "--set", "region.name=us,region.number=1,region.primary=eu", "--set", PRIMARY],
]
REFUSED = {
    "region.name=us,region.primary=eu": "a secondary needs",
    "region.secondaries.us.brokers=kafka:9096": "region.name must be set",
    "nodes.replicas=2": "replicas",
    "nodes.replica=5": "replica",
    "kafka.brokers=kafka": "brokers",
    "kafka.passwordSecret=": "must both be set",
    "image.tag=": "set image.tag or image.digest",
    "archive.location=/archive": "a volume that all pods share",
    "backup.location=/backups": "a volume that all pods share",
    "capture.minReplicas=11": "must not exceed",
    "tls.operatorsCaSecret=": "needs tls.operatorsCaSecret",
    "config.node.data_dir=/data": "config.node.data_dir cannot be set",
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


def check_admission() -> None:
    run("helm", "lint", "--strict", CHART, *CLOUD)
    for values in VARIANTS:
        objects = admitted(*values)
        sets = [found for found in objects if found["kind"] in ("StatefulSet", "Deployment")]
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


def check_configurations(binary: Path, folder: Path) -> None:
    """`config check` reads no other file, and calls no service."""
    file = folder / "node.toml"
    for found in (found for values in VARIANTS for found in admitted(*values)):
        if "node.toml" in found.get("data", {}):
            file.write_text(found["data"]["node.toml"])
            run("env", "CLICKTALLY_NODE__PEER_ADVERTISE=pod:7080", binary, "config", "check", file)
