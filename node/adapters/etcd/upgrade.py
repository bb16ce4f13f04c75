"""Prepares etcd for a change of version (docs/reference/faults.md#rolling-upgrades)."""

import contextlib
import functools
import json
import re
import subprocess
import time

from admin import BACKOFF_S, Json, call
from clients import exchange, refusal

SUPPORTED: dict[str, list[str]] = {"prepare_upgrade": ["from", "to", "nodes"]}


@functools.cache
def minor(version: str) -> tuple[int, int]:
    """The major and minor number of a version, or of the binary at a path."""
    text = subprocess.check_output([version, "--version"], text=True) if "/" in version else version
    found = re.search(r"(\d+)\.(\d+)", text)
    if found is None:
        raise OSError(f"no version in {text!r}")
    return int(found[1]), int(found[2])


def reported(node: str, field: str) -> tuple[int, int]:
    return minor(json.loads(exchange(node, 2379, "GET", "/version")[1]).get(field, ""))


def prepare(via: str, source: tuple[int, int], target: tuple[int, int], nodes: list[str]) -> None:
    if target > source and reported(via, "etcdcluster") != source:
        raise OSError("the cluster has not settled on its version")
    if target >= source:
        return
    if not call(via, "maintenance/status").get("downgradeInfo", {}).get("enabled"):
        call(via, "maintenance/downgrade", action="ENABLE", version=f"{target[0]}.{target[1]}")
    waiting = list(nodes)
    for node in nodes:
        with contextlib.suppress(OSError):
            if reported(node, "storage") == target:
                waiting.remove(node)
    if waiting:
        raise OSError(f"the storage of {', '.join(waiting)} is not downgraded yet")


def answer(node: str, request: Json) -> Json:
    try:
        prepare(node, minor(request["from"]), minor(request["to"]), request["nodes"])
    except OSError as error:
        time.sleep(BACKOFF_S)
        return refusal(0, str(error))
    return {}
