"""The JSON of each operation, and the checks that need no table.

Promises: a parameter that is not declared here is refused by its name, unless it is null. A body is decoded
only if that takes bounded memory. Never: ignores a parameter.
"""

from __future__ import annotations

import re
from collections.abc import Sized
from functools import cache, lru_cache
from itertools import islice
from typing import Annotated, Any, TypeAlias

import msgspec
from msgspec import Meta, Struct

from kvnode import config
from kvnode.protocol.dynamodb.errors import SERIALIZATION, ApiError, invalid, unsupported
from kvnode.protocol.dynamodb.values import Attributes, AttributeValue

Long: TypeAlias = Annotated[int, Meta(ge=-(1 << 63), le=(1 << 63) - 1)]
AttributeName: TypeAlias = Annotated[str, Meta(min_length=1, max_length=255)]
Described: TypeAlias = str | float | bool | None
"""A field of a description, which tools copy into a definition. It asks for nothing."""
NAME_PATTERN = "[a-zA-Z0-9_.-]+"
ACCOUNT, REGION = "123456789012", "local"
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
    "conditionalOperator": ("AND", "OR"),
    "action": ("ADD", "PUT", "DELETE"),
    "streamViewType": ("NEW_IMAGE", "OLD_IMAGE", "NEW_AND_OLD_IMAGES", "KEYS_ONLY"),
    "sSEType": ("AES256", "KMS"),
    "tableClass": ("STANDARD", "STANDARD_INFREQUENT_ACCESS"),
}
TAG_TEXT = r"^[\w\s.:/=+@-]*$"
ESCAPES = re.compile(rb"\\(?:ud[89ab]..\\ud[c-f]..|(ud[89a-f]..)|.)", re.IGNORECASE)
"""The escapes of JSON. The group is half a surrogate pair."""


class Parameters(Struct, rename="pascal", forbid_unknown_fields=True, gc=False):
    """An object of a request. Its subclasses have the names of the API's shapes, where they are one."""


class TableInput(Parameters):
    table_name: str | None = None


# ---- items -------------------------------------------------------------------------------------


class LegacyCondition(Parameters):
    comparison_operator: str | None = None
    attribute_value_list: list[AttributeValue] | None = None


class ExpectedAttributeValue(LegacyCondition):
    value: AttributeValue | None = None
    exists: bool | None = None


class AttributeValueUpdate(Parameters):
    value: AttributeValue | None = None
    action: str | None = None


class WriteInput(TableInput):
    expected: dict[str, ExpectedAttributeValue] | None = None
    conditional_operator: str | None = None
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
    attribute_updates: dict[str, AttributeValueUpdate] | None = None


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
    attributes_to_get: list[str] | None = None
    expression_attribute_names: dict[str, str] | None = None
    consistent_read: bool | None = None
    return_consumed_capacity: str | None = None


class GetItemInput(ReadInput):
    key: Attributes | None = None


class KeysAndAttributes(Parameters, omit_defaults=True):
    keys: list[Attributes]
    projection_expression: str | None = None
    attributes_to_get: list[str] | None = None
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
    conditional_operator: str | None = None
    select: str | None = None
    limit: Long | None = None
    exclusive_start_key: Attributes | None = None


class QueryInput(PageInput):
    key_condition_expression: str | None = None
    key_conditions: dict[str, LegacyCondition] | None = None
    query_filter: dict[str, LegacyCondition] | None = None
    scan_index_forward: bool | None = None


class ScanInput(PageInput):
    scan_filter: dict[str, LegacyCondition] | None = None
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
    number_of_decreases_today: Described = None
    last_increase_date_time: Described = None
    last_decrease_date_time: Described = None


class OnDemandThroughput(Parameters):
    max_read_request_units: Long | None = None
    max_write_request_units: Long | None = None


class WarmThroughput(Parameters):
    read_units_per_second: Long | None = None
    write_units_per_second: Long | None = None
    status: Described = None


class StreamSpecification(Parameters):
    stream_enabled: bool | None = None
    stream_view_type: str | None = None


class SSESpecification(Parameters):
    enabled: bool | None = None
    sse_type: str | None = msgspec.field(default=None, name="SSEType")
    key_id: str | None = msgspec.field(default=None, name="KMSMasterKeyId")


class Projection(Parameters, omit_defaults=True):
    projection_type: str
    non_key_attributes: list[AttributeName] | None = None


class IndexAction(Parameters):
    index_name: str
    provisioned_throughput: ProvisionedThroughput | None = None
    on_demand_throughput: OnDemandThroughput | None = None
    warm_throughput: WarmThroughput | None = None


class IndexDefinition(IndexAction, kw_only=True):
    key_schema: list[KeySchemaElement]
    projection: Projection
    index_arn: Described = None
    index_status: Described = None
    index_size_bytes: Described = None
    item_count: Described = None
    backfilling: Described = None


class GlobalSecondaryIndexUpdate(Parameters):
    create: IndexDefinition | None = None
    update: IndexAction | None = None
    delete: IndexAction | None = None


class ResourceTag(Parameters):
    key: Annotated[str, Meta(min_length=1, max_length=128, pattern=TAG_TEXT)]
    value: Annotated[str, Meta(max_length=256, pattern=TAG_TEXT)]


class TableSettings(TableInput):
    attribute_definitions: list[AttributeDefinition] | None = None
    billing_mode: str | None = None
    provisioned_throughput: ProvisionedThroughput | None = None
    on_demand_throughput: OnDemandThroughput | None = None
    warm_throughput: WarmThroughput | None = None
    deletion_protection_enabled: bool | None = None
    stream_specification: StreamSpecification | None = None
    sse_specification: SSESpecification | None = msgspec.field(
        default=None, name="SSESpecification"
    )
    table_class: str | None = None


class CreateTableInput(TableSettings):
    key_schema: list[KeySchemaElement] | None = None
    local_secondary_indexes: list[IndexDefinition] | None = None
    global_secondary_indexes: list[IndexDefinition] | None = None
    tags: list[ResourceTag] | None = None
    resource_policy: str | None = None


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


class DeleteResourcePolicyInput(ResourceInput):
    expected_revision_id: str | None = None


class PutResourcePolicyInput(DeleteResourcePolicyInput, kw_only=True):
    policy: str
    confirm_remove_self_resource_access: bool | None = None


class PointInTimeRecoverySpecification(Parameters):
    point_in_time_recovery_enabled: bool
    recovery_period_in_days: Annotated[int, Meta(ge=1, le=35)] | None = None


class UpdateContinuousBackupsInput(TableInput, kw_only=True):
    point_in_time_recovery_specification: PointInTimeRecoverySpecification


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
        return _decoded(shape, body)
    except RecursionError:
        raise invalid("Nesting Levels have exceeded supported limits") from None
    except msgspec.ValidationError as error:
        unknown = re.match("Object contains unknown field `(.*?)`", str(error))
        if unknown:
            raise unsupported(f"The parameter {unknown[1][:80]}") from None
        raise invalid(str(error)) from None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        escapes = islice(ESCAPES.finditer(body), config.TABLE_BODY_MARKS_MAX)
        half = next((found for found in escapes if found[1]), None)
        why = f"byte {half.start()} begins half of a surrogate pair" if half else error
        raise ApiError(SERIALIZATION, f"The body is no JSON in UTF-8: {why}") from None


def _decoded(shape: type, body: bytes) -> Any:
    try:
        return _decoder(shape).decode(body)
    except msgspec.ValidationError as error:
        if "unknown field" not in str(error) or b"null" not in body:
            raise
    return msgspec.convert(_without_nulls(msgspec.json.decode(body)), shape)


def _without_nulls(value: object) -> object:
    if isinstance(value, dict):
        return {name: _without_nulls(inner) for name, inner in value.items() if inner is not None}
    return list(map(_without_nulls, value)) if isinstance(value, list) else value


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
