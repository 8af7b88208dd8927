"""Conflict: two people edit one cart at once. Neither edit is lost, and whoever reads next merges
them.
"""

from __future__ import annotations

from kvctl import last_write, union_by

from .stage import Stage

TITLE = "Conflict: concurrent writes become siblings, and a reader merges them"
CART = "key cart:2"


def tell(stage: Stage) -> None:
    """Two writers with the same context, then a merge."""
    stage.title(TITLE)
    stage.say("A shopping cart is one key. It is stored on three of the five nodes, its owners.")
    stage.kvctl("put", "cart:2", "milk", screen=CART)
    context = stage.kvctl("get", "cart:2", "-o", "json", show=False).json["context"]
    stage.say(
        "Alice and Bob both read the cart. Each got the value, and a context that says what they "
        "saw."
    )

    stage.say("\nAlice adds eggs. She hands back the context of what she had read.")
    stage.kvctl("put", "cart:2", "milk,eggs", "--context", context, screen=CART)
    stage.say("Bob adds bread, with the same context: he has not seen her eggs.")
    stage.kvctl("put", "cart:2", "milk,bread", "--context", context, screen=CART)
    read = stage.kvctl("get", "cart:2")
    stage.claim(
        "the store does not pick a winner: a plain get reports a conflict (exit 7)", read.exit == 7
    )
    both = stage.kvctl("get", "cart:2", "--siblings", "-o", "json", show=False).json
    values = sorted(sibling["value"] for sibling in both["siblings"])
    stage.claim(
        "both edits are there, as siblings", values == ["milk,bread", "milk,eggs"], screen=CART
    )

    stage.say("\nCarol merges them, handing back the context of both.")
    merged = stage.kvctl(
        "put", "cart:2", "milk,bread,eggs", "--context", both["context"], screen=CART
    )
    stage.claim("the merge is accepted", merged.exit == 0)
    after = stage.kvctl("get", "cart:2", "-o", "json", show=False).json
    stage.claim(
        "one value is left", after["value"] == "milk,bread,eggs" and len(after["siblings"]) == 1
    )

    stage.say("\nA slow client still holds the old context and writes with it.")
    stage.kvctl("put", "cart:2", "milk,jam", "--context", context, screen=CART)
    late = stage.kvctl("get", "cart:2", "--siblings", "-o", "json", show=False).json
    values = sorted(sibling["value"] for sibling in late["siblings"])
    stage.claim(
        "its write cannot overwrite what it had not seen", values == ["milk,bread,eggs", "milk,jam"]
    )

    stage.say(
        "\nThat is for a program to merge: the Python client has merges of its own, and takes "
        "yours."
    )
    with stage.client() as kv:
        stage.note('>>> kv.get_merged("cart:2", union_by(b","))', "accent")
        cart = kv.get_merged("cart:2", union_by(b","))
        stage.detail(f"{cart!r}")
        stage.claim("a union keeps what anyone put in", cart == b"bread,eggs,jam,milk")
        stage.claim(
            "and is written back: one value is left",
            len(kv.get("cart:2").siblings) == 1,
            screen=CART,
        )

        first = kv.put("name:2", b"Ann").context
        for name in (b"Anna", b"Anne"):
            kv.put("name:2", name, context=first)
        stage.say("\nAnother key has two siblings: Anna, and the later Anne.", screen="key name:2")
        stage.note('>>> kv.get_merged("name:2", last_write)', "accent")
        latest = kv.get_merged("name:2", last_write)
        stage.detail(f"{latest!r}")
        stage.claim("the last write wins, if you ask for that", latest == b"Anne")

        stage.say(
            "\nThe client's update() handles the context for you. Here it adds tea to the cart."
        )
        stage.detail('>>> kv.update("cart:2", lambda old: old + b",tea")', "accent")
        kv.update("cart:2", lambda old: (old or b"") + b",tea")
        stage.claim(
            "read, change, write back in one call",
            kv.get("cart:2").value == b"bread,eggs,jam,milk,tea",
            screen=CART,
        )
