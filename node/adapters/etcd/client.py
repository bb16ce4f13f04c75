#!/usr/bin/env python3
"""Speaks with etcd for the clients of whitewater, by its HTTP API."""

import base64
import json

import admin
import revisioned
import upgrade
from clients import REGISTER, refusal, serve
from revisioned import EtcdError, call, encode


def execute(node, request):
    kind, key = request["type"], encode(request.get("key"))
    if kind in admin.SUPPORTED:
        return admin.answer(node, request)
    if kind in upgrade.SUPPORTED:
        return upgrade.answer(node, request)
    if kind in revisioned.SUPPORTED:
        return revisioned.answer(node, request)
    if kind == "local-read" and isinstance(request["key"], dict) and "store" in request["key"]:
        return {"value": revisioned.replica(node, request["key"]["store"])}
    if kind in ("read", "local-read"):
        kvs = call(node, "kv/range", key=key, serializable=kind != "read" or revisioned.SERIALIZABLE_READS).get("kvs")
        return {"value": json.loads(base64.b64decode(kvs[0]["value"])) if kvs else None}
    if kind == "write":
        return call(node, "kv/put", key=key, value=encode(request["value"])) and {}
    if kind == "cas":
        found = call(node, "kv/range", key=key).get("kvs")
        if not found or found[0]["value"] != encode(request["from"]):
            return refusal(22 if found else 20, "another value")
        same = {"key": key, "target": "MOD", "result": "EQUAL", "modRevision": found[0]["mod_revision"]}
        put = {"requestPut": {"key": key, "value": encode(request["to"])}}
        if call(node, "kv/txn", compare=[same], success=[put]).get("succeeded"):
            return {}
        return refusal(30, "it was written meanwhile")
    return call(node, "maintenance/defragment") and {} or {}


def answer(node, request):
    try:
        return execute(node, request)
    except EtcdError as error:
        return refusal(error.code, str(error))


serve(answer, {**REGISTER, **revisioned.SUPPORTED, **admin.SUPPORTED, **upgrade.SUPPORTED, "defragment": []})
