"""Checks that orders, stock, charges and receipts agree."""

from database import query
from web import call

orders = dict(query("SELECT id, status FROM orders"))
paid = {order for order, status in orders.items() if status == "paid"}
assert set(orders.values()) <= {"paid", "declined"}, "an order is stuck"
assert query("SELECT count FROM stock")[0][0] == 1000 - len(orders), "the stock is wrong"
assert set(call("http://payments:8080/charges")) == paid, "charges and paid orders differ"
assert set(call("http://worker:8080/receipts")) == paid, "a receipt is wrong"
