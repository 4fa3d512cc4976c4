"""An ordinary integration test. It knows nothing of faults."""

import time
import uuid

from web import call


def test_an_order_gets_paid():
    order = str(uuid.uuid4())
    call("http://app:8080/orders", {"id": order, "item": "book"})
    for _ in range(10):
        time.sleep(1)
        status = call(f"http://app:8080/orders/{order}")
        if status == "paid":
            break
    assert status == "paid"
