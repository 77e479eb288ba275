"""Moves money from one account to another."""

import guesthand


def handle(message: guesthand.Message) -> str:
    payment = message.json()
    for account, cents in sorted([(payment["from"], -payment["cents"]), (payment["to"], payment["cents"])]):
        rows = guesthand.sql("UPDATE accounts SET cents = cents + $1 WHERE name = $2 RETURNING cents", cents, account)
        if not rows or rows[0]["cents"] < 0:
            raise guesthand.Permanent(f"{account} is unknown, or has too little")
    return "booked"
