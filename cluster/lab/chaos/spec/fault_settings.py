"""Converts a validated fault of an Experiment to the injection settings for a component.

This module does no I/O.
"""

from __future__ import annotations

import base64

from cluster.machinery import quantity
from cluster.machinery.cel.clock import parse_duration
from cluster.machinery.meta import Object


def seconds(text: str) -> float:
    return parse_duration(text).seconds


def settings(fault: Object, *, of_pods: bool) -> Object:
    """Convert a fault to the injection settings that all its targets share. Raises ValueError."""
    match fault["action"]:
        case "Partition":
            return {"cut": True} | (_packet_filter(fault) if of_pods else {})
        case "Network":
            return _network(fault["network"]) | (_packet_filter(fault) if of_pods else {})
        case "Disk":
            disk = fault["disk"]
            state = {name: disk[name] for name in ("full", "failing", "torn")}
            return {"delay_s": seconds(disk["delay"]), "flipped_bits": disk["flippedBits"], **state}
        case "PowerOff":
            return {"unsynced": fault.get("powerOff", {}).get("unsynced", "Discard")}
        case "Clock":
            return _clock(fault["clock"], of_pods)
        case "CPU":
            load = {"load": fault.get("loadPercent", 100) / 100} if of_pods else {}
            return {"processes": fault.get("processes", 2), **load}
        case "Memory":
            return (
                _pod_memory(fault) if of_pods else {"bytes": size_bytes(fault["memory"], "memory")}
            )
        case "DeletePod" if "gracePeriodSeconds" in fault:
            return {"grace_period_s": fault["gracePeriodSeconds"]}
    block = fault["action"].lower()
    return _BLOCKS[block](fault[block]) if block in _BLOCKS else {}


def size_bytes(text: str, field: str, *, may_be_zero: bool = False) -> int:
    try:
        size = quantity.value(text)
    except ValueError:
        size = -1
    if size < 0 or not (size or may_be_zero):
        raise ValueError(f"{field}: expected a positive quantity such as 256Mi, found {text!r}")
    return size


def _packet_filter(fault: Object) -> Object:
    direction = fault.get("direction", "Out" if fault["oneWay"] else "Both").lower()
    return {"direction": direction} | {n: fault[n] for n in ("ports", "protocol") if n in fault}


def _network(network: Object) -> Object:
    bandwidth = network.get("bandwidth", "0")
    found: Object = {
        "delay_s": seconds(network["delay"]),
        "jitter_s": seconds(network["jitter"]),
        "loss": network["lossPercent"] / 100,
        "bytes_per_s": 0 if bandwidth == "0" else size_bytes(bandwidth, "network.bandwidth"),
    }
    for name in ("reorder", "duplicate", "corrupt"):
        if f"{name}Percent" in network:
            found[name] = network[f"{name}Percent"] / 100
    if "reorderGap" in network:
        found["reorder_gap"] = network["reorderGap"]
    if correlations := network.get("correlationPercent"):
        found["correlation"] = {name: percent / 100 for name, percent in correlations.items()}
    return found


def _clock(clock: Object, of_pods: bool) -> Object:
    ahead = {"ahead_s": seconds(clock["ahead"])}
    if of_pods:
        return ahead | {"clock_ids": clock.get("clockIds", ["CLOCK_REALTIME"])}
    return ahead | {"drift": clock["driftPercent"] / 100}


def _pod_memory(fault: Object) -> Object:
    text = fault["memory"]
    amount: Object
    if text.endswith("%"):
        number = text[:-1]
        if not number.replace(".", "", 1).isdecimal() or not 0 < float(number) <= 100:
            raise ValueError(f"memory: expected a percentage up to 100%, found {text!r}")
        amount = {"bytes": 0, "share": float(number) / 100}
    else:
        amount = {"bytes": size_bytes(text, "memory"), "share": 0.0}
    processes, adjustment = fault.get("processes", 1), fault.get("oomScoreAdj", 0)
    return amount | {"processes": processes, "oom_score_adj": adjustment}


def _share_and_delay(block: Object) -> Object:
    return {"share": block["percent"] / 100, "delay_s": seconds(block["delay"])}


def _api(api: Object) -> Object:
    requests = dict(api["requests"])
    return _share_and_delay(api) | {
        "effect": api["effect"],
        "requests": {"user_agent": requests.pop("userAgent"), **requests},
        "code": api["code"],
        "retry_after_s": api["retryAfterSeconds"],
    }


def _dns(dns: Object) -> Object:
    return _share_and_delay(dns) | {"effect": dns["effect"], "names": dns["names"]}


def _io(io: Object) -> Object:
    if mistake := io.get("mistake"):
        mistake = {
            "filling": mistake["filling"],
            "max_occurrences": mistake["maxOccurrences"],
            "max_length": mistake["maxLength"],
        }
    same = {name: io.get(name) for name in ("path", "methods", "errno", "attributes")}
    if (free := io.get("freeSpace")) is not None:
        same["free_bytes"] = size_bytes(str(free), "io.freeSpace", may_be_zero=True)
    return _share_and_delay(io) | same | {"volume_path": io["volumePath"], "mistake": mistake}


def _http(http: Object) -> Object:
    replace = dict(http.get("replace", {}))
    if "body" in replace:
        if "bodyBase64" in replace:
            raise ValueError("http.replace: give either body or bodyBase64")
        replace["body"] = base64.b64encode(replace["body"].encode()).decode()
    elif "bodyBase64" in replace:
        replace["body"] = replace.pop("bodyBase64")
    same = {name: http[name] for name in ("port", "phase", "method", "path", "abort")}
    return _share_and_delay(http) | same | {
        "code": http.get("code", 0),
        "request_headers": http.get("requestHeaders", {}),
        "response_headers": http.get("responseHeaders", {}),
        "replace": replace,
        "patch": http.get("patch", {}),
    }  # fmt: skip


_BLOCKS = {"api": _api, "dns": _dns, "io": _io, "http": _http}
