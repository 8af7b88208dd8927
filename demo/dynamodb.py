"""DynamoDB: a boto3 program that passes on any emulator goes wrong in four ways, and is mended."""

from __future__ import annotations

import inspect
import os
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib.util import find_spec
from typing import Any, NamedTuple

from rich.syntax import Syntax

from kvctl.scenarios.cues import OUTPUT

from .stage import Stage

TITLE = "DynamoDB: stale reads, partial batches, throttling and conflicts on demand"
ONE = {":one": 1}


# ---- the program: each function adds to the stock ----------------------------------------------


def restock(db: Any, sku: str) -> None:
    item = db.get_item(TableName="stock", Key={"sku": sku}).get("Item", {"n": 0})
    db.put_item(TableName="stock", Item={"sku": sku, "n": item["n"] + 1})


def restock_mended(db: Any, sku: str) -> None:
    db.update_item(**add_one(sku))  # UpdateExpression="ADD n :one"


def load(db: Any, sku: str) -> None:
    db.batch_write_item(RequestItems=puts(sku))


def load_mended(db: Any, sku: str) -> None:
    left = puts(sku)
    while left:
        left = with_backoff(db, db.batch_write_item, RequestItems=left)["UnprocessedItems"]


def count(db: Any, sku: str) -> None:
    with suppress(db.exceptions.ClientError):  # "it never fails"
        db.update_item(**add_one(sku))


def count_mended(db: Any, sku: str) -> None:
    with_backoff(db, db.update_item, **add_one(sku))


def book(db: Any, sku: str) -> None:
    with suppress(db.exceptions.TransactionCanceledException):  # "then it was booked before"
        db.transact_write_items(TransactItems=[{"Update": add_one(sku)}])


def book_mended(db: Any, sku: str) -> None:
    with_backoff(db, db.transact_write_items, TransactItems=[{"Update": add_one(sku)}])


def with_backoff(db: Any, call: Callable[..., Any], **request: Any) -> Any:
    for attempt in range(20):
        try:
            return call(**request)
        except db.exceptions.ClientError as error:
            reasons = [error.response["Error"], *error.response.get("CancellationReasons", ())]
            passing = {"ProvisionedThroughputExceededException", "TransactionConflict"}
            if passing.isdisjoint(reason["Code"] for reason in reasons):
                raise
            time.sleep(random.uniform(0, min(1, 0.05 * 2**attempt)))
    return call(**request)


def add_one(sku: str) -> dict[str, Any]:
    update = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": ONE}
    return {"TableName": "stock", "Key": {"sku": sku}, **update}


def puts(sku: str) -> dict[str, Any]:
    return {"stock": [{"PutRequest": {"Item": {"sku": f"{sku}{n}", "n": 1}}} for n in range(25)]}


# ---- the story ---------------------------------------------------------------------------------


class Scene(NamedTuple):
    """A fault, the function that it breaks and the mended one, how they are called, and the right stock."""

    title: str
    fault: str
    wrong: Callable[[Any, str], None]
    mended: Callable[[Any, str], None]
    calls: int
    threads: int
    stock: int


SCENES = (
    Scene("A stale read", "lag n1,n2,n3,n4,n5 10s", restock, restock_mended, 5, 1, 5),
    Scene("Unprocessed items", "throttle n1 10", load, load_mended, 1, 1, 25),
    Scene("Throttling", "throttle n1 3", count, count_mended, 9, 9, 9),
    Scene("TransactionConflict", "delay n1 150ms", book, book_mended, 3, 3, 3),
)


def tell(stage: Stage) -> None:
    """Each function without a fault, then under it, then mended."""
    if find_spec("boto3") is None:
        raise SystemExit("this demo uses boto3: pip install boto3")
    stage.title(TITLE)
    db = connect(stage)
    db.create_table(
        TableName="stock",
        KeySchema=[{"AttributeName": "sku", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "sku", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    stage.kvctl("tables")
    for scene in SCENES:
        stage.title(scene.title)
        stage.show(Syntax(inspect.getsource(scene.wrong), "python", word_wrap=True))
        calm = play(db, scene, scene.wrong, "calm")
        stage.say(f"While all is well, the stock is {calm} of {scene.stock}. Now comes a fault:")
        stage.kvctl("fault", *scene.fault.split(), "--for", "2m", "--yes", screen=OUTPUT)
        found = play(db, scene, scene.wrong, "broken")
        name = scene.wrong.__name__
        stage.claim(
            f"{name} goes wrong: the stock is {found} of {scene.stock}",
            found < scene.stock,
            screen=OUTPUT,
        )
        stage.say("The mended function meets the same fault:")
        for shown in (scene.mended, with_backoff) if scene.wrong is load else (scene.mended,):
            stage.show(Syntax(inspect.getsource(shown), "python", word_wrap=True))
        found = play(db, scene, scene.mended, "mended")
        stage.claim(f"{name}_mended holds: {found} of {scene.stock}", found == scene.stock)
        stage.kvctl("fault", "heal", "--all")


def play(db: Any, scene: Scene, function: Callable[[Any, str], None], act: str) -> int:
    """Call a function as the scene says. Returns the stock that it has made."""
    sku = f"{scene.wrong.__name__}-{act}"
    with ThreadPoolExecutor(scene.threads) as pool:
        list(pool.map(function, [db] * scene.calls, [sku] * scene.calls))
    items = with_backoff(db, db.scan, TableName="stock", ConsistentRead=True)["Items"]
    return sum(int(item["n"]) for item in items if item["sku"].startswith(sku))


def connect(stage: Stage) -> Any:
    """A client of n1 that takes Python's values, and tries each call twice."""
    import boto3
    from botocore.config import Config

    doors = {door["protocol"]: door["address"] for door in stage.status()["nodes"][0]["doors"]}
    if "dynamodb" not in doors:
        raise SystemExit("the demo's DynamoDB ports are in use")
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    session = boto3.Session("dummy", "dummy", region_name="local")
    settings = Config(retries={"total_max_attempts": 2}, proxies={})
    endpoint = f"http://{doors['dynamodb']}"
    return session.resource("dynamodb", endpoint_url=endpoint, config=settings).meta.client
