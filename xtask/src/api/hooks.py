"""Schemathesis hooks of `cargo xtask test --api`."""

import atexit
import json
from typing import Any

import schemathesis

SHOP = {"name": "shop"}
NODE = {"name": "node-1"}
COMPOSE = "services: {web: {image: 'jaco-probe:dev', pull_policy: never, stop_grace_period: 1s}}"
DOCUMENTS = {"documents": {"name": "spare", "compose": COMPOSE}}

# Requests that name existing objects, so that successful replies are checked too.
EXAMPLES: dict[str, dict[str, Any]] = {
    "Apply": {"body": DOCUMENTS},
    "Plan": {"body": DOCUMENTS},
    "GetDeployment": {"path_parameters": SHOP},
    "DeleteDeployment": {"path_parameters": {"name": "spare"}},
    "GetHistory": {"path_parameters": SHOP},
    "Scale": {"path_parameters": SHOP, "body": {"services": {"web": 1}}},
    "Wait": {"path_parameters": SHOP},
    "GetReplica": {"path_parameters": {"id": "shop-web-0"}},
    "Restart": {"body": {"target": "shop", "in_place": True}},
    "GetLogs": {"query": {"target": "shop"}},
    "Why": {"query": {"subject": "shop-web-0"}},
    "LabelNode": {"path_parameters": NODE, "body": {"set": {"zone": "a"}}},
    "CheckPorts": {"path_parameters": NODE},
    "CordonNode": {"path_parameters": NODE},
    "PlanDrain": {"path_parameters": NODE, "body": {"with_data": True}},
    "UncordonNode": {"path_parameters": NODE},
    "CreateClusterNetwork": {"body": {"name": "shared"}},
    "RemoveClusterNetwork": {"path_parameters": {"name": "shared"}},
    "GetRoute": {"path_parameters": {"domain": "shop.test"}},
    "GetCertificate": {"path_parameters": {"domain": "shop.test"}},
    "GetSecret": {"path_parameters": SHOP},
    "GetConfig": {"path_parameters": SHOP},
    "GetConfigValue": {"path_parameters": SHOP},
    "PushImage": {"body": {"engine": {"reference": "jaco-probe:dev"}}},
    "StoreCredential": {
        "query": {"no_verify": "true"},
        "body": {"registry": "registry.test", "username": "user", "secret": "secret"},
    },
    "RemoveCredential": {"body": {"registry": "registry.test"}},
}

# Whether each operation has had a successful reply.
succeeded: dict[str, bool] = {}


def name_of(operation: Any) -> str:
    return str(operation.definition.raw["operationId"])


@schemathesis.hook
def before_add_examples(context: Any, examples: list[Any]) -> None:
    example = EXAMPLES.get(name_of(context.operation))
    if example:
        examples.append(context.operation.Case(**example))


@schemathesis.hook
def before_call(context: Any, case: Any, kwargs: Any) -> None:
    """Makes every stream end by itself."""
    if name_of(case.operation) == "Wait":
        case.query = {**(case.query or {}), "timeout_ms": 50}
    for endless in ("follow", "watch"):
        if case.query and endless in case.query:
            case.query[endless] = "false"


@schemathesis.deserializer("application/x-ndjson")
def lines(context: Any, response: Any) -> list[Any]:
    return [json.loads(line) for line in response.content.splitlines()]


@schemathesis.hook
def after_call(context: Any, case: Any, response: Any) -> None:
    name = name_of(case.operation)
    succeeded[name] = succeeded.get(name, False) or response.status_code < 300


@schemathesis.check
def no_server_fault(context: Any, response: Any, case: Any) -> None:
    """A single node rightly refuses to move a service, and that error has the status 503."""
    if response.status_code == 503 and response.json()["error"]["code"] == "unschedulable":
        return
    assert response.status_code < 500, f"status {response.status_code}"


@atexit.register
def report() -> None:
    print("Only errors were checked for:", *sorted(it for it in succeeded if not succeeded[it]))
