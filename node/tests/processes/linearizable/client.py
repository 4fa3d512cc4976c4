"""Checks the Python client, and the recipes of the manual, which run before this file."""

import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from starling import Refused, Store

recipes = sys.modules["__main__"]
store = Store([sys.argv[1]], timeout=60)
keys = store.bucket("cas")


def race(call):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(call, range(8)))


def refusal(call):
    try:
        call()
    except Refused as error:
        return error.kind
    return None


def sell_one(_):
    with suppress(ValueError):
        return recipes.sell("milk", 1)
    return None


first = keys.create("python", 1)
assert keys.create("python", 2) is None
second = keys.compare_and_set("python", first, 2, ttl=999)
assert [entry.etag for entry in keys.list("python")] == [keys.get("python").etag] == [second]
assert keys.compare_and_set("python", first, 3) is None
expiry = keys.get("python").expires_at
assert keys.update("python", lambda value: value + 1) == 3
assert keys.get("python").expires_at == expiry
assert not keys.compare_and_delete("python", second)
assert keys.compare_and_delete("python", keys.get("python").etag)
assert refusal(lambda: keys.compare_and_set("python", None, 1)) == "bad-parameter"
assert refusal(lambda: store.bucket("other").update("k", lambda _: 1)) == "no-conditions"

assert race(lambda user: recipes.register("ada", user)).count(True) == 1
keys.put("stock/milk", 5)
assert sorted(left for left in race(sell_one) if left is not None) == [0, 1, 2, 3, 4]
assert sorted(race(lambda _: recipes.next_number("invoices"))) == list(range(1, 9))
(token,) = filter(None, race(lambda owner: recipes.acquire("job", owner)))
renewed = recipes.renew("job", token)
assert int(renewed) > int(token)
assert recipes.renew("job", token) is None
assert recipes.release("job", renewed)
assert recipes.renew("job", renewed) is None
successor = recipes.acquire("job", "next")
assert int(successor) > int(renewed)
assert recipes.renew("job", renewed) is None
assert keys.get("lease/job").etag == successor

tokens = []
race(lambda _: recipes.run_alone("report", tokens.append))
assert len(tokens) == 8 and tokens == sorted(set(tokens))
