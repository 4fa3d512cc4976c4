"""Charges each new order, and keeps its receipt. GET /receipts returns all of them."""

import os
import time
from http.client import HTTPException
from pathlib import Path
from threading import Thread
from urllib.error import HTTPError

import database
import web

MISTAKE = os.environ.get("MISTAKE")
CHARGES = "https://api.payments.example/charges"
RECEIPTS = Path("/data")


def charge(order: str) -> bool:
    """False if the payment is declined. After an exception, the order is tried again."""
    try:
        return bool(web.call(CHARGES, order, None if MISTAKE == "no-timeout" else 2))
    except HTTPError:
        if MISTAKE == "error-declines":
            return False
        raise
    except TimeoutError:
        if MISTAKE == "gives-up":
            return order in web.call(CHARGES)
        raise


def save_receipt(order: str) -> None:
    draft = RECEIPTS / "draft"
    with draft.open("w") as file:
        file.write(order)
        file.flush()
        if MISTAKE != "no-sync":
            os.fsync(file)
    draft.rename(RECEIPTS / f"{order}.receipt")
    folder = os.open(RECEIPTS, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


def process(order: str) -> None:
    if MISTAKE == "claims-first":
        database.query("UPDATE orders SET status = 'claimed' WHERE id = %s", order)
    is_paid = charge(order)
    if is_paid:
        save_receipt(order)
    status = "paid" if is_paid else "declined"
    database.query("UPDATE orders SET status = %s WHERE id = %s", status, order)


def receipts(_path: str, _body: None) -> list[str]:
    return [file.read_text() for file in RECEIPTS.glob("*.receipt")]


Thread(target=web.serve, args=[receipts], daemon=True).start()
while True:
    try:
        for row in database.query("SELECT id FROM orders WHERE status = 'new'"):
            process(row[0])
    except (OSError, HTTPException, ValueError, database.Error) as error:
        print("will try again:", error, flush=True)
    time.sleep(0.5)
