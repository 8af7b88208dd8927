"""Short ways to write the JSON of DynamoDB. A key is given as `pk:S sk:N`."""

from __future__ import annotations

SETTINGS = {
    "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
    "SSESpecification": {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": "arn:key"},
    "TableClass": "STANDARD_INFREQUENT_ACCESS",
    "OnDemandThroughput": {"MaxReadRequestUnits": 5},
    "WarmThroughput": {"ReadUnitsPerSecond": 20_000},
    "ResourcePolicy": '{"Statement": []}',
}
RECOVERY = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}


def key_schema(key):
    names = [part.partition(":")[0] for part in key.split()]
    kinds = zip(names, ("HASH", "RANGE"), strict=False)
    return [{"AttributeName": name, "KeyType": kind} for name, kind in kinds]


def attribute_definitions(*keys):
    types = dict(part.split(":") for key in keys for part in key.split())
    return [{"AttributeName": name, "AttributeType": kind} for name, kind in types.items()]


def index(name, key, projection="ALL", kind="Global"):
    shape = {"IndexName": name, "KeySchema": key_schema(key)}
    return f"{kind}SecondaryIndexes", key, shape | {"Projection": {"ProjectionType": projection}}


def definition(name, key, *indexes):
    """The parameters of CreateTable."""
    table = {"TableName": name, "KeySchema": key_schema(key), "BillingMode": "PAY_PER_REQUEST"}
    for group, _, shape in indexes:
        table.setdefault(group, []).append(shape)
    return table | {"AttributeDefinitions": attribute_definitions(key, *(i[1] for i in indexes))}


def new_index(name, key):
    """The parameters of UpdateTable that add a global index."""
    return {
        "AttributeDefinitions": attribute_definitions(key),
        "GlobalSecondaryIndexUpdates": [{"Create": index(name, key)[2]}],
    }
