"""sql() in a unit test, without a host."""

import unittest

import guesthand
from guesthand import testing


def handle(message):
    rows = guesthand.sql("SELECT price FROM products WHERE name = $1", message.text)
    return [rows, rows.columns, guesthand.sql("DELETE FROM carts").affected]


class TestSQL(unittest.TestCase):
    def test_the_test_answers(self):
        run = testing.run(handle, "tea", database=lambda text, values: [{"price": len(values[0])}] if values else 2)
        self.assertEqual(run.text, '[[{"price":3}],["price"],2]')

    def test_without_a_database(self):
        self.assertEqual(testing.run(handle).error, "sql without the argument database of testing.run: not granted")

    def test_arguments_are_checked(self):
        self.assertIn("argument $1", testing.run(handle, "\0", database=lambda text, values: None).error)
