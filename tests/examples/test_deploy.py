"""Tests that the files in examples/deploy match distinv and pass their tools' validation."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from prometheus_client import generate_latest
from starlette.requests import Request

from distinv.cli.main import make_parser
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing import MemoryCluster
from distinv.web import make_app

ROOT = Path(__file__).parents[2]
DEPLOY = ROOT / "examples" / "deploy"


def check(*command):
    if shutil.which(command[0]) is None:
        pytest.skip(f"{command[0]} is not installed")
    ran = subprocess.run(command, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stderr


@pytest.mark.slow
def test_deployment_command_lines_parse(monkeypatch):
    monkeypatch.setenv("DISTINV_CLUSTER", "shop")
    services = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]
    commands = [service["command"].split() for service in services.values()]
    for each in yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text()):
        if "template" in each["spec"]:
            commands.append(each["spec"]["template"]["spec"]["containers"][0]["args"])
    for unit in DEPLOY.glob("*.service"):
        commands.append(
            re.search(r"ExecStart=\S+(.*)", unit.read_text().replace("\\\n", ""))[1].split()
        )
    assert [make_parser().parse_args(command).cluster for command in commands] == ["shop"] * 8


def test_read_only_web_containers_have_a_volume_for_layouts():
    web = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]["web"]
    assert f"layouts:{web['environment']['XDG_CONFIG_HOME']}" in web["volumes"]
    *_, deployment = yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text())
    (web,) = deployment["spec"]["template"]["spec"]["containers"]
    folder = next(each["value"] for each in web["env"] if each["name"] == "XDG_CONFIG_HOME")
    assert {"name": "layouts", "mountPath": folder} in web["volumeMounts"]


def test_servers_without_a_home_keep_backups_beside_their_data_or_take_none():
    services = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]
    commands = [services[f"server-{number}"]["command"].split() for number in (1, 2, 3)]
    _, servers, *_ = yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text())
    commands.append(servers["spec"]["template"]["spec"]["containers"][0]["args"])
    unit = (DEPLOY / "distinv.service").read_text().replace("\\\n", "")
    commands.append(re.search(r"ExecStart=\S+(.*)", unit)[1].split())
    for command in commands:
        options = make_parser().parse_args([*command, "--cluster=shop"])
        assert options.no_backups or options.backups.parent == Path(options.data).parent


def test_kubernetes_never_takes_down_a_second_server():
    """Only evictions respect the disruption budget; rolling updates of a Parallel set do not."""
    manifest = yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text())
    specs = {each["kind"]: each["spec"] for each in manifest}
    servers, budget = specs["StatefulSet"], specs["PodDisruptionBudget"]
    assert servers.get("updateStrategy") == {"type": "OnDelete"}
    assert (budget["maxUnavailable"], budget["selector"]) == (1, servers["selector"])


def test_kubernetes_never_creates_the_cluster():
    """After the loss of all volumes, the servers must wait instead of opening an empty shop."""
    manifest = list(yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text()))
    assert re.findall(r"--expect|\binit", json.dumps(manifest)) == []


def test_server_unit_starts_after_the_clock_is_synchronized():
    after = re.search(r"^After=(.*)", (DEPLOY / "distinv.service").read_text(), re.MULTILINE)
    assert "time-sync.target" in after[1].split()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["distinv.service", "distinv-web.service"])
def test_systemd_accepts_the_unit(name, tmp_path):
    (tmp_path / name).write_text(
        (DEPLOY / name).read_text().replace("/opt/distinv/bin/distinv", sys.executable)
    )
    assert name not in check("systemd-analyze", "verify", tmp_path / name)


@pytest.mark.slow
def test_prometheus_accepts_alerts_and_dashboard_queries(tmp_path):
    dashboard = (DEPLOY / "dashboard.json").read_text().replace("$__rate_interval", "1m")
    queries = [
        each["expr"] for panel in json.loads(dashboard)["panels"] for each in panel["targets"]
    ]
    rules = [{"record": f"query_{at}", "expr": query} for at, query in enumerate(queries)]
    (tmp_path / "rules.yaml").write_text(json.dumps({"groups": [{"name": "a", "rules": rules}]}))
    assert (
        check("promtool", "check", "rules", DEPLOY / "alerts.yaml", tmp_path / "rules.yaml") == ""
    )


@pytest.mark.slow
@pytest.mark.anyio
async def test_docs_alerts_and_dashboard_all_match_the_exported_metrics():
    metrics = ServerMetrics()
    async with MemoryCluster(1, plugins=[metrics]) as shop, shop.client() as client:
        (route,) = [
            route
            for route in make_app(client, needs_credential=False).routes
            if route.path == "/metrics"
        ]
        web = await route.endpoint(Request({"type": "http", "headers": []}))
        text = (generate_latest(metrics.registry) + web.body).decode()
    exported = set(re.findall(r"# TYPE (distinv_\w+)(?<!_created) ", text))

    def named_in(path):
        return set(re.findall(r"(distinv_\w+?)(?:_bucket)?\b", path.read_text("utf-8")))

    assert named_in(ROOT / "docs" / "reference/metrics.md") == exported
    assert named_in(ROOT / "docs" / "run/monitoring.md") <= exported
    assert named_in(DEPLOY / "alerts.yaml") | named_in(DEPLOY / "dashboard.json") <= exported
