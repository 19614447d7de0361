"""Tests of the alert rules in examples/deploy/alerts.yaml, evaluated by promtool."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

RULES = Path(__file__).parents[2] / "examples" / "deploy" / "alerts.yaml"
MINUTES = 70
GB = 10**9
HEALTHY = {
    "up": 1,
    "distinv_healthy": 1,
    "distinv_ready": 1,
    "distinv_has_leader": 1,
    "distinv_commit_stall_seconds": 0,
    "distinv_disk_free_bytes": 5 * GB,
    "distinv_disk_size_bytes": 100 * GB,
    "distinv_limit_used": 79,
    "distinv_limit_max": 100,
}
CASES = {
    "healthy": ({}, []),
    "server hangs": ({"distinv_healthy": 0, "distinv_ready": 0}, ["Hangs", "NotReady"]),
    "commits stall": ({"distinv_commit_stall_seconds": "0+60"}, ["CommitsStalled"]),
    "a namesake serves": ({"distinv_namesake": 1}, ["Namesake"]),
    "the shared log is unsafe": ({"distinv_shared_log_unsafe": 1}, ["SharedLogUnsafe"]),
    "a backup has failed": ({"distinv_backup_failing": 1}, ["BackupFailing"]),
    "a copy has stopped": ({"distinv_copy_age_seconds": "0+60"}, ["CopyBehind"]),
    "a credential expires": ({"distinv_credential_remaining_seconds": 9}, ["CredentialExpires"]),
    "a credential has months left": ({"distinv_credential_remaining_seconds": 10**7}, []),
    "a copy keeps up": ({"distinv_copy_age_seconds": 6}, []),
    "one server misses a copy's age": ({"distinv_copy_age_seconds": [0, 900, 900]}, ["CopyBehind"]),
    "one server overstates a copy's age": ({"distinv_copy_age_seconds": [1, 6, 900]}, []),
    "a commit is slow": ({"distinv_commit_stall_seconds": 2}, []),
    "no leader": ({"distinv_has_leader": 0, "distinv_commit_stall_seconds": 60}, ["NoLeader"]),
    "large disk is nearly full": ({"distinv_disk_free_bytes": GB}, ["LowDisk"]),
    "small disk has free space": (
        {"distinv_disk_free_bytes": GB, "distinv_disk_size_bytes": GB},
        [],
    ),
    "disk is filling up": ({"distinv_disk_free_bytes": f"{5 * GB}-10000000"}, ["DiskFillsUp"]),
    "a limit is nearly full": ({"distinv_limit_used": 80}, ["LimitFillsUp"]),
    "a limit is zero": ({"distinv_limit_used": 0, "distinv_limit_max": 0}, ["LimitFillsUp"]),
}


@pytest.mark.slow
def test_each_fault_fires_exactly_its_alerts(tmp_path: Path) -> None:
    if shutil.which("promtool") is None:
        pytest.skip("promtool is not installed")
    tests = [
        {
            "name": name,
            "input_series": [
                {
                    "series": f'{metric}{{job="distinv",instance="{number}"}}',
                    "values": f"{value}x{MINUTES}",
                }
                for metric, values in (HEALTHY | changes).items()
                for number, value in enumerate(values if isinstance(values, list) else [values])
            ],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": f"{MINUTES}m",
                    "exp_samples": [
                        {"labels": f'{{alertname="Distinv{alert}"}}', "value": 1}
                        for alert in firing
                    ],
                }
            ],
            "interval": "1m",
        }
        for name, (changes, firing) in CASES.items()
    ]
    path = tmp_path / "tests.yaml"
    path.write_text(json.dumps({"rule_files": [str(RULES)], "tests": tests}))
    ran = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr
