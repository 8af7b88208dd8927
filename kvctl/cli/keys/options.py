"""The arguments and options that several commands about keys have."""

from __future__ import annotations

from typing import Annotated

import typer

KeyArg = Annotated[str, typer.Argument(metavar="KEY", show_default=False)]
Keys = Annotated[list[str], typer.Argument(metavar="KEY...", show_default=False)]
Prefix = Annotated[str, typer.Argument(metavar="[PREFIX]", show_default=False)]
W = Annotated[
    str | None,
    typer.Option(
        "-w",
        metavar="N",
        help="Copies that must be on disk first: a number, one, quorum or all. In mode eventual a "
        "hint for an owner that is out of reach counts as its copy.",
        show_default="quorum",
    ),
]
R = Annotated[
    str | None,
    typer.Option(
        "-r",
        metavar="N",
        help="Owners that must answer: a number, one, quorum or all.",
        show_default="quorum",
    ),
]
Mode = Annotated[
    str,
    typer.Option(metavar="MODE", help="eventual, quorum or strong."),
]
Context = Annotated[
    str | None,
    typer.Option(
        metavar="C",
        help="The context that `get -o wide` showed: replace what that get saw, and keep anything "
        "newer.",
    ),
]
IfMatch = Annotated[
    str | None,
    typer.Option(
        metavar="C",
        help="Only if the key is unchanged since this context (exact in mode strong).",
    ),
]
KeyMode = Annotated[
    str | None,
    typer.Option(
        metavar="MODE", help="eventual, quorum or strong.", show_default="that of the key"
    ),
]
Via = Annotated[
    str | None,
    typer.Option(
        metavar="NODE", help="Ask this node (default: the first owner that can be reached)."
    ),
]
Explain = Annotated[bool, typer.Option("--explain", help="Show on stderr how the request went.")]
InTable = Annotated[
    str | None,
    typer.Option(
        "--table",
        metavar="NAME",
        help="An item of this DynamoDB table, by partition key and sort key.",
    ),
]
SortKey = Annotated[str | None, typer.Argument(metavar="[SORT_KEY]", show_default=False)]
