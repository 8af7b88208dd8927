"""Keys whose values are of one type: what `kv.typed(Cart)` returns.

codec.py        values into bytes and back; pure
views.py        get, put and update of such values with a `Client`
views_async.py  the same with an `AsyncClient`; made from `views.py` by `make async-client`
"""
