"""KubeletConfiguration files as settings of our kubelet."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

from cluster.kubelet import configuration

HEAD = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}


def test_upstream_field_names_map_to_our_settings() -> None:
    given = HEAD | {
        "evictionHard": {"memory.available": "200Mi"},
        "evictionSoft": {"memory.available": "1Gi"},
        "evictionSoftGracePeriod": {"memory.available": "1m30s"},
        "systemReserved": {"cpu": "100m"},
        "podPidsLimit": 100,
        "memorySwap": {"swapBehavior": "LimitedSwap"},
        "cpuManagerPolicy": "static",
        "maxPods": 20,
        "crashLoopBackOff": {"maxContainerRestartPeriod": "1m"},
        "imageGCHighThresholdPercent": 95,
        "imageMinimumGCAge": "1h",
        "imageMaximumGCAge": "240h",
        "imagePullCredentialsVerificationPolicy": "NeverVerifyAllowlistedImages",
        "preloadedImagesVerificationAllowlist": ["registry.example.com/base/*"],
        "containerLogMaxSize": "50Mi",
        "shutdownGracePeriod": "45s",
        "shipLogs": {"url": "http://collector:4318/v1/logs", "format": "otlp"},
    }
    assert configuration.parse(given) == {
        "eviction_hard": {"memory.available": "200Mi"},
        "eviction_soft": {"memory.available": "1Gi"},
        "eviction_soft_grace_s": {"memory.available": 90.0},
        "system_reserved": {"cpu": "100m"},
        "pod_pids_max": 100,
        "may_swap": True,
        "cpu_manager": {"policy": "static"},
        "capacity": {"pods": "20"},
        "backoff_max_s": 60.0,
        "image_gc": {"high_percent": 95, "min_age_s": 3600.0, "max_age_s": 864000.0},
        "image_credentials": {
            "policy": "NeverVerifyAllowlistedImages",
            "allowlist": ["registry.example.com/base/*"],
        },
        "log_size_bytes_max": 50 << 20,
        "shutdown_grace_s": 45.0,
        "ship_logs": {"url": "http://collector:4318/v1/logs", "format": "otlp"},
    }


def test_settings_that_match_our_fixed_behaviour_are_accepted() -> None:
    same = {"topologyManagerScope": "pod", "memoryManagerPolicy": "None", "failSwapOn": False}
    assert configuration.parse(HEAD | same) == {}


def test_the_configuration_can_be_read_from_the_node_as_it_was_given() -> None:
    given = {
        "evictionSoftGracePeriod": {"memory.available": "90s"},
        "maxPods": 20,
        "crashLoopBackOff": {"maxContainerRestartPeriod": "60s"},
        "imageMinimumGCAge": "3600s",
        "containerLogMaxSize": "52428800",
        "enableSystemLogQuery": True,
    }
    secret = {"shipLogs": {"url": "http://a", "headers": {"Authorization": "secret"}}}
    settings = configuration.parse(
        HEAD | given | secret | {"evictionSoft": {"memory.available": "1Gi"}}
    )
    body, _ = asyncio.run(configuration.page(settings))
    told = json.loads(body)["kubeletconfig"]
    assert told.items() >= (HEAD | given).items()
    assert b"secret" not in body
    del told["apiVersion"], told["kind"]
    assert configuration.parse(HEAD | told) == {
        k: v for k, v in settings.items() if k != "ship_logs"
    }


@pytest.mark.parametrize(
    ("more", "why"),
    [
        ({"kind": "Pod"}, "kind KubeletConfiguration, found kind .Pod."),
        ({"topologyManagerPolicy": "some"}, "one of none, best-effort"),
        ({"memoryManagerPolicy": "Static"}, 'only "None" is supported'),
        ({"memorySwap": {"swapBehavior": "UnlimitedSwap"}}, "NoSwap or LimitedSwap"),
        ({"cpuManagerPolicy": "static"}, "needs reservedSystemCPUs, or cpu in systemReserved"),
        ({"cpuManagerPolicyOptions": {"align": "true"}}, "align is not supported here"),
        ({"runOnce": True}, "runOnce is not supported"),
        ({"shutdownGracePeriod": "soon"}, "shutdownGracePeriod"),
        ({"imageGCHighThresholdPercent": 70}, "low <= high"),
        ({"imageMaximumGCAge": "2m"}, "above the minimum age"),
        ({"imagePullCredentialsVerificationPolicy": "Sometimes"}, "not one of the policies"),
        ({"preloadedImagesVerificationAllowlist": ["app"]}, "NeverVerifyAllowlistedImages only"),
        ({"systemReserved": {"cpu": "much"}}, "systemReserved"),
        ({"evictionHard": {"x": "1"}}, "unknown eviction signal"),
        ({"shipLogs": {"url": "nowhere"}}, "ship_logs"),
        ({"shipMetrics": {"url": "http://a", "format": "jsonl"}}, "ship_metrics: unknown format"),
    ],
)
def test_unsupported_and_invalid_settings_are_reported(more: dict[str, Any], why: str) -> None:
    with pytest.raises(ValueError, match=why):
        configuration.parse(HEAD | more)
