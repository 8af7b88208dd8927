"""Programs that use DynamoDB through libraries of others. Each gets the endpoint and a new table's name."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace

import boto3
import pytest
from boto3.dynamodb.conditions import Attr, Key

from tests.tables.shapes import definition, index


def resource(endpoint):
    return boto3.Session().resource("dynamodb", endpoint_url=endpoint)


def output_of(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def aws_cli(endpoint, name):
    def aws(verb, *words):
        start = sys.executable, "-m", "awscli", "--endpoint-url", endpoint, "dynamodb"
        return json.loads(output_of(*start, verb, "--table-name", name, *words))

    aws("create-table", "--cli-input-json", json.dumps(definition(name, "pk:S")))
    add = "--update-expression", "ADD n :n", "--expression-attribute-values", '{":n":{"N":"5"}}'
    new = aws("update-item", "--key", '{"pk":{"S":"é"}}', *add, "--return-values", "ALL_NEW")
    assert new["Attributes"] == {"pk": {"S": "é"}, "n": {"N": "5"}}
    assert aws("scan", "--consistent-read", "--page-size", "1")["Items"] == [new["Attributes"]]


def boto3_resource(endpoint, name):
    table = resource(endpoint).create_table(**definition(name, "pk:S sk:N"))
    table.wait_until_exists()
    with table.batch_writer() as batch:
        for n in range(60):
            batch.put_item({"pk": "a", "sk": n, "odd": bool(n % 2), "tags": {"x"}, "raw": b"\0"})
    table.put_item(Item={"pk": "large", "sk": 0, "text": "x" * 400_000})
    add = {"UpdateExpression": "ADD n :n", "ExpressionAttributeValues": {":n": Decimal("0.1")}}
    new = table.update_item(Key={"pk": "a", "sk": 1}, ReturnValues="UPDATED_NEW", **add)
    assert new["Attributes"] == {"n": Decimal("0.1")}
    found = table.query(
        KeyConditionExpression=Key("pk").eq("a") & Key("sk").between(8, 13),
        FilterExpression=Attr("odd").eq(True) & ~Attr("n").exists(),
        ScanIndexForward=False,
        ConsistentRead=True,
    )
    assert [item["sk"] for item in found["Items"]] == [13, 11, 9]
    pages = table.meta.client.get_paginator("scan").paginate(
        TableName=name, Limit=7, ConsistentRead=True
    )
    assert sum(page["Count"] for page in pages) == 61
    table.delete()
    table.wait_until_not_exists()


def pynamodb(endpoint, name):
    from pynamodb import attributes as a
    from pynamodb.connection import Connection
    from pynamodb.exceptions import PutError
    from pynamodb.indexes import AllProjection, LocalSecondaryIndex
    from pynamodb.models import Model
    from pynamodb.transactions import TransactGet, TransactWrite

    class ByViews(LocalSecondaryIndex):
        class Meta:
            projection = AllProjection()

        forum = a.UnicodeAttribute(hash_key=True)
        views = a.NumberAttribute(range_key=True)

    class Post(Model):
        class Meta:
            table_name, host, billing_mode = name, endpoint, "PAY_PER_REQUEST"

        forum = a.UnicodeAttribute(hash_key=True)
        subject = a.UnicodeAttribute(range_key=True)
        views = a.NumberAttribute(default=0)
        ends = a.TTLAttribute(default_for_new=lambda: timedelta(days=1))
        version = a.VersionAttribute()
        by_views = ByViews()

    Post.create_table(wait=True)
    post, connection = Post("f", "one"), Connection(host=endpoint)
    post.save()
    outdated = Post.get("f", "one", consistent_read=True)
    post.update([Post.views.add(7)])
    assert (post.views, post.version) == (7, 2)
    with pytest.raises(PutError, match="ConditionalCheckFailed"):
        outdated.save()
    with TransactWrite(connection=connection) as writes:
        writes.save(Post("f", "two", views=3))
        writes.update(post, [Post.views.add(1)])
    with TransactGet(connection=connection) as reads:
        later = reads.get(Post, "f", "one")
    assert later.get().views == 8
    assert [each.subject for each in Post.by_views.query("f", consistent_read=True)] == [
        "two",
        "one",
    ]
    assert Post.count("f", consistent_read=True) == 2


def powertools_idempotency(endpoint, name):
    from aws_lambda_powertools.utilities.idempotency import DynamoDBPersistenceLayer, idempotent

    client, charged = boto3.Session().client("dynamodb", endpoint_url=endpoint), []
    client.create_table(**definition(name, "id:S"))

    @idempotent(persistence_store=DynamoDBPersistenceLayer(table_name=name, boto3_client=client))
    def charge(event, context):
        charged.append(event["order"])
        return {"receipt": len(charged)}

    context = SimpleNamespace(get_remaining_time_in_millis=lambda: 60_000)
    assert [charge({"order": n}, context)["receipt"] for n in "abab"] == [1, 2, 1, 2]
    assert charged == ["a", "b"]


def lock_client(endpoint, name):
    from python_dynamodb_lock.python_dynamodb_lock import DynamoDBLockClient

    resource(endpoint).create_table(**definition(name, "lock_key:S sort_key:S"))
    inside, turns = [], []

    def work(number):
        client = DynamoDBLockClient(resource(endpoint), table_name=name)
        for _ in range(3):
            lock = client.acquire_lock("printer", retry_period=timedelta(milliseconds=50))
            inside.append(number)
            time.sleep(0.01)
            turns.append(len(inside))
            inside.remove(number)
            client.release_lock(lock, best_effort=False)
        client.close()

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(work, range(3)))
    assert turns == [1] * 9


def _in_node(program, endpoint, name):
    table = json.dumps(definition(name, "pk:S sk:S", index("byTeam", "gpk:S gsk:S")))
    script = Path(__file__).with_name("dynamodb_apps.js")
    assert output_of("node", script, program, endpoint, table) == "done\n"


def javascript_sdk(endpoint, name):
    _in_node("sdk", endpoint, name)


def electrodb(endpoint, name):
    _in_node("electrodb", endpoint, name)


def connect_dynamodb(endpoint, name):
    _in_node("sessions", endpoint, name)


PROGRAMS = {
    aws_cli: "UpdateItem",
    boto3_resource: "UpdateItem",
    pynamodb: "UpdateItem",
    powertools_idempotency: "PutItem",
    lock_client: "DeleteItem",
    javascript_sdk: "TransactWriteItems",
    electrodb: "UpdateItem",
    connect_dynamodb: "CreateTable",
}
"""Program -> a write of it that would go wrong if it were made twice."""
