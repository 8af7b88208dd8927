"""The JSON of each operation, and the checks that need no table.

Promises: a parameter that is not declared here is refused by its name. A body is decoded only if that
takes bounded memory. Never: ignores a parameter.
"""

from __future__ import annotations

import re
from collections.abc import Sized
from functools import cache, lru_cache
from typing import Annotated, Any, TypeAlias

import msgspec
from msgspec import Meta, Struct

from kvnode import config
from kvnode.protocol.dynamodb.errors import SERIALIZATION, ApiError, invalid, unsupported
from kvnode.protocol.dynamodb.values import Attributes

Long: TypeAlias = Annotated[int, Meta(ge=-(1 << 63), le=(1 << 63) - 1)]
AttributeName: TypeAlias = Annotated[str, Meta(min_length=1, max_length=255)]
NAME_PATTERN = "[a-zA-Z0-9_.-]+"
ARN = re.compile(r"arn:[\w-]+:dynamodb:[\w-]*:\d*:table/")
CHOICES = {
    "returnConsumedCapacity": ("INDEXES", "TOTAL", "NONE"),
    "returnItemCollectionMetrics": ("SIZE", "NONE"),
    "returnValues": ("ALL_NEW", "UPDATED_OLD", "ALL_OLD", "NONE", "UPDATED_NEW"),
    "returnValuesOnConditionCheckFailure": ("ALL_OLD", "NONE"),
    "select": ("SPECIFIC_ATTRIBUTES", "COUNT", "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES"),
    "keyType": ("HASH", "RANGE"),
    "attributeType": ("B", "N", "S"),
    "projectionType": ("ALL", "INCLUDE", "KEYS_ONLY"),
    "billingMode": ("PROVISIONED", "PAY_PER_REQUEST"),
}
LEGACY = {
    **dict.fromkeys(("Expected", "ConditionalOperator"), "ConditionExpression"),
    **dict.fromkeys(("QueryFilter", "ScanFilter"), "FilterExpression"),
    "AttributeUpdates": "UpdateExpression",
    "AttributesToGet": "ProjectionExpression",
    "KeyConditions": "KeyConditionExpression",
}
"""Legacy parameter -> what has replaced it."""


class Parameters(Struct, rename="pascal", forbid_unknown_fields=True, gc=False):
    """An object of a request. Its subclasses have the names of the API's shapes, where they are one."""


class TableInput(Parameters):
    table_name: str | None = None


# ---- items -------------------------------------------------------------------------------------


class WriteInput(TableInput):
    condition_expression: str | None = None
    expression_attribute_names: dict[str, str] | None = None
    expression_attribute_values: Attributes | None = None
    return_values: str | None = None
    return_values_on_condition_check_failure: str | None = None
    return_consumed_capacity: str | None = None
    return_item_collection_metrics: str | None = None


class PutItemInput(WriteInput):
    item: Attributes | None = None


class DeleteItemInput(WriteInput):
    key: Attributes | None = None


class UpdateItemInput(DeleteItemInput):
    update_expression: str | None = None


class PutRequest(Parameters):
    item: Attributes


class DeleteRequest(Parameters):
    key: Attributes


class WriteRequest(Parameters, omit_defaults=True):
    put_request: PutRequest | None = None
    delete_request: DeleteRequest | None = None


class BatchWriteItemInput(Parameters):
    request_items: dict[str, list[WriteRequest]] | None = None
    return_consumed_capacity: str | None = None
    return_item_collection_metrics: str | None = None


class TransactWriteItem(Parameters):
    put: PutItemInput | None = None
    update: UpdateItemInput | None = None
    delete: DeleteItemInput | None = None
    condition_check: DeleteItemInput | None = None


class TransactWriteItemsInput(Parameters):
    transact_items: list[TransactWriteItem]
    client_request_token: Annotated[str, Meta(min_length=1, max_length=36)] | None = None
    return_consumed_capacity: str | None = None
    return_item_collection_metrics: str | None = None


class ReadInput(TableInput):
    projection_expression: str | None = None
    expression_attribute_names: dict[str, str] | None = None
    consistent_read: bool | None = None
    return_consumed_capacity: str | None = None


class GetItemInput(ReadInput):
    key: Attributes | None = None


class KeysAndAttributes(Parameters, omit_defaults=True):
    keys: list[Attributes]
    projection_expression: str | None = None
    expression_attribute_names: dict[str, str] | None = None
    consistent_read: bool | None = None


class BatchGetItemInput(Parameters):
    request_items: dict[str, KeysAndAttributes] | None = None
    return_consumed_capacity: str | None = None


class TransactGetItem(Parameters):
    get: GetItemInput


class TransactGetItemsInput(Parameters):
    transact_items: list[TransactGetItem]
    return_consumed_capacity: str | None = None


class PageInput(ReadInput):
    index_name: str | None = None
    filter_expression: str | None = None
    expression_attribute_values: Attributes | None = None
    select: str | None = None
    limit: Long | None = None
    exclusive_start_key: Attributes | None = None


class QueryInput(PageInput):
    key_condition_expression: str | None = None
    scan_index_forward: bool | None = None


class ScanInput(PageInput):
    segment: Long | None = None
    total_segments: Long | None = None


# ---- tables ------------------------------------------------------------------------------------


class KeySchemaElement(Parameters):
    attribute_name: AttributeName
    key_type: str


class AttributeDefinition(Parameters):
    attribute_name: AttributeName
    attribute_type: str


class ProvisionedThroughput(Parameters):
    read_capacity_units: Long
    write_capacity_units: Long


class Projection(Parameters, omit_defaults=True):
    projection_type: str
    non_key_attributes: list[AttributeName] | None = None


class IndexAction(Parameters):
    index_name: str
    provisioned_throughput: ProvisionedThroughput | None = None


class IndexDefinition(IndexAction, kw_only=True):
    key_schema: list[KeySchemaElement]
    projection: Projection


class GlobalSecondaryIndexUpdate(Parameters):
    create: IndexDefinition | None = None
    update: IndexAction | None = None
    delete: IndexAction | None = None


class ResourceTag(Parameters):
    key: Annotated[str, Meta(min_length=1, max_length=128)]
    value: Annotated[str, Meta(max_length=256)]


class TableSettings(TableInput):
    attribute_definitions: list[AttributeDefinition] | None = None
    billing_mode: str | None = None
    provisioned_throughput: ProvisionedThroughput | None = None
    deletion_protection_enabled: bool | None = None
    stream_specification: dict[str, Any] | None = None
    sse_specification: dict[str, Any] | None = msgspec.field(default=None, name="SSESpecification")
    table_class: str | None = None
    """These three may only ask for what is so anyway."""


class CreateTableInput(TableSettings):
    key_schema: list[KeySchemaElement] | None = None
    local_secondary_indexes: list[IndexDefinition] | None = None
    global_secondary_indexes: list[IndexDefinition] | None = None
    tags: list[ResourceTag] | None = None


class UpdateTableInput(TableSettings):
    global_secondary_index_updates: list[GlobalSecondaryIndexUpdate] | None = None


class ListTablesInput(Parameters):
    exclusive_start_table_name: str | None = None
    limit: Long | None = None


class TimeToLiveSpecification(Parameters):
    enabled: bool
    attribute_name: AttributeName


class UpdateTimeToLiveInput(TableInput, kw_only=True):
    time_to_live_specification: TimeToLiveSpecification


class ResourceInput(Parameters):
    resource_arn: str


class TagResourceInput(ResourceInput):
    tags: list[ResourceTag]


class UntagResourceInput(ResourceInput):
    tag_keys: list[str]


# ---- decoding ----------------------------------------------------------------------------------

_decoder = cache(msgspec.json.Decoder)


def count_marks(body: bytes) -> int:
    """At least the objects, arrays and commas of a body. Raises `ApiError` if they are too many."""
    marks = sum(map(body.count, b"{[,"))
    if marks > (most := config.TABLE_BODY_MARKS_MAX):  # they may stand in strings
        plain = body.replace(b"\\\\", b"").replace(b'\\"', b"")
        marks = inside = 0
        for start in range(0, len(plain), config.READ_BYTES):
            pieces = plain[start : start + config.READ_BYTES].split(b'"')
            marks += sum(map(b"".join(pieces[inside::2]).count, b"{[,"))
            inside = (inside + len(pieces) - 1) % 2
            if marks > most:
                raise invalid(f"The request has more than {most} JSON objects, arrays and commas")
    return marks


def decode(shape: type, body: bytes) -> Any:
    """The parameters in a body. Raises `ApiError`."""
    try:
        return _decoder(shape).decode(body)
    except RecursionError:
        raise invalid("Nesting Levels have exceeded supported limits") from None
    except msgspec.ValidationError as error:
        unknown = re.match("Object contains unknown field `(.*?)`", str(error))
        raise _refusal(unknown[1], body) if unknown else invalid(str(error)) from None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ApiError(SERIALIZATION, f"The body is no JSON in UTF-8: {error}") from None


def _refusal(name: str, body: bytes) -> ApiError:
    if name not in LEGACY:
        return unsupported(f"The parameter {name[:80]}")
    if f'"{LEGACY[name]}"'.encode() not in body:
        return unsupported(f"The legacy parameter {name}, which {LEGACY[name]} has replaced,")
    return invalid(
        "Can not use both expression and non-expression parameters in the same request: "
        f"Non-expression parameters: {{{name}}} Expression parameters: {{{LEGACY[name]}}}"
    )


def violation(*found: tuple[object, str, str]) -> ApiError:
    """The error for parameters that break constraints: value (`...` to leave it out), place, and rule."""
    texts = []
    for value, place, rule in found:
        shown = "" if value is ... else " null" if value is None else f" '{str(value)[:1_024]}'"
        texts.append(f"Value{shown} at '{place}' failed to satisfy constraint: Member must {rule}")
    errors = "1 validation error" if len(found) == 1 else f"{len(found)} validation errors"
    return invalid(f"{errors} detected: {'; '.join(texts)}")


def required(value: Any, place: str) -> Any:
    """A parameter that must be given. Raises `ApiError`."""
    if value is None:
        raise violation((None, place, "not be null"))
    return value


def check_choices(within: str = "", /, **given: str | None) -> None:
    """Refuse parameters that are none of their `CHOICES`. Raises `ApiError`."""
    wrong = [
        (value, within + name, f"satisfy enum value set: [{', '.join(CHOICES[name])}]")
        for name, value in given.items()
        if value is not None and value not in CHOICES[name]
    ]
    if wrong:
        raise violation(*wrong)


def check_range(value: Sized | int | None, place: str, least: int, most: int = 1 << 63) -> None:
    """Refuse a number, or the length of a text or list, that is out of bounds. Raises `ApiError`."""
    if value is None:
        return
    what, number = ("value", value) if isinstance(value, int) else ("length", len(value))
    if not least <= number <= most:
        side, bound = ("greater", least) if number < least else ("less", most)
        shown = f"[{number} elements]" if isinstance(value, list) and value else value
        raise violation((shown, place, f"have {what} {side} than or equal to {bound}"))


@lru_cache(config.TABLES_KEPT)
def checked_name(given: str | None, place: str = "tableName") -> str:
    """The name of a table or index, also out of an ARN. Raises `ApiError`."""
    name: str = required(given, place)
    name = name[arn.end() :] if (arn := ARN.match(name[:255])) else name
    check_range(name, place, 3 if name else 1, 255)
    if not re.fullmatch(NAME_PATTERN, name):
        raise violation((name, place, f"satisfy regular expression pattern: {NAME_PATTERN}"))
    return name
